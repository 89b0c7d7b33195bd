"""Every client reads a compacted topic to its end, across gaps within and between batches."""

import confluent_kafka
import pytest

from clients import READERS, Client
from drivers.confluent import Confluent
from nodes import Nodes
from rows import PARTITIONS, Row, by_partition, compacted, parse, updates

Topic = tuple[str, list[Row], int]


@pytest.fixture(params=["tombstones", "expired-tombstones", "final-gap"])
def topic(nodes: Nodes, request: pytest.FixtureRequest) -> Topic:
    """Returns a compacted topic with batches of both APIs, its remaining rows and its end offset."""
    name, rows = nodes.create_topic("--cleanup compact"), updates()
    kafka, remaining = Confluent(nodes.bootstrap, name), compacted(rows)
    # Nothing remains of the first batch of each partition.
    kafka.produce("none", rows[:PARTITIONS])
    kafka.produce("gzip", rows[PARTITIONS:30])
    nodes.write(name, rows[30:60])
    nodes.compact(name)
    kafka.produce("none", rows[60:])
    nodes.compact(name)
    end = rows[-1].offset + 1
    if request.param == "expired-tombstones":
        nodes.cli(f"topic update {name} --tombstone-retention 1ms --yes")
        # As in Kafka, the last record of a partition is kept.
        remaining = [row for row in remaining if row.value is not None or row.offset + 1 == end]
        while len(kafka.scan()) > len(remaining):
            nodes.compact(name)
    if request.param == "final-gap":
        _abort_one_record(nodes, name)
        nodes.compact(name)
        end += 1
    assert kafka.scan() == remaining
    return name, remaining, end


def _abort_one_record(nodes: Nodes, name: str) -> None:
    producer = confluent_kafka.Producer({"bootstrap.servers": nodes.bootstrap, "transactional.id": name})
    producer.init_transactions()
    producer.begin_transaction()
    for partition in range(PARTITIONS):
        producer.produce(name, key=b"updated", value=b"aborted", partition=partition)
    producer.flush()
    producer.abort_transaction()
    while nodes.transaction(name)["state"].startswith("PREPARE"):
        pass


@pytest.mark.parametrize("client", READERS)
def test_a_consumer_reads_the_remaining_records_and_then_new_ones(nodes: Nodes, topic: Topic, client: str) -> None:
    name, remaining, end = topic
    if client == "kafka-go" and remaining[-1].offset + 1 < end:
        pytest.skip("kafka-go delivers the marker of the aborted transaction as a record, as it does with Kafka")
    added = [row._replace(offset=end, value=b"new") for row in updates()[-PARTITIONS:]]
    with READERS[client].start(nodes.bootstrap, name, "consume", 0, len(remaining + added)) as consumer:
        assert consumer.stdout
        lines = [consumer.stdout.readline() for _ in remaining]
        nodes.write(name, added)
        lines += consumer.stdout
    expected = remaining + added
    if client == "kafka-go":
        # Its Reader returns nil for an empty key or value.
        expected = [row._replace(key=row.key or None, value=row.value or None) for row in expected]
    assert by_partition(list(map(parse, lines))) == by_partition(expected)


@pytest.mark.parametrize("isolation", ["read_committed", "read_uncommitted"])
def test_kcat_reaches_the_end_from_every_offset(nodes: Nodes, topic: Topic, isolation: str) -> None:
    name, remaining, end = topic
    kcat = Client(["kcat", "-b", nodes.bootstrap, "-C", "-t", name, "-p0", "-e", "-f", "%o\n", "-Xfetch.wait.max.ms=10"])
    for start in range(end):
        expected = [str(row.offset) for row in remaining if row.partition == 0 and row.offset >= start]
        assert kcat.run("-o", start, f"-Xisolation.level={isolation}") == expected
