"""Checksums, gaps, divergence and changes of the topic."""

from typing import Any

import pytest
from fake import LOST, FakeNode, batch, error

import flotilla_client as fc
from flotilla_client._proto.records_pb2 import Records


def test_the_checksum_covers_the_bytes_as_received(node: FakeNode, client: fc.Client) -> None:
    body = b"\x0a\x06\x22\x01v\x1a\x01k"  # The value precedes the key.
    assert Records.FromString(body).SerializeToString() != body
    node.log[0] = [batch(0, 1, body)]
    assert [(record.key, record.value) for record in client.reader("t").poll()] == [(b"k", b"v")]


def test_a_corrupt_batch_is_reported_and_not_skipped(node: FakeNode, client: fc.Client) -> None:
    node.log[0] = [batch(0, 1), batch(1, 1), batch(2, 1)]
    node.log[0][1].crc32c ^= 1
    reader = client.reader("t")
    assert [record.offset for record in reader.poll()] == [0]
    for _ in range(2):
        with pytest.raises(fc.CorruptBatchError, match="t/0@1"):
            reader.poll()
    reader.seek(0, 2)
    assert next(reader).offset == 2


def test_sparse_batches_keep_their_offsets(node: FakeNode, client: fc.Client) -> None:
    body = Records(records=[{"offset_delta": delta} for delta in (1, 2, 5)]).SerializeToString()
    node.script["Fetch"] += [LOST, {"partitions": [{"batches": [batch(100, 3, body)], "next_offset": 110}]}]
    reader = client.reader("t", start=102)
    assert [record.offset for record in reader.poll()] == [102, 105]
    assert reader.positions() == {0: 110}
    assert node.requests["Fetch"][0].sparse


@pytest.mark.parametrize(("fault", "rack"), [({"partitions": [{"error": error("NOT_LEADER")}]}, "b"), (LOST, "")])
def test_a_reader_with_a_rack_moves_to_a_follower_and_back(node: FakeNode, client: fc.Client, fault: Any, rack: str) -> None:
    with FakeNode() as follower:
        replica = {"node_id": 2, "endpoint": follower.endpoint, "leader_epoch": node.leader_epoch}
        node.script["Fetch"].append({"partitions": [{"preferred_read_replica": replica}]})
        follower.script["Fetch"] += [{"partitions": [{"batches": [batch(0, 1)], "next_offset": 1}]}, fault]
        node.log[0] = [batch(1, 1)]
        reader = client.reader("t", rack="b")
        assert [next(reader).offset for _ in range(2)] == [0, 1]
    for served, expected in [(follower, [(0, "b"), (1, "b")]), (node, [(0, "b"), (1, rack)])]:
        assert [(one.partitions[0].fetch_offset, one.rack_id) for one in served.requests["Fetch"][:2]] == expected


def test_an_unannounced_gap_is_an_error(node: FakeNode, client: fc.Client) -> None:
    node.log[0] = [batch(5, 1)]
    with pytest.raises(fc.CorruptBatchError, match="missing"):
        client.reader("t", isolation="read_uncommitted").poll()


@pytest.mark.parametrize("policy", ["fail", "earliest"])
@pytest.mark.parametrize(
    ("fault", "resumed"), [({"diverging_offset": 2}, 2), ({"error": error("OFFSET_OUT_OF_RANGE")}, 0), (None, 0)]
)
def test_a_lost_position_follows_the_policy(node: FakeNode, client: fc.Client, policy: Any, fault: Any, resumed: int) -> None:
    node.log[0] = [batch(0, 3)]
    reader = client.reader("t", out_of_range=policy)
    assert len(reader.poll()) == 3
    if fault:
        node.script["Fetch"].append({"partitions": [fault]})
    else:
        node.topic_id = "recreated"
    if policy == "fail":
        with pytest.raises(fc.OffsetOutOfRangeError):
            reader.poll()
        reader.seek(0, resumed)
    assert next(reader).offset == resumed
    for request in node.requests["Fetch"]:
        assert request.partitions[0].last_fetched_epoch == (request.partitions[0].fetch_offset == 3)


@pytest.mark.parametrize(("compacted", "expected"), [(False, [0, 1]), (True, [0, 1, 2, 3, 4])])
def test_a_read_to_the_end_follows_compaction(node: FakeNode, client: fc.Client, compacted: bool, expected: list[int]) -> None:
    node.log[0] = [batch(0, 1), batch(1, 5)]
    node.script["ListOffsets"] += [{"results": [{"offset": offset}]} for offset in (0, 2)]
    first = {"batches": node.log[0][:1], "next_offset": 1, "last_stable_offset": 5, "compacted": compacted}
    node.script["Fetch"].append({"partitions": [first]})
    reader = client.reader("t", until_end=True)
    assert not reader.at_end()
    assert [record.offset for record in reader] == expected
    assert (reader.at_end(), reader.poll(), reader.positions()) == (True, [], {0: len(expected)})


def test_a_read_to_the_end_of_an_empty_topic_does_not_wait(client: fc.Client) -> None:
    assert list(client.reader("t", until_end=True)) == []


def test_added_partitions_are_read_from_the_start(node: FakeNode, client: fc.Client) -> None:
    node.log[0] = node.log[1] = [batch(0, 1)]
    reader = client.reader("t", start="latest")
    node.partitions = 2
    assert [(record.partition, record.offset) for record in reader.poll()] == [(1, 0)]
