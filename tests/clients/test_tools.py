"""Command-line tools, whose input formats cannot express the rows of the shared scenarios."""

import json

import pytest

from clients import JAVA_VERSIONS, Client, java
from nodes import Nodes
from rows import CODECS, FIRST_TIMESTAMP, PARTITIONS, sample


@pytest.fixture
def kcat(nodes: Nodes) -> Client:
    return Client(["kcat", "-b", nodes.bootstrap])


def test_kcat_lists_metadata_and_offsets(nodes: Nodes, kcat: Client) -> None:
    topic = nodes.create_topic()
    nodes.write(topic, sample(20))
    metadata = json.loads("".join(kcat.run("-L", "-J", "-t", topic)))
    assert sorted(broker["name"] for broker in metadata["brokers"]) == nodes.bootstrap.split(",")
    assert [len(partition["replicas"]) for partition in metadata["topics"][0]["partitions"]] == [3] * PARTITIONS
    assert kcat.run("-Q", "-t", f"{topic}:0:{FIRST_TIMESTAMP + 25}") == [f"{topic} [0] offset 3"]


@pytest.mark.parametrize("codec", CODECS)
def test_kcat_creates_a_topic_and_keeps_its_codec(kcat: Client, codec: str, capfd: pytest.CaptureFixture[str]) -> None:
    target, lines = ("-t", f"kcat-{codec}", "-p", 0), [f"{number:0500}" for number in range(100)]
    kcat.run("-P", *target, "-z", codec, stdin="\n".join(lines) + "\n")
    assert kcat.run("-C", *target, "-e", "-d", "fetch") == lines
    # librdkafka silently stops compressing if it does not find certain API versions. It logs the codec of each fetch.
    assert codec == "none" or f", {codec})" in capfd.readouterr().err


@pytest.mark.parametrize("version", JAVA_VERSIONS)
@pytest.mark.parametrize("acks", [0, 1, -1])
def test_verifiable_producer(nodes: Nodes, version: str, acks: int) -> None:
    topic, tool = nodes.create_topic(), java(version, "org.apache.kafka.tools.VerifiableProducer")
    events = tool.run("--bootstrap-server", nodes.bootstrap, "--topic", topic, "--max-messages", 100, f"--acks={acks}")
    assert sum("producer_send_success" in event for event in events) == 100
    assert {row.value for row in nodes.read(topic, 100)} == {b"%d" % number for number in range(100)}
