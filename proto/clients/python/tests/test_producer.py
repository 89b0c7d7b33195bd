"""Sequences, unknown outcomes, batching and backpressure."""

import json
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from fake import LOST, FakeNode, error, wait_for

import flotilla_client as fc
from flotilla_client._produce import sender

DENIED = {"error": error("PERMISSION_DENIED")}
EXPIRED = {"error": error("PRODUCER_STATE_EXPIRED", "REINIT_PRODUCER")}


def stamps(node: FakeNode) -> list[tuple[int, int, int]]:
    return [(sent.batch.producer_id, sent.batch.producer_epoch, sent.batch.base_sequence) for sent in node.requests["Produce"]]


def outcome(delivery: fc.Delivery) -> int | str:
    try:
        receipt = delivery.result()
    except fc.FlotillaError as failure:
        return "unknown" if failure.outcome_unknown else failure.reason
    return f"duplicate of {receipt.offset}" if receipt.duplicate else receipt.offset


def test_keys_map_to_the_partitions_of_the_shared_vectors() -> None:
    for vector in json.loads((Path(__file__).parents[2] / "partitioner.json").read_text()):
        key, count = bytes.fromhex(vector["key_hex"]), vector["partitions"]
        assert fc.partition_for(key, count) == vector["murmur2"]
        assert fc.partition_for(key, count, partitioner="crc32") == vector["crc32"]


@pytest.mark.parametrize(
    ("script", "expected", "later"),
    [
        ([LOST], 1, [(1, 0, 1), (1, 0, 2)]),
        ([{"error": error("OVERLOADED", "RETRY")}], 1, [(1, 0, 1), (1, 0, 2)]),
        ([DENIED], "PERMISSION_DENIED", [(1, 0, 1)]),
        ([LOST, DENIED], "unknown", [(1, 0, 1), (1, 1, 0)]),
        ([EXPIRED], 1, [(2, 0, 0), (2, 0, 1)]),
        ([LOST, EXPIRED], "unknown", [(1, 0, 1), (2, 0, 0)]),
        ([{"error": error("OUT_OF_ORDER_SEQUENCE", "RETRY")}], "OUT_OF_ORDER_SEQUENCE", [(2, 0, 0)]),
        ([{"error": {"reason": 999, "action": "ERROR_ACTION_RETRY"}}], 1, [(1, 0, 1), (1, 0, 2)]),
    ],
)
def test_sequences_after_a_failure(node: FakeNode, client: fc.Client, script: Any, expected: Any, later: Any) -> None:
    producer = client.producer()
    producer.send("t", "before").result()
    node.script["Produce"] += script
    assert outcome(producer.send("t", "affected")) == expected
    producer.send("t", "after").result()
    assert stamps(node) == [(1, 0, 0), (1, 0, 1), *later]


def test_retries_end_before_the_partition_forgets_the_producer(
    node: FakeNode, client: fc.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert sender.RETRY_WINDOW == 4 * 60
    monkeypatch.setattr(sender, "RETRY_WINDOW", 0.1)
    node.script["Produce"] += [LOST] * 1000
    assert outcome(client.producer(delivery_timeout=3600).send("t", "v")) == "unknown"
    assert set(stamps(node)) == {(1, 0, 0)}


def rejection(reason: str, **metadata: str) -> dict[str, Any]:
    return {"error": error(reason, **metadata), "record_errors": [{"index": 1, "error": error(reason, **metadata)}]}


@pytest.mark.parametrize(
    ("ids", "script", "expected"),
    [
        ("abc", [rejection("ALREADY_EXISTS", offset="9")], [1, "duplicate of 9", 2]),
        ("abc", [LOST, rejection("ALREADY_EXISTS", offset="9")], [1, "duplicate of 9", 2]),
        ("aab", [rejection("INVALID_RECORD")], [1, "duplicate of 1", 2]),
        ("abc", [rejection("INVALID_RECORD", subject="s")], [1, "INVALID_RECORD", 2]),
        ("abc", [LOST, rejection("INVALID_RECORD", subject="s")], ["unknown"] * 3),
        ("abc", [{"error": error("BATCH_TOO_LARGE", limit="1024")}], [1, 2, 3]),
        (["a", None], [{"duplicate": True, "base_offset": 9}], ["duplicate of 9", 1]),
    ],
)
def test_an_outcome_does_not_depend_on_the_rest_of_the_batch(
    node: FakeNode, client: fc.Client, ids: Any, script: Any, expected: Any
) -> None:
    producer, held = client.producer(), node.hold("Produce")
    node.script["Produce"] += script
    producer.send_batch("t", ["in flight"], partition=0)
    deliveries = [producer.send("t", "v", message_id=message_id) for message_id in ids]
    held.set()
    assert list(map(outcome, deliveries)) == expected


def test_a_leader_hint_overrides_stale_metadata(node: FakeNode, client: fc.Client) -> None:
    with FakeNode() as other:
        redirect = error("NOT_LEADER", "REFRESH_METADATA")
        redirect.leader.endpoint, redirect.leader.leader_epoch = other.endpoint, 2
        node.script["Produce"].append({"error": redirect})
        client.producer().send("t", "v").result()
        assert (other.values(), other.headers["flotilla-cluster-id"]) == ([b"v"], "fake")


def test_a_replaced_leader_that_hangs_is_abandoned(node: FakeNode, client: fc.Client) -> None:
    with FakeNode() as other:
        node.hold("Produce")
        delivery = client.producer().send("t", "v")
        wait_for(lambda: stamps(node))
        node.leader, node.leader_epoch = other.endpoint, 2
        delivery.result()
        assert stamps(other) == stamps(node)


def test_a_recreated_topic_restarts_the_sequence(node: FakeNode, client: fc.Client) -> None:
    producer = client.producer()
    producer.send("t", "old").result()
    node.topic_id = "second"
    producer.send("t", "new").result()
    assert stamps(node)[-1] == (1, 1, 0)


def test_a_throttled_record_expires_without_being_sent(node: FakeNode, client: fc.Client) -> None:
    node.script["Produce"].append({"throttle_time_ms": 600_000})
    producer = client.producer()
    producer.send("t", "first").result()
    producer._core._timeout = 0.05
    assert outcome(producer.send("t", "second")) == "REQUEST_TIMED_OUT"
    assert len(stamps(node)) == 1


def test_closing_raises_a_failure_that_was_not_observed(node: FakeNode) -> None:
    node.script["Produce"].append(DENIED)
    with pytest.raises(fc.PermissionDeniedError), fc.connect() as client:
        wait_for(client.producer().send("t", "v").done)


def test_records_share_requests_and_survive_a_timed_out_wait(node: FakeNode, client: fc.Client) -> None:
    held, values = node.hold("Produce"), [b"%d" % number for number in range(1000)]
    with client.producer(delivery_timeout=3600) as producer:
        deliveries = [producer.send("t", value) for value in values]
        for wait in (deliveries[0].result, producer.flush):
            with pytest.raises(TimeoutError):
                wait(0)
        held.set()
    assert node.values() == values
    assert len(stamps(node)) <= 2


def test_a_system_suspend_ends_the_retries(node: FakeNode, client: fc.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    clocks = SimpleNamespace(monotonic=time.monotonic, time=lambda: 3600 * len(node.requests["Produce"]))
    monkeypatch.setattr(sender, "_clock", clocks)
    node.script["Produce"].append(LOST)
    assert outcome(client.producer().send("t", "v")) == "unknown"
    assert stamps(node) == [(1, 0, 0)]


def test_a_record_above_the_topics_limit_fails_before_it_is_sent(node: FakeNode, client: fc.Client) -> None:
    node.describe_topics(max_batch_bytes=2 << 20)
    node.script["GetTopic"].append({"topic": "t"})
    producer, large = client.producer(buffer_bytes=1024), bytes(2 << 20)
    producer.send("t", "before")
    with pytest.raises(fc.InvalidArgumentError, match=r"2097152 bytes.*1048576.*raise max_batch_bytes of topic t"):
        producer.send("t", large)
    producer.send("t", large)
    with pytest.raises(fc.InvalidArgumentError, match=r"2097153 bytes.*2097152"):
        producer.send_batch("t", ["small", large + b"x"], partition=0)
    producer.send("t", "after")
    producer.flush()
    assert node.values() == [b"before", large, b"after"]
