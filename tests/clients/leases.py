"""Leases survive a graceful rolling restart under load. Each API has a group that orders the same topic by key.

A job's value is its number within its key. The first job of each key in HELD runs until all nodes have restarted.
The lease outlasts the test, so a job that is leased without reaching a worker blocks its key, and the test fails.
"""

import json
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from threading import Event, Lock

import flotilla_client
import pytest
from flotilla_client import FlotillaError, Job

from faults import NODES, stop_node
from nodes import Nodes
from pullers import GrpcPuller, HttpPuller, Pulled, Puller

TOPIC = "jobs"
GROUPS = ("pull", "http", "library")
WORKERS = 2
HELD = [f"held-{number}" for number in range(30)]
BUSY = [f"busy-{number}" for number in range(30)]
SEND_INTERVAL_SECONDS = 0.01
PROGRESS_SECONDS = 120


class Run(ExitStack):
    def __init__(self, nodes: Nodes) -> None:
        super().__init__()
        self.nodes = nodes
        self.restarted, self.stopped = Event(), Event()
        self.sent: Counter[str] = Counter()
        self._received: dict[str, Counter[str]] = {group: Counter() for group in GROUPS}
        self._violations: list[str] = []
        self._lock = Lock()
        self._tasks: list[Future[None]] = []
        self._pool = self.enter_context(ThreadPoolExecutor(len(GROUPS) * WORKERS + 1))
        self.callback(self.stopped.set)
        self.callback(self.restarted.set)

    def start(self, task: Callable[[], None]) -> Future[None]:
        self._tasks.append(self._pool.submit(task))
        return self._tasks[-1]

    def produce(self) -> None:
        with self._connect() as client:
            producer = client.producer()
            for key in self._keys():
                producer.send(TOPIC, str(self.sent[key]), key=key)
                self.sent[key] += 1
            producer.flush()

    def pull(self, puller: Puller) -> None:
        held: list[Pulled] = []
        while not self.stopped.is_set():
            jobs = puller.pull()
            held += [job for job in jobs if self._receive(puller.group, job.key, job.number)]
            puller.acknowledge([job for job in jobs if job not in held])
            if self.restarted.is_set():
                puller.acknowledge(held)
                held.clear()
        print(f"{puller.group}: failed pulls: {Counter(puller.failures)}")

    def work(self) -> None:
        def handle(job: Job) -> None:
            if self._receive("library", (job.key or b"").decode(), int(job.value or b"")):
                self.restarted.wait()
            if job.lease_lost:
                self._violations.append(f"library: lost the lease of {job.key!r}")

        def on_settled(job: Job, error: FlotillaError | None) -> None:
            if error and (not error.outcome_unknown or (job.key or b"").decode() in HELD):
                self._violations.append(f"library: the acknowledgement of {job.key!r} failed: {error}")

        with self._connect() as client:
            worker = client.worker(TOPIC, group="library", handler=handle, concurrency=len(HELD) + 10, on_settled=on_settled)
            self.callback(worker.stop)
            worker.run()

    def await_deliveries(self, counts: Mapping[str, int]) -> None:
        def missing() -> object:
            with self._lock:
                return {group: dict(keys) for group in GROUPS if (keys := Counter(counts) - self._received[group])}

        self.await_none("undelivered jobs", missing)

    def await_progress(self) -> None:
        """Waits until each group has received a later job of every busy key."""
        self.await_deliveries({key: self.sent[key] + 1 for key in BUSY})

    def await_none(self, what: str, find: Callable[[], object]) -> None:
        deadline = time.monotonic() + PROGRESS_SECONDS
        while True:
            found = find()
            for task in filter(Future.done, self._tasks):
                task.result()
            assert self._violations == []
            if not found:
                return
            assert time.monotonic() < deadline, f"{what}: {found}"
            time.sleep(0.2)

    def unsettled(self, group: str) -> int:
        return sum(row["total"] for row in json.loads(self.nodes.cli(f"queue stats -g {group} -o json")))

    def _receive(self, group: str, key: str, number: int) -> bool:
        """Checks a delivery. Returns whether the worker must hold the job."""
        with self._lock:
            expected = self._received[group][key]
            self._received[group][key] = number + 1
        if number != expected:
            self._violations.append(f"{group}: received job {number} of {key}, expected job {expected}")
        elif key in HELD and number > 0 and not self.restarted.is_set():
            self._violations.append(f"{group}: received job {number} of {key} while job 0 is running")
        return key in HELD and number == 0

    def _keys(self) -> Iterator[str]:
        yield from HELD * 2
        while not self.restarted.is_set():
            for key in BUSY:
                yield key
                time.sleep(SEND_INTERVAL_SECONDS)

    def _connect(self) -> flotilla_client.Client:
        return flotilla_client.connect(self.nodes.variables["FLOTILLA_ENDPOINTS"])


@pytest.mark.timeout(900)
def test_a_rolling_restart_delivers_each_job_once_and_in_order(nodes: Nodes) -> None:
    nodes.cli(f"topic create {TOPIC} --partitions 6")
    for group in GROUPS:
        nodes.cli(f"queue create {TOPIC} -g {group} --order key --lease-duration 1h")
    with Run(nodes) as run:
        producing = run.start(run.produce)
        for _ in range(WORKERS):
            run.start(partial(run.pull, GrpcPuller(nodes, TOPIC, "pull")))
            run.start(partial(run.pull, HttpPuller(nodes, TOPIC, "http")))
            run.start(run.work)
        run.await_deliveries(dict.fromkeys(HELD + BUSY, 1))
        for node in NODES:
            stop_node(nodes, node)
            run.await_progress()
            nodes.start()
            run.await_progress()
        run.restarted.set()
        producing.result()
        run.await_deliveries(run.sent)
        run.await_none("groups with unsettled jobs", lambda: list(filter(run.unsettled, GROUPS)))
        print(f"each group has received {run.sent.total()} jobs")
