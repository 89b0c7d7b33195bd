"""MirrorMaker 2 copies from a real Kafka broker, with the configuration in the migration guide."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from application import Application, free_addresses
from clients import JAVA_VERSIONS, java
from drivers.confluent import TIMEOUT_SECONDS, Confluent
from nodes import Nodes
from rows import PARTITIONS, by_partition, compacted, sample, updates

GUIDE = Path(__file__).resolve().parents[2] / "docs/operating/migrating-from-kafka.md"
# The records that Kafka has deleted from each partition, so that the offsets differ between the clusters.
DELETED = 10


@pytest.fixture
def kafka(tmp_path: Path) -> Iterator[str]:
    """Runs a single-node Kafka cluster, and returns its address."""
    address, controller = free_addresses(2)
    properties = {
        "node.id": 1,
        "process.roles": "broker,controller",
        "listeners": f"PLAINTEXT://{address},CONTROLLER://{controller}",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": f"1@{controller}",
        "auto.create.topics.enable": "false",
        "log.dirs": tmp_path / "kafka",
        "log.cleaner.dedupe.buffer.size": 4 << 20,
        # The rows have old timestamps.
        "log.retention.ms": -1,
        "offsets.topic.num.partitions": 1,
        "offsets.topic.replication.factor": 1,
    }
    application = Application(tmp_path, "kafka.Kafka", properties)
    java("applications", "kafka.tools.StorageTool").run("format", "-t", "bWlycm9yLW1ha2VyLXNyYw", "-c", application.config)
    with application.run() as broker:
        broker.wait(lambda: "Kafka Server started" in broker.log.read_text())
        yield address


def mirror_maker(directory: Path, source: str, target: str) -> Application:
    documented = GUIDE.read_text().split("```properties\n")[1].split("```")[0]
    properties = {
        **dict(line.split("=") for line in documented.splitlines() if "=" in line),
        "kafka.bootstrap.servers": source,
        "flotilla.bootstrap.servers": target,
        "flotilla.plugin.discovery": "service_load",
        "offset.storage.partitions": 2,
        "status.storage.partitions": 2,
        "sync.topic.configs.interval.seconds": 2,
    }
    return Application(directory, "org.apache.kafka.connect.mirror.MirrorMaker", properties, "--clusters", "flotilla")


def results(futures: dict[Any, Any]) -> list[Any]:
    return [future.result() for future in futures.values()]


@pytest.mark.timeout(600)
def test_records_configs_and_group_offsets_are_mirrored(nodes: Nodes, kafka: str, tmp_path: Path) -> None:
    source, target = (AdminClient({"bootstrap.servers": address}) for address in (kafka, nodes.bootstrap))
    # Retention does not apply to a topic that is only compacted.
    config = {"cleanup.policy": "compact", "retention.ms": "1000"}
    results(source.create_topics([NewTopic("orders", PARTITIONS), NewTopic("prices", PARTITIONS, config=config)]))
    orders, consumed = sample(200), 160
    Confluent(kafka, "orders").produce("lz4", orders[:consumed])
    Confluent(kafka, "prices").produce("none", updates())
    results(source.delete_records([TopicPartition("orders", partition, DELETED) for partition in range(PARTITIONS)]))
    reset = f"--bootstrap-server {kafka} --group billing --topic orders --reset-offsets --to-latest --execute"
    print(*java(JAVA_VERSIONS[-1], "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand").run(*reset.split()), sep="\n")

    def committed() -> list[int]:
        with closing(Consumer({"bootstrap.servers": nodes.bootstrap, "group.id": "billing"})) as consumer:
            partitions = [TopicPartition("orders", partition) for partition in range(PARTITIONS)]
            return [entry.offset for entry in consumer.committed(partitions, TIMEOUT_SECONDS)]

    def has_config() -> bool:
        (found,) = results(target.describe_configs([ConfigResource("topic", "prices")]))
        return {name: found[name].value for name in config} == config

    expected = by_partition([row._replace(offset=row.offset - DELETED) for row in orders if row.offset >= DELETED])
    with mirror_maker(tmp_path, kafka, nodes.bootstrap).run() as mirror:
        mirror.wait(lambda: {"orders", "prices"} <= target.list_topics(timeout=TIMEOUT_SECONDS).topics.keys())
        assert has_config()
        mirror.wait(lambda: committed() == [consumed // PARTITIONS - DELETED] * PARTITIONS)
        Confluent(kafka, "orders").produce("lz4", orders[consumed:])
        assert by_partition(nodes.read("orders", len(expected))) == expected
        assert by_partition(nodes.read("prices", len(updates()))) == by_partition(updates())

        config["delete.retention.ms"] = "7200000"
        results(source.alter_configs([ConfigResource("topic", "prices", config)]))
        mirror.wait(has_config)

    nodes.compact("prices")
    assert Confluent(nodes.bootstrap, "prices").scan() == compacted(updates())
    assert Confluent(nodes.bootstrap, "orders").scan() == expected
