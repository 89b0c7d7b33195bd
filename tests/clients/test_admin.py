"""Topics and configs, through admin clients and Kafka's tools."""

import asyncio
import re
import uuid
from typing import Any

import aiokafka.admin
import kafka
import pytest
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from confluent_kafka.cimpl import NewPartitions, NewTopic

from clients import CLIENTS, JAVA_VERSIONS, java
from nodes import Nodes
from rows import PARTITIONS, sample


@pytest.fixture
def admin(nodes: Nodes) -> AdminClient:
    return AdminClient({"bootstrap.servers": nodes.bootstrap})


def result(futures: dict[Any, Any]) -> Any:
    (future,) = futures.values()
    return future.result()


def overrides(admin: AdminClient, topic: str) -> dict[str, str]:
    configs = result(admin.describe_configs([ConfigResource("topic", topic)]))
    return {name: entry.value for name, entry in configs.items() if not entry.is_default}


def test_confluent_kafka(nodes: Nodes, admin: AdminClient) -> None:
    topic = uuid.uuid4().hex
    assert len(admin.describe_cluster().result().nodes) == 3
    with pytest.raises(KafkaException, match=r"INVALID_CONFIG.*ArrivalTime"):
        result(admin.create_topics([NewTopic(topic, config={"message.timestamp.type": "ArrivalTime"})]))
    for validate_only in (True, False):
        new = NewTopic(topic, config={"segment.ms": "1000"})
        result(admin.create_topics([new], validate_only=validate_only, operation_timeout=0))
    result(admin.create_partitions([NewPartitions(topic, PARTITIONS)]))
    nodes.write(topic, sample(20))
    assert result(admin.delete_records([TopicPartition(topic, 0, 3)])).low_watermark == 3

    nodes.cli(f"topic update {topic} --max-batch-bytes 2MiB")
    entry = ConfigEntry("retention.ms", "-1", incremental_operation=AlterConfigOpType.SET)
    result(admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[entry])]))
    assert overrides(admin, topic) == {"max.message.bytes": "2097152", "retention.ms": "-1", "segment.ms": "1000"}
    assert result(admin.describe_configs([ConfigResource("broker", "2")]))["broker.id"].value == "2"
    result(admin.delete_topics([topic]))
    assert topic not in admin.list_topics().topics


def test_kafka_python(nodes: Nodes, admin: AdminClient) -> None:
    topic, client = uuid.uuid4().hex, kafka.KafkaAdminClient(bootstrap_servers=nodes.bootstrap)
    client.create_topics({topic: {"num_partitions": 1, "replication_factor": 3, "configs": {"segment.ms": "1000"}}})
    client.create_partitions({topic: 3})
    client.alter_configs([kafka.admin.ConfigResource("topic", topic, {"retention.ms": "60000"})])
    assert overrides(admin, topic) == {"retention.ms": "60000", "segment.ms": "1000"}
    assert len(admin.list_topics().topics[topic].partitions) == 3
    client.delete_topics([topic])
    assert topic not in client.list_topics()
    client.close()


def test_tools_can_discover_the_kafka_version(nodes: Nodes, admin: AdminClient) -> None:
    """Kafbat UI enables its features by the config, or by the feature if it cannot read the config."""
    configs = result(admin.describe_configs([ConfigResource("broker", str(admin.describe_cluster().result().controller.id))]))
    assert configs["inter.broker.protocol.version"].value.split("-")[0] == "4.3"
    for version in JAVA_VERSIONS:
        lines = java(version, "org.apache.kafka.tools.FeatureCommand").run("--bootstrap-server", nodes.bootstrap, "describe")
        levels = dict(re.findall(r"Feature: (\S+).*FinalizedVersionLevel: (\S+)", "\n".join(lines)))
        # Version 3.9 does not know the name of level 30.
        assert levels["metadata.version"] in ("4.3-IV0", "UNKNOWN")
        # With level 2, producers would use KIP-890.
        assert levels.get("transaction.version", "0") in ("0", "1")


def test_aiokafka(nodes: Nodes, admin: AdminClient) -> None:
    async def run() -> None:
        topic, client = uuid.uuid4().hex, aiokafka.admin.AIOKafkaAdminClient(bootstrap_servers=nodes.bootstrap)
        await client.start()
        await client.create_topics([aiokafka.admin.NewTopic(topic, 1, 3, topic_configs={"segment.ms": "1000"})])
        await client.create_partitions({topic: aiokafka.admin.NewPartitions(3)})
        await client.alter_configs([aiokafka.admin.config_resource.ConfigResource("topic", topic, {"retention.ms": "60000"})])
        assert overrides(admin, topic) == {"retention.ms": "60000"}
        assert len(admin.list_topics().topics[topic].partitions) == 3
        await client.delete_topics([topic])
        assert topic not in await client.list_topics()
        await client.close()

    asyncio.run(run())


@pytest.mark.parametrize("name", ["kafkajs", "sarama"])
def test_drivers(nodes: Nodes, name: str) -> None:
    assert CLIENTS[name].run(nodes.bootstrap, uuid.uuid4().hex, "admin", 60000) == ["3", "retention.ms=60000"]


@pytest.mark.parametrize("version", JAVA_VERSIONS)
def test_kafka_topics_and_kafka_configs(nodes: Nodes, admin: AdminClient, version: str) -> None:
    def run(main: str, arguments: str) -> str:
        return "\n".join(java(version, main).run("--bootstrap-server", nodes.bootstrap, *arguments.split()))

    topic, topics, configs = uuid.uuid4().hex, "org.apache.kafka.tools.TopicCommand", "kafka.admin.ConfigCommand"
    run(topics, f"--create --topic {topic} --config segment.ms=1000")
    run(topics, f"--alter --topic {topic} --partitions 3")
    run(configs, f"--alter --topic {topic} --add-config retention.ms=60000 --delete-config segment.ms")
    assert "PartitionCount: 3\tReplicationFactor: 3\tConfigs: retention.ms=60000\n" in run(
        topics, f"--describe --topic {topic}"
    )
    assert "DYNAMIC_TOPIC_CONFIG:retention.ms=60000" in run(configs, f"--describe --topic {topic}")
    assert "num.partitions=1 " in run(configs, "--describe --all --broker 1")
    run(topics, f"--delete --topic {topic}")
    assert topic not in admin.list_topics().topics
