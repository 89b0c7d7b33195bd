"""Workers and receivers withdraw the credit that they cannot use."""

import threading
from typing import Any

import pytest
from apis import Api, each_api
from fake import FakeNode, LeaseClock, wait_for
from workers import working

import flotilla_client as fc


def await_credit(node: FakeNode, *expected: int) -> None:
    wait_for(lambda: sorted(stream.credit for stream in list(node.streams.values())) == list(expected))


@each_api
def test_a_full_worker_withdraws_its_credit_and_releases_the_surplus(node: FakeNode, api: Api) -> None:
    node.partitions, ended = 3, threading.Event()
    with working(api, lambda _: ended.wait()):
        try:
            await_credit(node, 1, 1, 1)
            node.streams[0].deliver(b"running")
            await_credit(node, 0, 0, 0)
            node.streams[1].deliver(b"in transit")
            wait_for(lambda: node.outcomes(b"in transit"))
        finally:
            ended.set()
        wait_for(lambda: all(stream.credit for stream in node.streams.values()))
    assert (node.outcomes(b"running"), node.outcomes(b"in transit")) == (["ACK"], ["UNPROCESSED"])
    assert [(one.credit_limits, one.HasField("credit")) for one in node.requests["Open"]] == [(True, False)] * 3


@pytest.mark.usefixtures("prefetching")
def test_after_a_slow_job_the_withdrawal_precedes_the_releases(node: FakeNode, clock: LeaseClock) -> None:
    started, ended = threading.Event(), threading.Event()

    def handler(job: fc.Job) -> None:
        started.set()
        ended.wait()

    node.enqueue(b"running", b"older", b"newer")
    with working(Api(False), handler):
        try:
            started.wait()
            clock.now = 0.2
            wait_for(lambda: node.outcomes(b"older"))
            withdrawal, release = node.streams[0].requests[-2:]
        finally:
            ended.set()
    assert withdrawal.credit_limit.records == 3
    assert [(one.delivery_id, one.unprocessed) for one in release.settle.settlements] == [(b"newer", True), (b"older", True)]


def test_an_older_node_keeps_its_credit_until_the_worker_stops(node: FakeNode) -> None:
    node.partitions, node.is_older = 2, True
    with working(Api(False), lambda _: None):
        await_credit(node, 1, 1)
        node.streams[0].deliver(b"first", b"second")
        wait_for(lambda: node.outcomes(b"second"))
        assert len(node.requests["Open"]) == 2
    assert (node.outcomes(b"second"), node.streams[1].credit) == (["ACK"], 0)
    assert len(node.requests["Open"]) > 2


def test_a_stopping_worker_releases_a_delivery_in_transit(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    def deliver_late(stream: Any, request: Any) -> None:
        apply_credit(stream, request)
        if not stream.credit:
            stream.deliver(b"in transit")

    apply_credit = node._apply_credit
    monkeypatch.setattr(node, "_apply_credit", deliver_late)
    with working(Api(False), print):
        await_credit(node, 1)
    assert (node.outcomes(b"in transit"), len(node.requests["Open"])) == (["UNPROCESSED"], 1)


def test_a_receiver_withdraws_only_after_the_lookahead(node: FakeNode, client: fc.Client, clock: LeaseClock) -> None:
    node.partitions = 2
    receiver = client.receiver("t", group="g")
    while [stream.credit for stream in list(node.streams.values())] != [1, 1]:
        receiver.receive(0, max_jobs=1)
    receiver.receive(0, max_jobs=1)
    clock.now = 1
    await_credit(node, 0, 0)
    assert [[one.credit_limit.records for one in stream.requests] for stream in node.streams.values()] == [[1, 0]] * 2
