"""The scenario for job queues. It needs grpcio-tools and the dependencies of the Python package."""

import functools
import importlib
import logging
import random
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from itertools import chain, product
from pathlib import Path
from statistics import mean, median, quantiles
from typing import Any

from .backlog import PLAIN, Client, Group, load_grpc, start_clusters
from .cluster import Cluster
from .method import Figures, Options, alternate
from .processes import TIMEOUT_SECONDS, BenchmarkError, wait_until

# Per tenant.
JOBS_PER_SECOND = 100
NEIGHBOR_BACKLOG = 100
WORK_SECONDS = 0.001
# A job that has not arrived this long after its slice counts with its age.
DRAIN_SECONDS = 3
PULLERS = 4
LOOKUPS = 20
FIRST, SUCCEEDING, FAILING = b"first", b"succeeding", b"failing"

Handler = Callable[[bytes], None]


@functools.cache
def load_library() -> Any:
    sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "proto/clients/python/src"))
    logging.getLogger("flotilla_client").setLevel(logging.CRITICAL)
    try:
        return importlib.import_module("flotilla_client")
    except ImportError as error:
        raise BenchmarkError(
            f"this scenario needs a Python with the packages in tests/interop/requirements.txt: {error}"
        ) from error


@contextmanager
def _library_worker(client: Client, group: str, handle: Handler) -> Iterator[None]:
    with load_library().connect(client.cluster.addresses) as connection, ThreadPoolExecutor(1) as pool:
        worker = connection.worker(client.topic, group=group, handler=lambda job: handle(job.value))
        running = pool.submit(worker.run)
        try:
            yield
        finally:
            worker.stop()
            running.result()


@contextmanager
def _pullers(client: Client, group: str, handle: Handler) -> Iterator[None]:
    stopped = threading.Event()

    def pull(_: int) -> None:
        while not stopped.is_set():
            client.pull(group, handle)

    with ThreadPoolExecutor(PULLERS) as pool:
        running = pool.map(pull, range(PULLERS))
        try:
            yield
        finally:
            stopped.set()
            list(running)


@dataclass(frozen=True)
class Workload:
    title: str
    workers: Callable[[Client, str, Handler], AbstractContextManager[None]] = _library_worker
    flags: tuple[str, ...] = ("--fair-by", "key")
    # The key and the value of a second tenant's jobs.
    neighbor: bytes | None = None


ALONE = Workload("tenant alone")
BESIDE_SUCCEEDING = Workload("beside a succeeding tenant", neighbor=SUCCEEDING)
BESIDE_FAILING = Workload("beside a failing tenant", neighbor=FAILING)
WORKLOADS = (
    ALONE,
    BESIDE_SUCCEEDING,
    BESIDE_FAILING,
    Workload("plain, stream", flags=()),
    Workload("plain, Pull", _pullers, ()),
)


def jobs(options: Options) -> Figures:
    """a tenant's latency beside a failing one, the latency and rate of a plain group, and GetJob behind a backlog"""
    with options.run("disk") as run:
        clusters = start_clusters(run, options, [])
        yield from _latencies(options, clusters)
        yield from _rates(options, clusters)
        for cluster in clusters:
            yield from _lookups(options, cluster)


def _latencies(options: Options, clusters: Sequence[Cluster]) -> Figures:
    subjects = list(product(WORKLOADS, clusters))
    slices = alternate(subjects, options.size(3, quick=1), lambda subject: _time_deliveries(options, *subject))
    p99s = {subject: median(quantiles(each, n=100, method="inclusive")[-1] for each in slices[subject]) for subject in subjects}
    for (workload, cluster), p99 in p99s.items():
        yield f"{workload.title}: p50 in ms", cluster.build.name, median(chain(*slices[workload, cluster]))
        yield f"{workload.title}: p99 in ms", cluster.build.name, p99
        if workload is BESIDE_FAILING:
            for title, reference in (("alone", ALONE), ("a succeeding one", BESIDE_SUCCEEDING)):
                yield f"{workload.title}: p99 relative to {title}", cluster.build.name, p99 / p99s[reference, cluster]


def _time_deliveries(options: Options, workload: Workload, cluster: Cluster) -> list[float]:
    """Returns the milliseconds from the send of each job to the start of its handler, in a new group."""
    client, count = Client(cluster, options.partitions or 1), options.size(4, quick=1) * JOBS_PER_SECOND
    group = f"workers-of-{client.topic}"
    cluster.flotilla("queue", "create", client.topic, "-g", group, *workload.flags)
    sent: dict[bytes, float] = {}
    started: dict[bytes, float] = {}

    def handle(value: bytes) -> None:
        started.setdefault(value, time.monotonic())
        time.sleep(WORK_SECONDS)
        if value == FAILING:
            raise ConnectionError("the tenant's endpoint is down")

    with workload.workers(client, group, handle), load_library().connect(cluster.addresses) as connection:
        producer = connection.producer()
        send = functools.partial(producer.send, client.topic)
        send(FIRST, key="measured")
        wait_until(lambda: FIRST in started, "the first job")
        for _ in range(NEIGHBOR_BACKLOG if workload.neighbor else 0):
            send(workload.neighbor, key=workload.neighbor)
        producer.flush()
        start = time.monotonic()
        for number in range(count):
            time.sleep(max(0, start + number / JOBS_PER_SECOND - time.monotonic()))
            if workload.neighbor:
                send(workload.neighbor, key=workload.neighbor)
            sent[b"%d" % number] = time.monotonic()
            send(b"%d" % number, key="measured")
        end = time.monotonic() + DRAIN_SECONDS
        wait_until(lambda: sent.keys() <= started.keys() or time.monotonic() > end, "the jobs")
    return [(started.get(value, end) - at) * 1000 for value, at in sent.items()]


def _rates(options: Options, clusters: Sequence[Cluster]) -> Figures:
    partitions, slices = options.partitions or 1, options.size(6, quick=1)

    def stream(cluster: Cluster) -> float:
        load = ["--workers", 50, "--concurrency", 40, "--window", 4000, "--warm-up", "500ms"]
        with cluster.temporary_topic(partitions) as topic:
            return float(cluster.bench("queue", topic, *load, "--duration", f"{options.size(2, quick=1)}s")["reached_rate"])

    for cluster, rates in alternate(clusters, slices, stream).items():
        yield "plain, stream: records/s", cluster.build.name, mean(rates)
    groups = [Group(Client(cluster, partitions).fill(range(7 * slices)), PLAIN) for cluster in clusters]
    alternate(groups, slices, lambda group: group.work(options.size(3000, quick=500)))
    for group in groups:
        yield "plain, Pull: records/s", group.client.cluster.build.name, group.rate
        yield "plain, Pull: µs per record", group.client.cluster.build.name, group.cpu_seconds / group.records * 1e6


def _lookups(options: Options, cluster: Cluster) -> Figures:
    """Includes the first call after the backlog is written. A build without GetJob has no figures."""
    client, backlog = Client(cluster, 1), options.size(1_000_000, quick=10_000)
    cluster.flotilla("queue", "create", client.topic, "-g", "lookups")

    def time_lookup(offset: int, expected: int) -> float:
        request = client.queue_types.GetJobRequest(group_id="lookups", topic=client.topic, offset=offset)
        start = time.monotonic()
        job = client.queue.GetJob(request, timeout=TIMEOUT_SECONDS)
        if job.state != expected:
            raise BenchmarkError(f"job {offset} has an unexpected state: {job}")
        return (time.monotonic() - start) * 1000

    try:
        time_lookup(0, client.queue_types.Job.STATE_UNKNOWN)
    except load_grpc().RpcError as error:
        if error.code() == load_grpc().StatusCode.UNIMPLEMENTED:
            return
        raise
    end = backlog + backlog // 10
    cluster.bench("produce", client.topic, "--records", end, "--size", 100, "--duration", "4m")
    times = [
        time_lookup(offset, client.queue_types.Job.STATE_WAITING) for offset in random.sample(range(backlog, end), LOOKUPS)
    ]
    yield f"GetJob behind {backlog:,} jobs: p50 in ms", cluster.build.name, median(times)
    yield f"GetJob behind {backlog:,} jobs: maximum in ms", cluster.build.name, max(times)


def urgent(options: Options) -> Figures:
    """the time until a worker has an urgent job or one of a new tenant, behind 1,000,000 others"""
    for build in options.builds:
        with options.run("disk") as run:
            yield from _overtaking(options, Cluster(run, build, options.conditions, "anywhere"))


def _overtaking(options: Options, cluster: Cluster) -> Figures:
    topic, name, samples = cluster.create_topic(1), cluster.build.name, range(options.size(100, quick=5))
    cluster.flotilla(
        "queue", "create", topic, "-g", "workers", "--priority-by", "header:priority", "--fair-by", "header:tenant"
    )
    cluster.bench("produce", topic, "--records", options.size(1_000_000, quick=10_000), "--size", 100, "--duration", "4m")
    with load_library().connect(cluster.addresses) as connection:
        producer, receiver = connection.producer(), connection.receiver(topic, group="workers")

        def overtake(**headers: str) -> float:
            """The worker takes one job at a time."""
            start = time.monotonic()
            offset = producer.send(topic, "x", headers=headers).result().offset
            while time.monotonic() < start + TIMEOUT_SECONDS:
                received = receiver.receive(max_jobs=1)
                elapsed = time.monotonic() - start
                receiver.ack(received)
                if any(job.offset == offset for job in received):
                    return elapsed * 1000
            raise BenchmarkError(f"job {offset} did not overtake the backlog")

        yield "urgent, while the leader first reads the backlog: ms", name, overtake(priority="9")
        yield "urgent: p50 in ms", name, median(overtake(priority="9") for _ in samples)
        yield "new tenant: p50 in ms", name, median(overtake(tenant=str(number)) for number in samples)
        cluster.kill(cluster.leader_ids(topic)[0] - 1)
        yield "urgent, after the leader is killed: ms", name, overtake(priority="9")
