"""The scenario for the overhead of single jobs. It needs grpcio and grpcio-tools."""

import json
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from queue import SimpleQueue
from threading import Event

from .backlog import Client, start_clusters
from .cluster import NODES, Cluster
from .consumers import NONE, consuming
from .method import Figures, Options, alternate
from .processes import TIMEOUT_SECONDS, BenchmarkError, cpu_seconds, wait_until
from .web import Request, connect
from .workloads import Subject

PARTITIONS, WAITING_PULLS, IDLE_WORKERS = 12, 48, 12
SYNC_MS = 40
FORWARDED = "flotilla_forwarded_total"


def singles(options: Options) -> Figures:
    """forwarded requests of pulls, HTTP reads beside 1,500 schemas, idle workers, and a job's rounds with slow syncs"""
    with options.run("memory") as run:
        for cluster in start_clusters(run, options, ["broker.balance_moves=0"]):
            for measure in (_backlog, _waiting, _schemas, _idle):
                yield from ((title, cluster.build.name, value) for title, value in measure(options, cluster))
    slow = replace(options, conditions=replace(options.conditions, fsync_delay_ms=SYNC_MS))
    with slow.run("memory") as run:
        for cluster in start_clusters(run, slow, []):
            subject = Subject(cluster.build.name, cluster, "flotilla", cluster.addresses, slow)
            ratio = _latency(subject, workers=4, until="delivery") / _latency(subject)
            yield f"job latency relative to produce latency, {SYNC_MS} ms per sync", cluster.build.name, ratio


def _send(request: Request, topic: str, partitions: Sequence[int]) -> None:
    request(f"/v1/topics/{topic}/records", records=[{"value": "job", "partition": each % PARTITIONS} for each in partitions])


def _run_job(request: Request, topic: str) -> bool:
    jobs = request(f"/v1/queues/{topic}/pull", topic=topic, limit=1, wait="20s")["deliveries"]
    acks = [{"delivery_id": job["delivery_id"], "outcome": "ack"} for job in jobs]
    if acks and request(f"/v1/queues/{topic}/settle", settlements=acks)["failed"]:
        raise BenchmarkError("an acknowledgement failed")
    return bool(jobs)


def _backlog(options: Options, cluster: Cluster) -> Iterator[tuple[str, float]]:
    jobs = options.size(600, quick=60)
    with cluster.temporary_topic(PARTITIONS) as topic, connect(cluster, 0) as request:
        cluster.flotilla("queue", "create", topic, "-g", topic)
        _send(request, topic, range(5 * jobs))
        before = cluster.metric(FORWARDED)
        done = sum(_run_job(request, topic) for _ in range(jobs))
        yield "forwarded requests per pull and settlement of a backlog", (cluster.metric(FORWARDED) - before) / done


def _waiting(options: Options, cluster: Cluster) -> Iterator[tuple[str, float]]:
    jobs, stopped = options.size(200, quick=20), Event()
    finished: SimpleQueue[None] = SimpleQueue()

    def work(number: int) -> None:
        with connect(cluster, number % len(NODES)) as request:
            while not stopped.is_set():
                if _run_job(request, topic):
                    finished.put(None)

    with (
        cluster.temporary_topic(PARTITIONS) as topic,
        connect(cluster, 0) as request,
        ThreadPoolExecutor(WAITING_PULLS) as pool,
    ):
        cluster.flotilla("queue", "create", topic, "-g", topic)
        workers = pool.map(work, range(WAITING_PULLS))
        try:
            wait_until(lambda: cluster.metric("flotilla_queue_waiting") >= WAITING_PULLS, "waiting pulls")
            before = cluster.metric(FORWARDED)
            for number in range(jobs):
                _send(request, topic, [number])
                finished.get(timeout=TIMEOUT_SECONDS)
                time.sleep(0.01)
            forwarded = cluster.metric(FORWARDED) - before
        finally:
            stopped.set()
            _send(request, topic, range(WAITING_PULLS))
        list(workers)
    yield f"forwarded requests per job, {WAITING_PULLS} waiting pulls", forwarded / jobs


def _schemas(options: Options, cluster: Cluster) -> Iterator[tuple[str, float]]:
    """Alternates with a second cluster, which has no schemas."""

    def read_cost(subject: Cluster) -> float:
        with subject.temporary_topic(1) as topic, connect(subject, subject.leader_ids(topic)[0] - 1) as request:
            _send(request, topic, [0])
            used = cpu_seconds(subject.pids)
            for _ in range(options.size(2000, quick=200)):
                request(f"/v1/topics/{topic}/records?from=start&limit=1")
            return cpu_seconds(subject.pids) - used

    count = options.size(1500, quick=50)
    with options.run("memory") as run, connect(cluster, 0) as request:
        for number in range(count):
            schema = {"type": "fixed", "name": f"F{number}", "size": 1}
            request(f"/subjects/unrelated-{number}/versions", schema=json.dumps(schema))
        subjects = [cluster, Cluster(run, cluster.build, options.conditions, "anywhere")]
        beside, without = alternate(subjects, options.size(6, quick=1), read_cost).values()
    yield f"CPU time of an HTTP read beside {count:,} schemas, relative to none", sum(beside) / sum(without)


def _idle(options: Options, cluster: Cluster) -> Iterator[tuple[str, float]]:
    def measure(kind: str) -> float:
        with ExitStack() as workers:
            for _ in range(IDLE_WORKERS):
                workers.enter_context(consuming(kind, client))
            time.sleep(options.size(4, quick=2))
            used = cpu_seconds(cluster.pids)
            time.sleep(options.size(10, quick=2))
            return cpu_seconds(cluster.pids) - used

    client, kinds = Client(cluster, options.size(300, quick=30)), ("a worker", "Pull")
    cluster.flotilla("queue", "create", client.topic, "-g", f"workers-{client.topic}")
    wait_until(lambda: cluster.metric("flotilla_raft_shards_resting") >= len(NODES) * client.partitions, "idle partitions")
    used = {kind: measure(kind) for kind in (NONE, *kinds)}
    for kind in kinds:
        yield f"CPU time with {IDLE_WORKERS} idle consumers ({kind}), relative to none", used[kind] / used[NONE]


def _latency(subject: Subject, **flags: object) -> float:
    """The rate is so low that each record has its rounds to itself."""
    with subject.load(1, mode="paced", rate=4, **flags) as load:
        return load.produce(subject.options.size(16, quick=4)).p50_ms
