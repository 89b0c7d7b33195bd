"""Command-line tools for consumer groups."""

from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from clients import CLIENTS, CONSUMER_PROTOCOL_CLIENTS, JAVA_VERSIONS, Client, grpc_member, java
from group import Group
from nodes import Nodes
from rows import sample


def group_command(version: str, group: Group, *arguments: object) -> list[list[str]]:
    """Returns the rows that ConsumerGroupCommand prints about the group, without its name."""
    tool = java(version, "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand")
    lines = tool.run("--bootstrap-server", group.nodes.bootstrap, "--timeout", 60_000, *arguments)
    return sorted(line.removeprefix(group.name).split() for line in lines if line.startswith(group.name))


def test_kcat_resumes_at_its_committed_offsets(nodes: Nodes) -> None:
    topic, rows = nodes.create_topic(), sample(40)
    kcat = Client(["kcat", "-b", nodes.bootstrap, "-X", "auto.offset.reset=earliest", "-e", "-f", r"%p %o\n"])
    for part in (rows[:20], rows[20:]):
        nodes.write(topic, part)
        assert sorted(kcat.run("-G", f"注文 {topic}", topic)) == sorted(f"{row.partition} {row.offset}" for row in part)


@pytest.mark.parametrize("version", JAVA_VERSIONS)
def test_consumer_group_command(nodes: Nodes, tmp_path: Path, version: str) -> None:
    with closing(Group(nodes, CLIENTS["confluent-kafka"], tmp_path)) as group:
        table = partial(group_command, version, group, "--group", group.name)
        group.join(1)
        group.process()
        assert group_command(version, group, "--list")
        assert table("--describe", "--state")[0][-3:] == ["range", "Stable", "1"]
        assert [row[1:5] + row[6:] for row in table("--describe")] == [
            [partition, "10", "10", "0", "/127.0.0.1", "rdkafka"] for partition in "01"
        ]
        group.leave(1)

        table("--reset-offsets", "--all-topics", "--shift-by", -3, "--execute")
        assert group.committed() == [7, 7]
        table("--delete-offsets", "--topic", f"{group.topic}:0")
        assert [row[1:5] for row in table("--describe")] == [["1", "7", "10", "3"]]
        table("--delete")
        assert not group_command(version, group, "--list")


@pytest.mark.parametrize("version", JAVA_VERSIONS)
def test_consumer_group_command_shows_kip848_and_grpc_members(nodes: Nodes, tmp_path: Path, version: str) -> None:
    with closing(Group(nodes, CONSUMER_PROTOCOL_CLIENTS["confluent-kafka-kip848"], tmp_path)) as group:
        group.join(1)
        group.join(2, client=grpc_member(nodes))
        group.process()
        assert group_command(version, group, "--list", "--type", "consumer", "--state") == [["Consumer", "Stable"]]
        # In CSV, a member ID that starts with a plus sign is quoted, so that spreadsheets do not evaluate it.
        assert [row[1:6] for row in group_command(version, group, "--describe", "--group", group.name)] == [
            [row["partition"], "10", "10", "0", row["member_id"].removeprefix("'")] for row in group.query("lag")
        ]
