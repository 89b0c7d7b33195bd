"""Outcomes, leases and shutdown."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from fake import LOST, FakeNode, LeaseClock, error, wait_for

import flotilla_client as fc


def run_one(client: fc.Client, handler: Callable[[fc.Job], object]) -> fc.FlotillaError | None:
    results = []

    def on_settled(job: fc.Job, failure: fc.FlotillaError | None) -> None:
        results.append(failure)
        worker.stop()

    worker = client.worker("t", group="g", handler=handler, on_settled=on_settled)
    worker.run()
    return results[0]


@pytest.mark.parametrize(
    ("raised", "expected"),
    [
        (None, ("ACK", "", 0)),
        (ValueError("bad \udc80"), ("RETRY", "ValueError: bad ?", 0)),
        (asyncio.CancelledError(), ("RETRY", "CancelledError: ", 0)),
        (fc.Retry("later", delay=7), ("RETRY", "later", 7)),
        (fc.Reject("€" * 1000), ("REJECT", "€" * 333, 0)),
        (fc.Release(), ("RELEASE", "", 0)),
        (fc.Release("busy", delay=7), ("RELEASE", "", 7)),
    ],
)
def test_the_handler_selects_the_outcome(node: FakeNode, client: fc.Client, raised: Any, expected: Any) -> None:
    def handler(job: fc.Job) -> None:
        if raised:
            raise raised

    node.enqueue(b"a")
    assert run_one(client, handler) is None
    [settlement] = node.requests["Settle"]
    assert (*node.outcomes(b"a"), settlement.reason, settlement.delay.seconds) == expected


def test_a_handler_that_cannot_complete_stops_the_worker(node: FakeNode, client: fc.Client) -> None:
    node.enqueue(b"a")
    with pytest.raises(TypeError):
        client.work("t", group="g", handler=lambda _: asyncio.sleep(0))
    assert node.outcomes(b"a") == ["RELEASE"]


@pytest.mark.usefixtures("each_node", "prefetching")
def test_a_blocked_handler_keeps_its_lease_and_releases_prefetched_jobs(
    node: FakeNode, client: fc.Client, clock: LeaseClock
) -> None:
    def handler(job: fc.Job) -> None:
        clock.is_late = True
        wait_for(lambda: len(node.outcomes(b"a")) >= 2)

    node.group = {"custom_policy": {"lease_duration": {"seconds": 600}}}
    node.enqueue(b"a", b"b")
    run_one(client, handler)
    assert {one.delay.seconds for one in node.requests["Settle"]} == {0, 600}
    assert (node.outcomes(b"a")[:2], node.outcomes(b"b")) == (["EXTEND", "EXTEND"], ["UNPROCESSED"])


@pytest.mark.parametrize(
    ("retried", "is_unknown"),
    [
        (error("INVALID_RECORD_STATE", applied="true"), None),
        (error("NOT_LEADER", "REFRESH_METADATA"), None),
        (error("INVALID_RECORD_STATE", applied="false"), False),
        (error("INVALID_RECORD_STATE", state="SETTLED"), True),
        (error("LEASE_EXPIRED"), False),
    ],
)
def test_a_settlement_is_retried_on_a_new_stream(node: FakeNode, client: fc.Client, retried: Any, is_unknown: Any) -> None:
    node.enqueue(b"a")
    node.script["Settle"] += [LOST, retried]
    failure = run_one(client, lambda _: None)
    assert (failure and failure.outcome_unknown) is is_unknown
    assert node.requests["Open"][1].held == [b"a"]


def test_a_job_starts_only_after_its_confirmation(node: FakeNode, client: fc.Client) -> None:
    node.enqueue(b"expired", confirm_start=True)
    node.enqueue(b"valid", confirm_start=True)
    node.script["Settle"].append(error("LEASE_EXPIRED"))
    seen = []
    run_one(client, lambda job: seen.append((job.value, node.outcomes(b"valid"))))
    assert seen == [(b"valid", ["EXTEND"])]


def test_a_handler_sees_that_its_lease_is_lost(node: FakeNode, client: fc.Client) -> None:
    def handler(job: fc.Job) -> None:
        assert not job.lease_lost
        node.pushed.put({"lease_lost": {"delivery_ids": [b"a"]}})
        wait_for(lambda: job.lease_lost)

    node.enqueue(b"a")
    node.script["Settle"].append(LOST)
    run_one(client, handler)
    assert (node.outcomes(b"a"), node.requests["Open"][1].held) == (["ACK", "ACK"], [b"a"])


@pytest.mark.usefixtures("each_node")
def test_a_late_acknowledgement_is_sent(node: FakeNode, client: fc.Client) -> None:
    def handler(job: fc.Job) -> None:
        node.expired.add(b"a")
        node.pushed.put({"lease_lost": {"delivery_ids": [b"a"]}})
        wait_for(lambda: job.lease_lost)

    node.enqueue(b"a")
    failure = run_one(client, handler)
    assert (node.outcomes(b"a"), failure and failure.reason) == (["ACK"], "LEASE_EXPIRED" if node.is_older else None)


def test_all_streams_of_a_worker_share_one_sequence(node: FakeNode, client: fc.Client) -> None:
    node.partitions = 3
    with client.receiver("t", group="g"):
        wait_for(lambda: len(node.requests["Open"]) == 3)
        node.streams[1].pushed.put(None)
        wait_for(lambda: len(node.requests["Open"]) == 4)
    sequences = [one.sequence for one in node.requests["Open"]]
    assert (sorted(sequences[:3]), sequences[3]) == ([1, 2, 3], 4)


def test_the_shutdown_timeout_releases_running_jobs(node: FakeNode, client: fc.Client) -> None:
    def handler(job: fc.Job) -> None:
        worker.stop()
        wait_for(lambda: job.lease_lost)

    node.enqueue(b"a")
    worker = client.worker("t", group="g", handler=handler, shutdown_timeout=0)
    worker.run()
    assert node.outcomes(b"a") == ["RELEASE"]


@pytest.mark.parametrize("options", [{"canary": True}, {"filter": "has(key)"}])
def test_an_option_that_the_node_ignores_is_an_error(node: FakeNode, client: fc.Client, options: Any) -> None:
    node.enqueue(b"a")
    with pytest.raises(fc.UnsupportedError):
        client.work("t", group="g", handler=print, **options)
    assert node.jobs


@pytest.mark.parametrize(
    ("returned", "expected"), [(fc.Retry(), "RETRY"), (fc.Reject("bad"), "REJECT"), (fc.Release, "RELEASE"), (False, "ACK")]
)
def test_a_returned_outcome_counts_as_raised(node: FakeNode, client: fc.Client, returned: object, expected: str) -> None:
    node.enqueue(b"a")
    run_one(client, lambda _: returned)
    assert node.outcomes(b"a") == [expected]


@pytest.mark.usefixtures("each_node", "prefetching")
def test_prefetched_jobs_start_by_priority(node: FakeNode, client: fc.Client) -> None:
    def handler(job: fc.Job) -> None:
        started.append(job.offset)
        if len(started) == len(jobs):
            worker.stop()

    started: list[int] = []
    jobs = [{"delivery_id": bytes([at]), "offset": at, "priority": rank} for at, rank in enumerate([0, 4, 9, 4, 9])]
    node.jobs.append({"deliveries": jobs})
    worker = client.worker("t", group="g", handler=handler)
    worker.run()
    assert started == [2, 4, 1, 3, 0]


@pytest.mark.parametrize("failure", [LOST, error("NOT_LEADER", "REFRESH_METADATA"), error("OVERLOADED", "RETRY")])
def test_an_extension_is_retried(node: FakeNode, client: fc.Client, failure: Any) -> None:
    node.enqueue(b"a", confirm_start=True)
    node.script["Settle"].append(failure)
    assert run_one(client, lambda _: None) is None
    assert node.outcomes(b"a") == ["EXTEND", "EXTEND", "ACK"]


def test_a_running_worker_does_not_recreate_its_group(node: FakeNode, client: fc.Client) -> None:
    node.enqueue(b"a")
    node.script["Settle"].append(LOST)
    run_one(client, lambda _: None)
    assert [request.require_group for request in node.requests["Open"][:2]] == [False, True]
