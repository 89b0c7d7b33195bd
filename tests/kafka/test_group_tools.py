"""Command-line tools for consumer groups."""

from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from clients import CLIENTS, JAVA_VERSIONS, Client, java
from group import Group
from nodes import Nodes
from rows import sample


def test_kcat_resumes_at_its_committed_offsets(nodes: Nodes) -> None:
    topic, rows = nodes.create_topic(), sample(40)
    kcat = Client(["kcat", "-b", nodes.bootstrap, "-X", "auto.offset.reset=earliest", "-e", "-f", r"%p %o\n"])
    for part in (rows[:20], rows[20:]):
        nodes.write(topic, part)
        assert sorted(kcat.run("-G", f"注文 {topic}", topic)) == sorted(f"{row.partition} {row.offset}" for row in part)


@pytest.mark.parametrize("version", JAVA_VERSIONS)
def test_consumer_group_command(nodes: Nodes, tmp_path: Path, version: str) -> None:
    tool = java(version, "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand")
    run = partial(tool.run, "--bootstrap-server", nodes.bootstrap, "--timeout", 60_000)
    with closing(Group(nodes, CLIENTS["confluent-kafka"], tmp_path)) as group:

        def table(*arguments: object) -> list[list[str]]:
            lines = run("--group", group.name, *arguments)
            return sorted(line.removeprefix(group.name).split() for line in lines if line.startswith(group.name))

        group.join(1)
        group.process()
        assert group.name in run("--list")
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
        assert group.name not in run("--list")
