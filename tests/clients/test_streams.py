"""A Kafka Streams word count with exactly_once_v2, a repartition topic and a state store."""

import re
import shutil
from collections import Counter
from pathlib import Path

import pytest

from application import Application
from drivers.confluent import Confluent
from faults import kill_node
from nodes import Nodes
from rows import FIRST_TIMESTAMP, PARTITIONS, Row

WORDS = [b"word-%d" % number for number in range(20)]


class WordCount:
    def __init__(self, nodes: Nodes, directory: Path) -> None:
        self.nodes, self.input, self.state = nodes, nodes.create_topic(), directory / "state"
        self.output = Confluent(nodes.bootstrap, nodes.create_topic())
        self.changelog = Confluent(nodes.bootstrap, f"{self.input}-counts-changelog")
        self.sent: Counter[bytes] = Counter()
        properties = {
            "application.id": self.input,
            "bootstrap.servers": nodes.bootstrap,
            "processing.guarantee": "exactly_once_v2",
            "state.dir": self.state,
            # Without a cache, every increment is written.
            "statestore.cache.max.bytes": 0,
            "commit.interval.ms": 2000,
            "repartition.purge.interval.ms": 1000,
            "consumer.session.timeout.ms": 10_000,
        }
        self.application = Application(directory, "WordCount", properties, self.input, self.output.topic)

    def feed(self) -> None:
        lines = [WORDS[start:] for start in range(len(WORDS))]
        rows = [Row(len(line) % PARTITIONS, 0, FIRST_TIMESTAMP, None, b" ".join(line), []) for line in lines]
        self.nodes.write(self.input, rows)
        self.sent.update(word for line in lines for word in line)

    def is_complete(self) -> bool:
        """The committed counts of each word must be 1, 2, 3 and so on, up to the number of its occurrences."""
        counts: Counter[bytes] = Counter()
        for row in self.output.scan():
            assert row.key and row.value
            counts[row.key] += 1
            assert int(row.value) == counts[row.key] <= self.sent[row.key], row
        return counts == self.sent


@pytest.mark.timeout(600)
def test_counts_stay_exact_across_kills_and_compaction(nodes: Nodes, tmp_path: Path) -> None:
    count = WordCount(nodes, tmp_path)
    with count.application.run() as streams:
        count.feed()
        streams.wait(count.is_complete)
        streams.kill_in_transaction(count.changelog, count.feed)

    with count.application.run() as streams:
        count.feed()
        streams.wait(count.is_complete)
        count.feed()
        with kill_node(nodes, nodes.leader(count.changelog.topic)):
            count.feed()
            streams.wait(count.is_complete)
        streams.wait(lambda: not count.changelog.has_open_transaction())

    nodes.compact(count.changelog.topic)
    stored = [(row.key, int.from_bytes(row.value or b"", "big")) for row in count.changelog.scan()]
    assert sorted(stored) == sorted(count.sent.items())

    shutil.rmtree(count.state)
    with count.application.run() as streams:

        def restored() -> dict[str, str]:
            return dict(re.findall(r"partition (\d+) restored (\d+)", streams.log.read_text()))

        streams.wait(lambda: len(restored()) == PARTITIONS)
        assert sum(map(int, restored().values())) == len(WORDS)
        count.feed()
        streams.wait(count.is_complete)
