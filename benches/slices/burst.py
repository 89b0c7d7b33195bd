"""The scenario for one job directly after a burst of others. It fails if a job is early, repeated or missing."""

import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from itertools import product
from threading import Event

from .backlog import start_clusters
from .method import Figures, Options
from .processes import BenchmarkError, wait_until
from .queue_client import RANKED, SETTINGS, Queue, job

TARGET_MS = 1000


@dataclass(frozen=True)
class Case:
    title: str
    flags: tuple[str, ...]
    is_delayed: bool


CASES = (
    Case("due job, plain", (), is_delayed=True),
    Case("due job, key order", ("--order", "key"), is_delayed=True),
    Case("urgent job, priorities", ("--priority-by", "header:priority"), is_delayed=False),
    Case("urgent job, priorities and tenants", RANKED, is_delayed=False),
)
WORKERS = {"waiting worker": True, "new worker": False}


def burst(options: Options) -> Figures:
    """the time until a worker has a due job directly after 1,000,000 delayed ones, or an urgent one after ordinary ones"""
    jobs = options.jobs or options.size(1_000_000, quick=10_000)
    cases = {f"{case.title}, {worker}": (case, is_waiting) for case, (worker, is_waiting) in product(CASES, WORKERS.items())}
    for title, build in product(options.select(cases), options.builds):
        case, is_waiting = cases[title]
        with options.run("disk") as run:
            (cluster,) = start_clusters(run, replace(options, builds=[build]), SETTINGS)
            rate, seconds = _measure(Queue(cluster, case.flags), jobs, case.is_delayed, is_waiting)
        yield f"{title}: burst of {jobs:,} in jobs/s", build.name, rate
        yield f"{title}: wait in ms (target: {TARGET_MS:,})", build.name, seconds * 1000


def _measure(queue: Queue, jobs: int, is_delayed: bool, is_waiting: bool) -> tuple[float, float]:
    """Returns the rate of the burst, and the seconds from the start of the next send until the worker has that job."""
    arrivals: dict[bytes, float] = {}
    stopped, request = Event(), queue.request([job(b"next", 9, key=b"next")])
    awaited = request.records[0].value

    def handle(value: bytes) -> None:
        if value in arrivals:
            raise BenchmarkError(f"the job {value!r} was delivered twice")
        if is_delayed and value != awaited:
            raise BenchmarkError(f"the job {value!r} was delivered early")
        arrivals[value] = time.monotonic()

    def run_worker() -> None:
        while not stopped.is_set():
            queue.client.pull(queue.group, handle)

    with ThreadPoolExecutor(1) as pool:
        try:
            if is_waiting:
                worker = pool.submit(run_worker)
                wait_until(lambda: worker.done() or queue.cluster.metric("flotilla_queue_waiting") > 0, "a waiting worker")
            rate = queue.produce(jobs, *(("--deliver-after", "30d") if is_delayed else ("--header", "priority=5")))
            sent = time.monotonic()
            queue.send(request)
            if not is_waiting:
                worker = pool.submit(run_worker)
            wait_until(lambda: worker.done() or awaited in arrivals, "the job after the burst")
            # The worker continues, so that it gets any job that the rest of the scan releases early.
            queue.await_scan()
        finally:
            stopped.set()
        worker.result()
    left = jobs + 1 - len(arrivals)
    queue.await_only("delayed" if is_delayed else "available", left)
    return rate, arrivals[awaited] - sent
