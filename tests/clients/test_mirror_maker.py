"""MirrorMaker 2 copies from a real Kafka broker, with the configuration in the migration guide and its ACL sync."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from apache import start_kafka
from application import Application
from drivers.confluent import TIMEOUT_SECONDS, Confluent
from guide import FLOTILLA_ADDRESS, KAFKA_ADDRESS, blocks
from nodes import Nodes
from rows import PARTITIONS, by_partition, compacted, sample, updates
from scripts import Scripts, admin_properties

# The records that Kafka has deleted from each partition, so that the offsets differ between the clusters.
DELETED = 10


@pytest.fixture
def kafka(tmp_path: Path, scripts: Scripts) -> Iterator[str]:
    """Runs a single-node Kafka cluster, and returns its address."""
    # The rows have old timestamps.
    with start_kafka(tmp_path, scripts, 1, {"auto.create.topics.enable": "false", "log.retention.ms": -1}) as cluster:
        yield cluster.bootstrap


def mirror_maker(directory: Path, source: str, target: Nodes) -> Application:
    (documented,) = blocks("properties", {KAFKA_ADDRESS: source, FLOTILLA_ADDRESS: target.bootstrap})
    lines = [*documented.splitlines(), *(f"flotilla.{line}" for line in admin_properties(target).splitlines())]
    properties = {
        **dict(line.split("=", 1) for line in lines if "=" in line),
        "offset.storage.partitions": 2,
        "status.storage.partitions": 2,
        "sync.topic.configs.interval.seconds": 2,
        "sync.topic.acls.enabled": "true",
        "sync.topic.acls.interval.seconds": 2,
    }
    return Application(directory, "org.apache.kafka.connect.mirror.MirrorMaker", properties, "--clusters", "flotilla")


def results(futures: dict[Any, Any]) -> list[Any]:
    return [future.result() for future in futures.values()]


@pytest.mark.timeout(600)
def test_records_configs_acls_and_group_offsets_are_mirrored(
    nodes: Nodes, kafka: str, scripts: Scripts, tmp_path: Path
) -> None:
    source, target = (AdminClient({"bootstrap.servers": address}) for address in (kafka, nodes.bootstrap))
    # Retention does not apply to a topic that is only compacted.
    config = {"cleanup.policy": "compact", "retention.ms": "1000"}
    results(source.create_topics([NewTopic("orders", PARTITIONS), NewTopic("prices", PARTITIONS, config=config)]))
    orders, consumed = sample(200), 160
    Confluent(kafka, "orders").produce("lz4", orders[:consumed])
    Confluent(kafka, "prices").produce("none", updates())
    results(source.delete_records([TopicPartition("orders", partition, DELETED) for partition in range(PARTITIONS)]))
    reset = f"--bootstrap-server {kafka} --group billing --topic orders --reset-offsets --to-latest --execute"
    print(scripts.run(f"kafka-consumer-groups {reset}"))
    scripts.run(f"kafka-acls --bootstrap-server {kafka} --add --allow-principal User:billing --operation Read --topic orders")

    def committed() -> list[int]:
        with closing(Consumer({"bootstrap.servers": nodes.bootstrap, "group.id": "billing"})) as consumer:
            partitions = [TopicPartition("orders", partition) for partition in range(PARTITIONS)]
            return [entry.offset for entry in consumer.committed(partitions, TIMEOUT_SECONDS)]

    def has_config() -> bool:
        (found,) = results(target.describe_configs([ConfigResource("topic", "prices")]))
        return {name: found[name].value for name in config} == config

    expected = by_partition([row._replace(offset=row.offset - DELETED) for row in orders if row.offset >= DELETED])
    with mirror_maker(tmp_path, kafka, nodes).run() as mirror:
        mirror.wait(lambda: {"orders", "prices"} <= target.list_topics(timeout=TIMEOUT_SECONDS).topics.keys())
        assert has_config()
        mirror.wait(lambda: committed() == [consumed // PARTITIONS - DELETED] * PARTITIONS)
        Confluent(kafka, "orders").produce("lz4", orders[consumed:])
        assert by_partition(nodes.read("orders", len(expected))) == expected
        assert by_partition(nodes.read("prices", len(updates()))) == by_partition(updates())

        config["delete.retention.ms"] = "7200000"
        results(source.alter_configs([ConfigResource("topic", "prices", config)]))
        mirror.wait(has_config)
        mirror.wait(lambda: "topic:orders" in nodes.cli("access list --principal billing"))
        nodes.cli("access check billing read topic:orders")

    nodes.compact("prices")
    assert Confluent(nodes.bootstrap, "prices").scan() == compacted(updates())
    assert Confluent(nodes.bootstrap, "orders").scan() == expected
