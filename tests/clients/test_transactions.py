"""Commits, aborts, fencing and timeouts with each library, and Kafka's tools for transactions."""

import csv
import re
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from clients import CLIENTS, JAVA_VERSIONS, java
from group import Group
from nodes import Nodes
from pipeline import Pipeline
from rows import PARTITIONS, by_partition, parse


@dataclass
class Session:
    """A driver that runs the `transact` command."""

    process: subprocess.Popen[str]

    def run(self, *steps: str) -> None:
        assert self.process.stdout
        for step in steps:
            print(step, file=self.process.stdin, flush=True)
            assert self.process.stdout.readline() == "ok\n", (step, self.process.communicate()[1])

    def assert_fenced(self, step: str) -> None:
        output, errors = self.process.communicate(f"{step}\n")
        assert not output
        assert re.search(r"fenced|old epoch|invalid.?producer.?epoch|newer producer", errors, re.IGNORECASE), errors


@contextmanager
def transact(nodes: Nodes, client: str, topic: str, timeout_ms: int = 300_000) -> Iterator[Session]:
    """The transactional id is the name of the topic."""
    with CLIENTS[client].spawn(nodes.bootstrap, topic, "transact", topic, timeout_ms, stderr=subprocess.PIPE) as process:
        yield Session(process)


@pytest.mark.parametrize("client", CLIENTS)
def test_commit_and_abort(nodes: Nodes, client: str) -> None:
    topic = nodes.create_topic()
    with transact(nodes, client, topic) as session:
        for number, end in enumerate(["abort", "commit", "commit", "abort", "abort", "commit", "abort"]):
            session.run("begin", f"send 0 {number}", f"send 1 {number}", end)
    expected = [b"1", b"2", b"5"] * PARTITIONS
    if "consume" in CLIENTS[client].features:
        lines = CLIENTS[client].run(nodes.bootstrap, topic, "consume", 0, len(expected))
        assert [row.value for row in by_partition(list(map(parse, lines)))] == expected
    assert nodes.final_values(topic) == expected


@pytest.mark.parametrize("client", CLIENTS)
def test_offsets_in_transactions(nodes: Nodes, tmp_path: Path, client: str) -> None:
    with closing(Pipeline(nodes, CLIENTS[client], tmp_path)) as pipeline:
        pipeline.start(1)
        for _ in range(5):
            pipeline.process()
        pipeline.check()


@pytest.mark.parametrize("step", ["commit", "send 0 late", "send 1 late"])
@pytest.mark.parametrize("client", CLIENTS)
def test_a_new_producer_fences_the_old_one(nodes: Nodes, client: str, step: str) -> None:
    topic = nodes.create_topic()
    with transact(nodes, client, topic) as old:
        old.run("begin", "send 0 old")
        with transact(nodes, client, topic) as new:
            new.run("begin", "send 0 new")
            old.assert_fenced(step)
            new.run("commit")
    assert nodes.final_values(topic) == [b"new"]


@pytest.mark.parametrize("client", CLIENTS)
def test_a_transaction_that_timed_out_cannot_commit(nodes: Nodes, client: str) -> None:
    topic = nodes.create_topic()
    with transact(nodes, client, topic, timeout_ms=5000) as session:
        session.run("begin", "send 0 late")
        while nodes.transaction(topic)["state"] != "COMPLETE_ABORT":
            time.sleep(0.2)
        session.assert_fenced("commit")
    assert nodes.final_values(topic) == []


def test_a_grpc_producer_fences_a_kafka_producer(nodes: Nodes) -> None:
    topic = nodes.create_topic()
    with transact(nodes, "confluent-kafka", topic) as session:
        session.run("begin", "send 0 kafka")
        nodes.cli(f"produce {topic} --transactional-id {topic}", "grpc\n")
        session.assert_fenced("commit")
    assert nodes.final_values(topic) == [b"grpc"]


def test_an_excessive_timeout_is_rejected(nodes: Nodes) -> None:
    producer = Producer({"bootstrap.servers": nodes.bootstrap, "transactional.id": "slow", "transaction.timeout.ms": 10**9})
    with pytest.raises(KafkaException, match="INVALID_TRANSACTION_TIMEOUT"):
        producer.init_transactions()


def test_offsets_without_a_member_count_only_after_the_commit(nodes: Nodes, tmp_path: Path) -> None:
    with closing(Group(nodes, CLIENTS["confluent-kafka"], tmp_path)) as group:
        group.join(1)
        with closing(Consumer({"bootstrap.servers": nodes.bootstrap, "group.id": group.name})) as outsider:
            producer = Producer({"bootstrap.servers": nodes.bootstrap, "transactional.id": group.name})
            producer.init_transactions()
            for partition, end in enumerate([producer.abort_transaction, producer.commit_transaction]):
                offsets = [TopicPartition(group.topic, partition, 0)]
                producer.begin_transaction()
                producer.send_offsets_to_transaction(offsets, outsider.consumer_group_metadata())
                assert not any(row["committed_offset"] for row in group.query("lag"))
                end()
            stored = outsider.committed([TopicPartition(group.topic, partition) for partition in range(PARTITIONS)])
            assert [entry.partition for entry in stored if entry.offset == 0] == [1]


@pytest.mark.parametrize("version", JAVA_VERSIONS)
def test_transactions_command(nodes: Nodes, version: str) -> None:
    def table(*arguments: object) -> list[dict[str, str]]:
        tool = java(version, "org.apache.kafka.tools.TransactionsCommand")
        lines = tool.run("--bootstrap-server", nodes.bootstrap, *arguments)
        return list(csv.DictReader((line.replace(" ", "") for line in lines), delimiter="\t"))

    topic = nodes.create_topic()
    with transact(nodes, "confluent-kafka", topic) as session:
        session.run("begin", "send 0 first", "commit", "begin", "send 0 second")
        assert [row["TransactionState"] for row in table("list") if row["TransactionalId"] == topic] == ["Ongoing"]
        (transaction,) = table("describe", "--transactional-id", topic)
        assert (transaction["TransactionTimeoutMs"], transaction["TopicPartitions"]) == ("300000", f"{topic}-0")
        (producer,) = table("describe-producers", "--topic", topic, "--partition", 0)
        assert (producer["ProducerId"], producer["ProducerEpoch"]) == (transaction["ProducerId"], transaction["ProducerEpoch"])
        assert (producer["LastSequence"], producer["CurrentTransactionStartOffset"]) == ("1", "1")
        assert table("find-hanging", "--topic", topic, "--max-transaction-timeout", 0) == []


@pytest.mark.parametrize("version", JAVA_VERSIONS)
def test_transactional_message_copier(nodes: Nodes, version: str) -> None:
    source, target, values = nodes.create_topic(), nodes.create_topic(), [str(number) for number in range(10_000)]
    nodes.cli(f"produce {source} --partition 0", "\n".join(values) + "\n")
    arguments = f"""
        --broker-list {nodes.bootstrap} --input-topic {source} --input-partition 0 --output-topic {target}
        --consumer-group {source} --transactional-id {source} --transaction-size 200 --enable-random-aborts
    """
    java(version, "org.apache.kafka.tools.TransactionalMessageCopier").run(*arguments.split())
    assert nodes.final_values(target) == [value.encode() for value in values]
