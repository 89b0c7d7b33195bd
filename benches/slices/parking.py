"""The scenario for each kind of job that leaves log order. It fails if a job is refused, overtaken or not delivered."""

import os
import time
from collections.abc import Callable, Iterator
from functools import partial

from .backlog import start_clusters
from .cluster import NODES, Cluster
from .method import Figures, Options
from .processes import wait_until
from .queue_client import BATCH_RECORDS, DAY_SECONDS, RANKED, SETTINGS, Queue, job

MIB = 1 << 20
ERROR = "x" * 200
# Long enough for the jobs to be parked.
DELAY_SECONDS = 15
LOADED = "flotilla_fetch_loaded_bytes_total"

# Scales a number of jobs.
Size = Callable[[int], int]
Results = Iterator[tuple[str, float]]


def _later(**fields: object) -> dict[str, object]:
    return {**job(os.urandom(100), delay_seconds=DAY_SECONDS), **fields}


def _restart(queue: Queue) -> None:
    """Empties the caches and the counters of all nodes, and has the new leader deliver a job."""
    for n in NODES:
        queue.cluster.kill(n)
    for n in NODES:
        queue.cluster.start(n)
    queue.cluster.await_ready()
    wait_until(lambda: queue.leader() >= 0, "a new leader")
    queue.client.connect(queue.leader())
    queue.send(queue.request([job(b"next")]))
    queue.await_job(b"next")


def _due(cluster: Cluster, size: Size) -> Results:
    count = size(260_000)
    for title, delay in (("come due", DELAY_SECONDS), ("are due", None)):
        queue, due = Queue(cluster), time.time() + (delay or 0)
        queue.repeat([job(b"due", delay_seconds=delay), _later()], 2 * count)
        time.sleep(max(0, due - time.time()))
        yield f"{count:,} jobs {title} between delayed ones: jobs/s", queue.drain(count, b"due")
        queue.await_depth(delayed=count)
    queue, count = Queue(cluster, ("--order", "key")), size(110_000)
    queue.repeat([_later(key=b"%d" % key) for key in range(BATCH_RECORDS)], count)
    queue.send(queue.request([job(b"due", key=b"other")]))
    yield f"a due job behind {count:,} delayed ones, with per-key order: ms", 1000 / queue.drain(1, b"due")


def _urgent(cluster: Cluster, size: Size) -> Results:
    queue, count = Queue(cluster, RANKED), size(200_000)
    queue.add_tenants(count)
    queue.send(queue.request([job(b"urgent", 9)]))
    yield f"an urgent job behind a burst of {count:,} tenants: ms", 1000 / queue.drain(1, b"urgent")
    queue, count = Queue(cluster, RANKED), size(260_000)
    queue.repeat([job(b"urgent", 9), job(b"other")], 2 * count)
    queue.await_depth(delayed=0, available=2 * count)
    yield f"{count:,} urgent jobs between others: jobs/s", queue.drain(count, b"urgent")


def _fail(queue: Queue, count: int) -> None:
    queue.disable_breaker()
    queue.repeat([job(b"failing")], count)
    queue.drain(count, b"failing", ERROR)
    queue.await_depth(delayed=count)


def _appends(retries: int, cluster: Cluster, size: Size) -> Results:
    queue = Queue(cluster)
    _fail(queue, size(retries))
    request = queue.request(job(os.urandom(1400)) for _ in range(100))
    before = cluster.metric("flotilla_store_written_bytes_total")
    queue.send(request, times=size(100_000) // 100)
    written = (cluster.metric("flotilla_store_written_bytes_total") - before) / len(NODES)
    yield f"{size(retries):,} retries: bytes written per appended byte", written / (size(100_000) * 1400)


def _memory(retries: int, cluster: Cluster, size: Size) -> Results:
    queue = Queue(cluster)
    _fail(queue, size(retries))
    _restart(queue)
    queue.await_depth(delayed=size(retries))
    yield f"{size(retries):,} retries: memory after a restart in MiB", queue.memory_mib()


def _operations(delayed: int, cluster: Cluster, size: Size) -> Results:
    queue, count = Queue(cluster), size(delayed)
    batch = [_later() for _ in range(BATCH_RECORDS)]
    queue.repeat(batch, count // 2)
    queue.send(queue.request([_later(key=b"wanted")]))
    queue.repeat(batch, count // 2)
    queue.await_depth(delayed=count + 1)
    _restart(queue)
    yield f"{count:,} delayed jobs: MiB loaded by a new leader", (before := cluster.metric(LOADED)) / MIB
    queue.command("cancel", "--key", "wanted")
    yield f"{count:,} delayed jobs: MiB loaded to cancel by key", (cluster.metric(LOADED) - before) / MIB
    before = cluster.metric(LOADED)
    queue.command("reschedule", "--offset", f"0:{count // 4}", "--delay", "0")
    wait_until(lambda: len(queue.work()) == 1, "the rescheduled job")
    yield f"{count:,} delayed jobs: MiB loaded to reschedule by offset", (cluster.metric(LOADED) - before) / MIB
    queue.await_depth(delayed=count - 1)


def _scattered(cluster: Cluster, size: Size) -> Results:
    queue, count = Queue(cluster), size(1_000_000) // BATCH_RECORDS
    delay = 2 * DELAY_SECONDS
    queue.repeat([job(b"due", delay_seconds=delay), *(_later() for _ in range(BATCH_RECORDS - 1))], count * BATCH_RECORDS)
    wait_until(lambda: queue.command("stats")[0]["unscanned"] == 0, "the scan of the backlog", interval=0.2)
    before = cluster.metric(LOADED)
    queue.drain(count, b"due")
    yield "one due job per batch: KiB loaded per job", (cluster.metric(LOADED) - before) / count / 1024


def _retention(cluster: Cluster, size: Size) -> Results:
    queue, value = Queue(cluster), os.urandom(1000).rstrip()
    cluster.flotilla("topic", "update", queue.topic, "--retention", "1s")
    queue.send(queue.request([_later()]))
    queue.repeat([job(value)], size(200_000))
    queue.drain(size(200_000), value)

    def partition() -> dict[str, int]:
        state: dict[str, int] = cluster.flotilla("topic", "describe", queue.topic, "--partitions")[0]
        return state

    wait_until(lambda: partition()["log_start_offset"] > size(200_000) - 2 * BATCH_RECORDS, "retention", interval=1)
    queue.await_depth(delayed=1)
    yield "one delayed job before finished ones: MiB of retained records", partition()["size_bytes"] / MIB


TRIALS: tuple[Callable[[Cluster, Size], Results], ...] = (
    _due,
    _urgent,
    *(partial(_appends, retries) for retries in (9_000, 90_000)),
    *(partial(trial, jobs) for trial in (_memory, _operations) for jobs in (100_000, 1_000_000)),
    _scattered,
    _retention,
)


def parking(options: Options) -> Figures:
    """rates, bytes read and bytes written with hundreds of thousands of delayed, retrying or ranked jobs"""

    def size(jobs: int) -> int:
        return options.size(jobs, quick=max(jobs // 20_000, 1) * 2 * BATCH_RECORDS)

    for trial in TRIALS:
        with options.run("disk") as run:
            for cluster in start_clusters(run, options, SETTINGS):
                for title, value in trial(cluster, size):
                    yield title, cluster.build.name, value
