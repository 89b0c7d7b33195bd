"""The scenario for the memory of many fair partitions. It fails if a node exceeds its budget, or a job is repeated or missing."""

import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from threading import Event, Lock

from .backlog import start_clusters
from .cluster import NODES, Cluster
from .method import Figures, Options
from .processes import TIMEOUT_SECONDS, BenchmarkError, proc_field, say
from .queue_client import Queue

MIB = 1 << 20
SETTINGS = ["limits.memory_bytes=2GiB"]
GAUGE = "flotilla_queue_memory_bytes"
FIELDS = {"resident memory": "VmRSS", "heap": "RssAnon"}
SAMPLE_SECONDS, SCRAPE_SECONDS = 0.02, 2
PRODUCERS, WORKERS = 4, 4
# The workers together take at least one in this many jobs.
TAKEN_ONE_IN = 10
# The exit code of the CLI after a signal.
INTERRUPTED = 130

# The highest MiB, by kind of memory and node.
Peaks = dict[tuple[str, int], float]


def fair_memory(options: Options) -> Figures:
    """the peak memory of nodes with 2 GiB, and 2,500 fair partitions of 8,000 jobs each, without and with workers"""
    partitions, jobs = options.partitions or options.size(2500, quick=20), options.jobs or options.size(8000, quick=1000)
    exceeded = []
    for build in options.builds:
        with options.run("disk") as run:
            (cluster,) = start_clusters(run, replace(options, builds=[build]), SETTINGS)
            budget = cluster.metric("flotilla_server_memory_limit_bytes", nodes=[0]) / MIB
            queue = Queue(cluster, ("--fair-by", "key"), partitions)
            for title, phase in (("without workers", _fill), ("with workers", _work)):
                say(f"{partitions:,} partitions of {jobs:,} jobs, {title}")
                start = time.monotonic()
                for (kind, node), peak in sorted(_peaks(cluster, partial(phase, queue, jobs)).items()):
                    target = f" (target: {budget:,.0f})" if kind in FIELDS else ""
                    yield f"{title}: peak {kind} of node {node + 1} in MiB{target}", build.name, peak
                    if peak > budget:
                        exceeded.append(f"{build.name}, {title}, {kind} of node {node + 1}: {peak:,.0f} of {budget:,.0f} MiB")
                yield f"{title}: duration in s", build.name, time.monotonic() - start
    if exceeded:
        raise BenchmarkError("\n".join(["memory above the budget:", *exceeded]))


def _fill(queue: Queue, jobs: int) -> None:
    with ThreadPoolExecutor(PRODUCERS) as pool:
        list(pool.map(lambda partition: queue.produce(jobs, partition=partition), range(queue.client.partitions)))
    queue.await_only("available", queue.client.partitions * jobs)


def _work(queue: Queue, jobs: int) -> None:
    """Each worker has streams for all partitions. They stop once every partition has delivered, and enough jobs are done."""
    total = queue.client.partitions * jobs
    taken: set[int] = set()
    served: set[int] = set()
    lock = Lock()

    def read_keys(worker: subprocess.Popen[str]) -> None:
        for key in map(int, worker.stdout or ()):
            with lock:
                if key in taken:
                    raise BenchmarkError(f"the job {key} was delivered twice")
                taken.add(key)
                served.add(key // jobs)

    def is_enough() -> bool:
        return len(served) == queue.client.partitions and len(taken) >= total // TAKEN_ONE_IN

    flags = ("--ack", "--format", r"%k\n", "--idle-timeout", f"{TIMEOUT_SECONDS}s")
    command = queue.cluster.command("queue", "receive", queue.topic, "-g", queue.group, *flags)
    workers = [queue.cluster.run.start(command, "anywhere", {}) for _ in range(WORKERS)]
    with ThreadPoolExecutor(WORKERS) as pool:
        readers = [pool.submit(read_keys, worker) for worker in workers]
        try:
            while not is_enough() and not any(reader.done() for reader in readers):
                time.sleep(0.1)
        finally:
            for worker in workers:
                worker.terminate()
        for reader in readers:
            reader.result()
    codes = {worker.wait(TIMEOUT_SECONDS) for worker in workers}
    if codes != {INTERRUPTED} or not is_enough():
        raise BenchmarkError(f"the workers exited with the codes {codes}, after {len(taken)} jobs of {len(served)} partitions")
    say(f"the workers took {len(taken):,} jobs")
    queue.await_only("available", total - len(taken))


def _peaks(cluster: Cluster, phase: Callable[[], None]) -> Peaks:
    """Runs the phase, and samples the nodes meanwhile. A slow scrape does not delay the samples of /proc."""
    peaks: Peaks = {}
    has_gauge = GAUGE in cluster.get(0, "/metrics")[1]

    def process(node: int) -> Iterator[tuple[str, float]]:
        return ((kind, proc_field([cluster.pids[node]], "status", field) / 1024) for kind, field in FIELDS.items())

    def gauge(node: int) -> Iterator[tuple[str, float]]:
        if has_gauge:
            yield GAUGE, cluster.metric(GAUGE, nodes=[node]) / MIB

    def run_sampler(sample: Callable[[int], Iterator[tuple[str, float]]], interval: float) -> None:
        is_last = False
        while not is_last:
            is_last = ended.wait(interval)
            for node in NODES:
                for kind, mib in sample(node):
                    peaks[kind, node] = max(peaks.get((kind, node), 0), mib)

    ended = Event()
    with ThreadPoolExecutor(2) as pool:
        samplers = [pool.submit(run_sampler, process, SAMPLE_SECONDS), pool.submit(run_sampler, gauge, SCRAPE_SECONDS)]
        try:
            phase()
        finally:
            ended.set()
        for sampler in samplers:
            sampler.result()
    if exited := [node + 1 for node in NODES if cluster.processes[node].poll() is not None]:
        raise BenchmarkError(f"the nodes {exited} exited")
    return peaks
