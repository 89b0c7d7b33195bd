"""A cancelled job does not start, and a running one is signalled."""

import handlers
import pytest
from apis import Api, each_api
from fake import FakeNode, LeaseClock, wait_for
from workers import deliver, reason, working

import flotilla_client as fc
from flotilla_client.testing import request_cancel

AWAITING = b"await the cancellation"


def cancel(node: FakeNode, *ids: bytes) -> None:
    node.pushed.put({"cancelled": {"delivery_ids": ids}})


@each_api
@pytest.mark.parametrize("processes", [False, True])
def test_a_running_handler_is_signalled_and_does_not_open_the_breaker(
    node: FakeNode, api: Api, capfd: pytest.CaptureFixture[str], processes: bool
) -> None:
    node.enqueue(AWAITING)
    node.enqueue(b"next")
    with working(api, handlers.act_async if api.is_async else handlers.act, processes=processes, breaker_failures=1):
        wait_for(lambda: capfd.readouterr().out)
        cancel(node, b"unknown", AWAITING)
        assert reason(node, AWAITING) == "lease_lost=False"
        wait_for(lambda: node.outcomes(b"next"))
    assert (node.outcomes(b"next"), [one.report_cancelled for one in node.requests["Open"]]) == (["ACK"], [True])


@pytest.mark.usefixtures("prefetching")
def test_a_waiting_job_is_released_without_a_stall(node: FakeNode) -> None:
    def handler(job: fc.Job) -> None:
        started.append(job.value)
        wait_for(lambda: job.cancel_requested or job.value == b"kept")

    started: list[bytes | None] = []
    node.enqueue(b"running", b"cancelled", b"kept")
    with working(Api(False), handler, prefetch=2):
        wait_for(lambda: started)
        cancel(node, b"cancelled")
        wait_for(lambda: node.outcomes(b"cancelled") and node.streams[0].credit == 1)
        cancel(node, b"running")
        wait_for(lambda: node.outcomes(b"kept"))
    assert started == [b"running", b"kept"]
    assert (node.outcomes(b"running"), node.outcomes(b"cancelled")) == (["ACK"], ["UNPROCESSED"])


def test_an_extension_reports_the_cancellation_and_the_lease_continues(node: FakeNode, clock: LeaseClock) -> None:
    def handler(job: fc.Job) -> None:
        clock.is_late = True
        wait_for(lambda: job.cancel_requested and len(node.outcomes(b"a")) >= 2)

    node.group, node.cancelled = {"custom_policy": {"lease_duration": {"seconds": 600}}}, {b"a"}
    with working(Api(False), handler):
        deliver(node, b"a")
        wait_for(lambda: "ACK" in node.outcomes(b"a"))
    assert node.outcomes(b"a")[:2] == ["EXTEND", "EXTEND"]


@pytest.mark.parametrize("kind", ["worker", "receiver"])
def test_a_job_does_not_start_if_its_confirmation_reports_a_cancellation(node: FakeNode, client: fc.Client, kind: str) -> None:
    node.cancelled = {b"cancelled"}
    node.enqueue(b"cancelled", confirm_start=True)
    node.enqueue(b"valid", confirm_start=True)
    jobs: list[fc.Job] = []
    if kind == "receiver":
        jobs = client.receiver("t", group="g").receive(max_jobs=1)
    else:
        with working(Api(False), jobs.append):
            wait_for(lambda: jobs)
    assert ([job.value for job in jobs], node.outcomes(b"cancelled")) == ([b"valid"], ["EXTEND", "UNPROCESSED"])


def test_a_receiver_drops_waiting_jobs_and_signals_received_ones(node: FakeNode, client: fc.Client) -> None:
    node.enqueue(b"received", b"cancelled", b"kept")
    receiver = client.receiver("t", group="g")
    [job] = receiver.receive(max_jobs=1)
    cancel(node, b"received", b"cancelled")
    wait_for(lambda: node.outcomes(b"cancelled") == ["UNPROCESSED"])
    assert (job.cancel_requested, job.lease_lost) == (True, False)
    assert [one.value for one in receiver.receive()] == [b"kept"]


def test_a_test_can_cancel_its_own_job() -> None:
    job = fc.Job("t", 0, 0, b"v")
    before = job.cancel_requested
    request_cancel(job)
    assert (before, job.cancel_requested, job.lease_lost) == (False, True, False)
