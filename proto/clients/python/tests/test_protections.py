"""The handler timeout, the circuit breaker, handler processes, and running until the queue is empty."""

import asyncio
import os
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import handlers
import pytest
from apis import Api, done, each_api
from fake import FakeNode, LeaseClock, error, wait_for
from workers import deliver, reason, working

import flotilla_client as fc
from flotilla_client._proto.queue_pb2 import ReceiveRequest
from flotilla_client._queue.breaker import Breaker


def advance_until_settled(node: FakeNode, clock: LeaseClock, value: bytes) -> str:
    clock.now += 10
    return reason(node, value)


@each_api
def test_a_job_that_times_out_fails_and_the_next_one_runs(node: FakeNode, clock: LeaseClock, api: Api) -> None:
    hanging, ended = [], threading.Event()

    async def handler(job: fc.Job) -> None:
        if job.value == b"a":
            hanging.append(job)
            await done(asyncio.Event().wait() if api.is_async else ended.wait())

    node.enqueue(b"a")
    node.enqueue(b"b")
    with working(api, api.callback(handler), handler_timeout=5, shutdown_timeout=3600):
        wait_for(lambda: hanging)
        assert advance_until_settled(node, clock, b"a") == "the handler timed out after 5 s"
        wait_for(lambda: node.outcomes(b"b"))
        assert hanging[0].lease_lost
    ended.set()
    assert (node.outcomes(b"a"), node.outcomes(b"b")) == (["RETRY"], ["ACK"])


def test_abandoned_threads_are_limited(
    node: FakeNode, clock: LeaseClock, client: fc.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    def handler(job: fc.Job) -> None:
        clock.now += 10
        ended.wait()

    ended = threading.Event()
    monkeypatch.setattr("flotilla_client._queue.worker.ABANDONED_MAX", 0)
    node.enqueue(b"a")
    node.enqueue(b"b")
    with pytest.raises(fc.FlotillaError, match="2 handlers are still running"):
        client.work("t", group="g", handler=handler, handler_timeout=5)
    ended.set()


@each_api
@pytest.mark.usefixtures("each_node", "prefetching")
def test_the_breaker_releases_waiting_jobs_and_probes(node: FakeNode, clock: LeaseClock, api: Api) -> None:
    def probe_becomes(probe: int) -> None:
        wait_for(lambda: node.requests["Open"][-1].probe == probe)

    node.enqueue(b"a", b"b", b"waiting", delivery_count=1)
    with working(api, lambda job: None if job.value == b"probe" else fc.Retry(), breaker_failures=2):
        wait_for(lambda: node.outcomes(b"waiting"))
        node.enqueue(b"probe")
        clock.now = 1
        wait_for(lambda: node.outcomes(b"probe"))
        probe_becomes(ReceiveRequest.PROBE_UNSPECIFIED)
    assert ReceiveRequest.PROBE_FRESH_FIRST in [request.probe for request in node.requests["Open"]]
    assert [node.outcomes(value)[0] for value in (b"b", b"waiting", b"probe")] == ["RETRY", "UNPROCESSED", "ACK"]


def test_only_a_fresh_probe_delays_the_next_fresh_one() -> None:
    breaker = Breaker({"breaker_pause_max": 3})

    def at(now: float) -> tuple[str, int]:
        breaker.advance(now)
        return breaker.state, breaker.probe

    for _ in range(10):
        assert breaker.state == "closed"
        breaker.record_failure(0, True)
    breaker.record_success()
    assert (at(0.9)[0], at(1)) == ("open", ("half open", ReceiveRequest.PROBE_FRESH_FIRST))
    breaker.record_failure(1, False)
    assert (at(2), at(3)) == (("half open", ReceiveRequest.PROBE_FRESH_ONLY), ("half open", ReceiveRequest.PROBE_FRESH_FIRST))
    breaker.record_failure(3, True)
    assert (at(4.9)[0], at(5)[0]) == ("open", "half open")
    breaker.record_failure(5, True)
    assert (at(7.9)[0], at(8)[0]) == ("open", "half open")
    breaker.record_success()
    assert at(8) == ("closed", ReceiveRequest.PROBE_UNSPECIFIED)


@each_api
def test_a_process_is_replaced_after_a_crash_or_timeout(
    node: FakeNode, clock: LeaseClock, api: Api, capfd: pytest.CaptureFixture[str]
) -> None:
    node.group = {"custom_policy": {"lease_duration": {"seconds": 3600}}}
    with working(api, handlers.act_async if api.is_async else handlers.act, processes=True, handler_timeout=5):
        deliver(node, b"crash")
        assert reason(node, b"crash") == "the handler process exited with code 7"
        deliver(node, b"hold the GIL")
        wait_for(lambda: capfd.readouterr().out)
        assert "timed out" in advance_until_settled(node, clock, b"hold the GIL")
        deliver(node, b"send")
        assert (reason(node, b"send"), node.values()) == ("", [b"result"])
        deliver(node, b"reject")
        process = int(reason(node, b"reject"))
    with pytest.raises(ProcessLookupError):
        os.kill(process, 0)


def test_a_process_sees_a_lost_lease_and_is_killed_at_shutdown(node: FakeNode, capfd: pytest.CaptureFixture[str]) -> None:
    with working(Api(False), handlers.act, processes=True, shutdown_timeout=0):
        deliver(node, b"await the loss")
        wait_for(lambda: capfd.readouterr().out)
        node.pushed.put({"lease_lost": {"delivery_ids": [b"await the loss"]}})
        reason(node, b"await the loss")
        deliver(node, b"hold the GIL")
        wait_for(lambda: capfd.readouterr().out)
    assert (node.outcomes(b"await the loss"), node.outcomes(b"hold the GIL")) == (["ACK"], ["RELEASE"])


@pytest.mark.skipif(sys.platform != "linux", reason="requires a signal at the parent's death")
def test_a_process_ends_with_a_killed_worker(node: FakeNode) -> None:
    node.enqueue(b"hold the GIL")
    program = f"""
import sys; sys.path.append({str(Path(__file__).parent)!r})
import flotilla_client as fc, handlers
fc._queue.dispatcher.PREFETCH_WAIT_MAX = 600
fc.connect().work("t", group="g", handler=handlers.act, processes=True)
"""
    with subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE) as worker:
        assert worker.stdout and worker.stdout.readline()
        worker.kill()
        assert worker.stdout.read() == b""


def test_a_missing_main_guard_is_explained_and_costs_no_attempt(node: FakeNode, tmp_path: Path) -> None:
    node.enqueue(b"a")
    (script := tmp_path / "main.py").write_text(
        "import flotilla_client as fc\nfc.connect().work('t', group='g', handler=print, processes=True)"
    )
    result = subprocess.run([sys.executable, script], capture_output=True, text=True)
    assert result.returncode == 1 and "if __name__" in result.stderr.splitlines()[-1]
    assert "RETRY" not in node.outcomes(b"a")


def test_a_process_needs_an_importable_handler(client: fc.Client) -> None:
    with pytest.raises(TypeError, match="top level of a module"):
        client.worker("t", group="g", handler=lambda _: None, processes=True)


def test_until_empty_waits_for_delayed_jobs_and_unavailable_partitions(node: FakeNode, client: fc.Client) -> None:
    node.script["Stats"] += [{"partitions": [one]} for one in ({"delayed": 1}, {"error": error("NOT_LEADER", "RETRY")})]
    client.work("t", group="g", handler=print, until_empty=True)
    assert len(node.requests["Stats"]) == 3


@pytest.mark.parametrize(
    ("results", "state"),
    [
        ([0, 0, 0], "closed"),
        ([0, 0, 1], "open"),
        ([None, None], "open"),
        ([0, "ok", 0, 1], "open"),
        ([0, 1, "probe", 0], "open"),
    ],
)
def test_the_breaker_counts_each_tenant_once(results: list[Any], state: str) -> None:
    breaker = Breaker({"breaker_failures": 2})
    for result in results:
        match result:
            case "ok":
                breaker.record_success()
            case "probe":
                breaker.advance(breaker.until)
            case tenant:
                breaker.record_failure(0, True, tenant)
    assert breaker.state == state


@each_api
@pytest.mark.usefixtures("each_node", "prefetching")
def test_the_leader_pauses_a_failing_tenant_instead_of_the_worker(node: FakeNode, api: Api) -> None:
    tenants = {b"a": 0, b"b": 0, b"c": 0, b"d": 1}
    node.jobs.append({"deliveries": [{"delivery_id": id, "tenant": tenant} for id, tenant in tenants.items()]})
    with working(api, lambda _: fc.Retry(), breaker_failures=2, breaker_pause=5):
        wait_for(lambda: node.outcomes(b"d"))
    assert [node.outcomes(id) for id in tenants] == [["RETRY"], ["RETRY"], ["UNPROCESSED"], ["RETRY"]]
    sent = node.requests["Open"][0].tenant_breaker
    assert (sent.failures, sent.pause.seconds, sent.pause_max.seconds) == (2, 5, 60)
