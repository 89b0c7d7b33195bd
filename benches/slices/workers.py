"""The scenario for the capacity of workers. It runs each library's conformance driver, and the CLI for Rust."""

import fcntl
import json
import queue
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import product
from pathlib import Path
from statistics import mean, median, quantiles
from subprocess import Popen
from typing import NamedTuple

from .backlog import start_clusters
from .cluster import Cluster
from .jobs import load_library
from .method import Figures, Options, alternate
from .processes import TIMEOUT_SECONDS, BenchmarkError, Run

LIBRARIES = ("Rust", "Python", "TypeScript")
PARTITIONS = 12
LONG_SECONDS = 3600
# A series of latencies ends once they add up to this.
SLOW_SECONDS = 15
RATE = 10
# The drivers fail the multiples of a number, so every job has this one.
VALUE = f"{1:016x}"


class Pool(NamedTuple):
    """The workers of one library in a new topic, and the times at which their handlers have started."""

    run: Run
    cluster: Cluster
    library: str
    topic: str
    send: Callable[[range], None]
    starts: queue.SimpleQueue[float]

    def add(self, seconds: float, concurrency: int = 1) -> None:
        # A build's directory may have the source tree of its libraries.
        root = self.cluster.build.directory / "source"
        root = root if root.exists() else Path(__file__).resolve().parents[2]
        task = {"role": "worker", "endpoints": self.cluster.addresses, "topic": self.topic, "group": self.topic}
        work = {"concurrency": concurrency, "lease_ms": 30_000, "work_ms": round(seconds * 1000), "fail_every": 2}
        handler = "echo invoke" + (f"; exec sleep {seconds}" if seconds else "")
        command: list[object] = {
            "Rust": self.cluster.command("queue", "receive", self.topic, "-g", self.topic, "--exec", handler),
            "Python": [sys.executable, root / "tests/interop/driver.py", json.dumps(task | work)],
            "TypeScript": ["node", root / "proto/clients/typescript/dist/tests/driver.js", json.dumps(task | work)],
        }[self.library]
        process = self.run.start(command, "anywhere", {"PYTHONPATH": str(root / "proto/clients/python/src")})
        threading.Thread(target=self._read, args=(process,), daemon=True).start()

    def _read(self, process: Popen[str]) -> None:
        assert process.stdout
        try:
            # Node.js fails a write to a full pipe.
            fcntl.fcntl(process.stdout, fcntl.F_SETPIPE_SZ, 1 << 20)
            for line in process.stdout:
                if "invoke" in line:
                    self.starts.put(time.monotonic())
        except ValueError:
            return  # The run has closed the pipe.

    def next_start(self) -> float:
        try:
            return self.starts.get(timeout=TIMEOUT_SECONDS)
        except queue.Empty:
            raise BenchmarkError(f"no {self.library} worker of {self.cluster.build.name} has started a job") from None


@contextmanager
def _pool(cluster: Cluster, library: str, partitions: int, *flags: str) -> Iterator[Pool]:
    with cluster.temporary_topic(partitions) as topic, load_library().connect(cluster.addresses) as client, Run("disk") as run:
        cluster.flotilla("queue", "create", topic, "-g", topic, *flags)
        producer = client.producer()

        def send(numbers: range) -> None:
            for number in numbers:
                producer.send(topic, VALUE, partition=number % partitions)
            producer.flush()

        yield Pool(run, cluster, library, topic, send, queue.SimpleQueue())


def workers(options: Options) -> Figures:
    """each library's latency beside 20 busy workers, its share of a rate limit, and its rate with empty handlers"""
    with options.run("disk") as run:
        clusters = start_clusters(run, options, [])
        for library, cluster in product(LIBRARIES, clusters):
            name, p99s = cluster.build.name, []
            for partitions in (1, PARTITIONS):
                times = _latencies(options, cluster, library, partitions)
                p99s.append(quantiles(times, n=100, method="inclusive")[-1])
                yield f"{library}, beside busy workers, {partitions} partitions: p50 in ms", name, median(times)
                yield f"{library}, beside busy workers, {partitions} partitions: p99 in ms", name, p99s[-1]
            yield f"{library}, beside busy workers: p99 relative to one partition", name, p99s[1] / p99s[0]
            yield f"{library}, {RATE}/s: share of the rate limit", name, _limited_rate(options, cluster, library) / RATE
        for library, partitions in product(LIBRARIES, (1, PARTITIONS)):
            subjects = [(cluster, library, partitions) for cluster in clusters]
            slices = alternate(subjects, options.size(3, quick=1), lambda subject: _rate(options, *subject))
            for (cluster, *_), rates in slices.items():
                yield f"{library}, empty handlers, {partitions} partitions: jobs/s", cluster.build.name, mean(rates)


def _latencies(options: Options, cluster: Cluster, library: str, partitions: int) -> list[float]:
    """The milliseconds from the send of a job to its start at the only idle worker."""
    with _pool(cluster, library, partitions) as pool:
        busy = options.size(20, quick=2)
        for _ in range(busy):
            pool.add(LONG_SECONDS)
        pool.send(range(busy))
        for _ in range(busy):
            pool.next_start()
        pool.add(0)
        times: list[float] = []
        for number in range(-partitions, options.size(500, quick=20)):
            sent = time.monotonic()
            pool.send(range(number, number + 1))
            elapsed = pool.next_start() - sent
            if number >= 0:
                times.append(elapsed * 1000)
            if len(times) > 1 and sum(times) > SLOW_SECONDS * 1000:
                break
            time.sleep(0.005)
        return times


def _limited_rate(options: Options, cluster: Cluster, library: str) -> float:
    """The workers have a fifth more slots than the limit needs."""
    with _pool(cluster, library, PARTITIONS, "--max-rate", f"{RATE}/s") as pool:
        for _ in range(RATE * 6 // 5):
            pool.add(1)
        warm_up, count = 4 * RATE, options.size(15, quick=2) * RATE
        pool.send(range(2 * (warm_up + count)))
        starts = [pool.next_start() for _ in range(warm_up + count + 1)]
        return count / (starts[-1] - starts[warm_up])


def _rate(options: Options, cluster: Cluster, library: str, partitions: int) -> float:
    if library == "Rust":
        load = ["--workers", 4, "--concurrency", 40, "--window", 4000, "--warm-up", "500ms"]
        with cluster.temporary_topic(partitions) as topic:
            return float(cluster.bench("queue", topic, *load, "--duration", f"{options.size(2, quick=1)}s")["reached_rate"])
    with _pool(cluster, library, partitions) as pool:
        count = options.size(30_000, quick=2000)
        pool.send(range(count))
        pool.add(0, concurrency=1 if library == "Python" else 100)
        starts = [pool.next_start() for _ in range(count)]
        return (count - count // 10) / (starts[-1] - starts[count // 10])
