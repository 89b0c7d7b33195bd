"""Aborted gRPC transactions leave gaps in the offsets that read_committed Kafka consumers receive."""

import os
import subprocess
from pathlib import Path

import pytest

from clients import CLIENTS, Client
from nodes import Nodes
from rows import Row, by_partition, parse, sample

GAP = 5


def kcat(nodes: Nodes, topic: str, isolation: str, *arguments: object) -> list[int]:
    """Returns the offsets that kcat reads from partition 0."""
    command = ["kcat", "-b", nodes.bootstrap, "-C", "-t", topic, "-p0", "-f", "%o\n", "-X", f"isolation.level={isolation}"]
    return list(map(int, Client(command).run(*arguments)))


def write_aborted(nodes: Nodes, topic: str, start: int) -> None:
    """Appends GAP records to partition 0, which ends at `start`, and aborts them by fencing their producer."""
    arguments = f"produce {topic} --partition 0 --transactional-id {topic}"
    command = [str(Path(os.environ["FLOTILLA_BIN"], "plain/flotilla")), *arguments.split()]
    with subprocess.Popen(command, stdin=subprocess.PIPE, text=True, env=nodes.variables) as producer:
        try:
            print("aborted\n" * GAP, end="", file=producer.stdin, flush=True)
            assert kcat(nodes, topic, "read_uncommitted", "-o", start, "-c", GAP) == list(range(start, start + GAP))
        finally:
            producer.kill()
    nodes.cli(arguments)


def after_gaps(count: int, rows: list[Row]) -> list[Row]:
    return [row._replace(offset=row.offset + count * GAP) if row.partition == 0 else row for row in rows]


@pytest.mark.parametrize("client", [name for name, client in CLIENTS.items() if "consume" in client.features])
def test_a_consumer_skips_gaps_at_the_start_in_the_middle_and_at_the_end(nodes: Nodes, client: str) -> None:
    topic, rows = nodes.create_topic(), sample(60)
    for part in range(2):
        write_aborted(nodes, topic, part * (10 + GAP))
        nodes.write(topic, rows[20 * part : 20 * part + 20])
    write_aborted(nodes, topic, 20 + 2 * GAP)
    with CLIENTS[client].start(nodes.bootstrap, topic, "consume", 0, len(rows)) as consumer:
        assert consumer.stdout
        lines = [consumer.stdout.readline() for _ in range(40)]
        nodes.write(topic, rows[40:])
        lines += consumer.stdout
    expected = after_gaps(1, rows[:20]) + after_gaps(2, rows[20:40]) + after_gaps(3, rows[40:])
    assert by_partition(list(map(parse, lines))) == by_partition(expected)


def test_kcat_reaches_the_end_of_a_partition_that_ends_in_a_gap(nodes: Nodes) -> None:
    topic = nodes.create_topic()
    nodes.write(topic, sample(4))
    write_aborted(nodes, topic, 2)
    assert kcat(nodes, topic, "read_committed", "-e") == [0, 1]
    assert kcat(nodes, topic, "read_committed", "-e", "-o", 4) == []
    assert kcat(nodes, topic, "read_uncommitted", "-e") == list(range(2 + GAP))
