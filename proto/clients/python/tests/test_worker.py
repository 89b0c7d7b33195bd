"""Handlers in threads and tasks: outcomes, concurrency, timeouts and shutdown."""

import asyncio
import threading
from typing import Any

import pytest
from apis import Api, done, each_api
from programs import wait_for
from proxy import Proxy
from scratch import Scratch
from workers import settled, working

import flotilla_client as fc

# How the handler ends, with what, and the job's state and last error.
OUTCOMES: list[tuple[str, Any, str, str | None]] = [
    ("return", None, "finished", None),
    ("return", False, "finished", None),
    ("return", fc.Retry("returned"), "retrying", "returned"),
    ("return", fc.Reject("returned"), "dead", "returned"),
    ("raise", ValueError("bad \udc80"), "retrying", "ValueError: bad ?"),
    ("raise", fc.Retry("later", delay=7200), "retrying", "later"),
    ("raise", fc.Reject("€" * 1000), "dead", "€" * 85),
    ("raise", fc.Release("busy", delay=7200), "delayed", None),
    ("return", fc.Release, "waiting", None),
]


@each_api
def test_the_handler_selects_the_outcome(queue: Scratch, api: Api, caplog: pytest.LogCaptureFixture) -> None:
    results: dict[int, object] = {}

    async def body(client: Any) -> None:
        async def handler(job: fc.Job) -> object:
            ending, outcome, _, _ = OUTCOMES[job.offset]
            if outcome is fc.Release:
                worker.stop()
            if ending == "raise":
                raise outcome
            return outcome

        async def on_settled(job: fc.Job, error: object) -> None:
            results[job.offset] = error

        worker = client.worker(queue.name, handler=api.callback(handler), on_settled=api.callback(on_settled))
        await done(worker.run())

    queue.client.configure_queue_group(queue.name, max_in_flight=1)  # The last job must start last.
    queue.send(*"v" * len(OUTCOMES))
    api.run(body)
    jobs = map(queue.job, range(len(OUTCOMES)))
    assert [(job.state, job.last_error) for job in jobs] == [outcome[2:] for outcome in OUTCOMES]
    assert results == dict.fromkeys(range(len(OUTCOMES)))
    [logged] = [record for record in caplog.records if record.levelname == "ERROR"]
    assert logged.name == "flotilla_client" and f"{queue.name}/0@4" in logged.message
    assert logged.exc_info and logged.exc_info[0] is ValueError


@each_api
def test_handlers_run_concurrently_up_to_the_limit(queue: Scratch, api: Api) -> None:
    running: set[int] = set()
    counts: list[int] = []

    async def body(client: Any) -> None:
        barrier: Any = (asyncio.Barrier if api.is_async else threading.Barrier)(3)

        async def handler(job: fc.Job) -> None:
            running.add(job.offset)
            counts.append(len(running))
            await done(barrier.wait())
            running.remove(job.offset)

        await done(client.work(queue.name, handler=api.callback(handler), concurrency=3, until_empty=True))

    queue.send(*"v" * 9)
    api.run(body)
    assert (len(counts), max(counts), queue.states()) == (9, 3, ["finished"] * 9)


@each_api
def test_a_job_that_times_out_fails_and_the_next_one_runs(queue: Scratch, api: Api) -> None:
    hanging, ended = [], threading.Event()

    async def handler(job: fc.Job) -> None:
        if job.value == b"hangs":
            hanging.append(job)
            try:
                await done(asyncio.Event().wait() if api.is_async else ended.wait())
            finally:
                ended.set()

    queue.send("hangs", "next")
    with working(api, queue, api.callback(handler), handler_timeout=0.3, shutdown_timeout=3600):
        assert "timed out" in str(settled(queue, 0).last_error)
        assert (settled(queue, 1).state, hanging[0].lease_lost) == ("finished", True)
        assert ended.is_set() is api.is_async  # A task is cancelled, but a thread continues.
    ended.set()
    assert queue.states() == ["retrying", "finished"]


def test_abandoned_threads_are_limited(client: fc.Client, queue: Scratch) -> None:
    ended = threading.Event()
    queue.send(*"v" * 300)
    with pytest.raises(fc.FlotillaError, match="processes=True"):
        client.work(queue.name, handler=lambda _: ended.wait(), handler_timeout=0.01, concurrency=40, breaker_failures=0)
    ended.set()


def test_a_handler_that_cannot_complete_stops_the_worker(client: fc.Client, queue: Scratch) -> None:
    queue.send("a")
    with pytest.raises(TypeError):
        client.work(queue.name, handler=lambda _: asyncio.sleep(0))
    assert queue.states() == ["waiting"]


@each_api
def test_on_settled_receives_a_refused_outcome_and_its_exception_ends_the_worker(queue: Scratch, api: Api) -> None:
    def handler(job: fc.Job) -> None:
        assert not job.lease_lost
        queue.revoke()
        wait_for(lambda: job.lease_lost)
        raise fc.Reject

    def on_settled(job: fc.Job, error: object) -> None:
        raise KeyError(type(error))

    queue.send("a")
    with pytest.raises(KeyError, match="FencedError"):
        api.run(lambda client: done(client.work(queue.name, handler=handler, on_settled=on_settled)))
    assert queue.states() == ["delayed"]


def test_a_late_acknowledgement_succeeds(proxy: Proxy, client: fc.Client, queue: Scratch) -> None:
    def handler(job: fc.Job) -> None:
        with proxy.paused():
            wait_for(lambda: job.lease_lost and queue.job().state == "retrying")
        client.list_offsets(queue.name)  # The node first refuses the delayed extension.

    def on_settled(job: fc.Job, error: fc.FlotillaError | None) -> None:
        results.append(error)
        worker.stop()

    results: list[fc.FlotillaError | None] = []
    queue.client.configure_queue_group(queue.name, lease=1)
    queue.send("a")
    worker = client.worker(queue.name, handler=handler, on_settled=on_settled)
    worker.run()
    assert (results, queue.states()) == ([None], ["finished"])


def test_the_shutdown_timeout_releases_running_jobs(client: fc.Client, queue: Scratch) -> None:
    def handler(job: fc.Job) -> None:
        jobs.append(job)
        worker.stop()
        ended.wait()

    jobs: list[fc.Job] = []
    ended = threading.Event()
    queue.send("a")
    worker = client.worker(queue.name, handler=handler, shutdown_timeout=0)
    worker.run()
    ended.set()
    assert (queue.states(), jobs[0].lease_lost) == (["waiting"], True)


@each_api
def test_consecutive_failures_pause_the_worker(queue: Scratch, api: Api, caplog: pytest.LogCaptureFixture) -> None:
    queue.send(*"vvv")
    with working(api, queue, lambda _: fc.Retry(), breaker_failures=2, breaker_pause=3600, breaker_pause_max=3600):
        wait_for(lambda: caplog.messages and sorted(queue.states()) == ["retrying", "retrying", "waiting"])
    assert sorted(queue.states()) == ["retrying", "retrying", "waiting"]


@each_api
def test_until_empty_waits_for_delayed_jobs(queue: Scratch, api: Api) -> None:
    queue.send(fc.NewRecord("delayed", delay=0.3))
    api.run(lambda client: done(client.work(queue.name, handler=lambda _: None, until_empty=True)))
    assert queue.states() == ["finished"]
