"""The scenario for a queue that is deep in every way at once."""

import time

from .backlog import start_clusters
from .cluster import NODES
from .method import Figures, Options, alternate
from .processes import say
from .queue_client import BATCH_RECORDS, DAY_SECONDS, RANKED, SETTINGS, Queue, job

SLICE_SECONDS = 2
# The job that is due after the leader's death has this delay.
DELAY_SECONDS = 5
PARKED_PER_SECOND_MIN = 25_000


def _fill(queue: Queue, tenants: int) -> None:
    """Adds twice as many retrying jobs and ten times as many delayed ones."""
    say(f"filling a queue of {queue.cluster.build.name} for {tenants:,} tenants")
    queue.disable_breaker()
    failing = queue.request([job(b"failing")] * BATCH_RECORDS)
    delayed = queue.request([job(b"delayed", delay_seconds=DAY_SECONDS)] * BATCH_RECORDS)
    for _ in range(2 * tenants // BATCH_RECORDS):
        queue.send(failing)
        queue.drain(BATCH_RECORDS, b"failing", error="the service is down")
        queue.send(delayed, times=5)
    queue.add_tenants(tenants)
    queue.await_depth(delayed=12 * tenants, available=tenants)


def _flow(queue: Queue) -> float:
    """The rate of jobs that outrank the tenants."""
    request, start, count = queue.request([job(b"flow")] * BATCH_RECORDS), time.monotonic(), 0
    while (elapsed := time.monotonic() - start) < SLICE_SECONDS:
        queue.send(request)
        queue.drain(BATCH_RECORDS, b"flow")
        count += BATCH_RECORDS
    return count / elapsed


def _drain_due(queue: Queue, count: int) -> float:
    """The rate of parked jobs that come due together."""
    delay = DELAY_SECONDS + count / PARKED_PER_SECOND_MIN
    due = time.time() + delay
    queue.repeat([job(b"due", delay_seconds=delay)], count)
    time.sleep(max(0, due - time.time()) + 0.01)
    return queue.drain(count, b"due")


def _kill_leader(queue: Queue) -> tuple[float, float]:
    """Returns the seconds until an urgent job arrives, and by which a delayed one is late."""
    leader, due = queue.leader(), time.time() + DELAY_SECONDS
    queue.send(queue.request([job(b"urgent", 9), job(b"due", 9, DELAY_SECONDS)]))
    queue.client.connect((leader + 1) % len(queue.cluster.addresses))
    queue.cluster.kill(leader)
    killed = time.time()
    return queue.await_job(b"urgent") - killed, queue.await_job(b"due") - due


def depth(options: Options) -> Figures:
    """memory, rate and failover beside 10,000,000 delayed jobs, 2,000,000 retries and 1,000,000 tenants"""
    large = options.size(1_000_000, quick=100_000)
    with options.run("disk") as run:
        sizes = {
            Queue(cluster, RANKED): tenants
            for tenants in (large // 100, large)
            for cluster in start_clusters(run, options, SETTINGS)
        }
        for queue, tenants in sizes.items():
            _fill(queue, tenants)
            used = queue.cluster.metric("flotilla_disk_used_bytes") / len(NODES)
            yield f"{tenants:,} tenants: disk per node in MiB", queue.cluster.build.name, used / (1 << 20)
        # The memory is measured under load, because an idle node empties its caches.
        slices = alternate(list(sizes), options.size(10, quick=2), lambda queue: (_flow(queue), queue.memory_mib()))
        for queue, tenants in sizes.items():
            title, name = f"{tenants:,} tenants", queue.cluster.build.name
            yield f"{title}: flow in jobs/s", name, [rate for rate, _ in slices[queue]]
            yield f"{title}: memory of the largest node in MiB", name, [memory for _, memory in slices[queue]]
            plain = Queue(queue.cluster)
            plain.add_tenants(tenants // 2)
            yield f"{title}: drain of a plain group in jobs/s", name, plain.drain(tenants // 2, b"tenant")
            yield f"{title}: drain of delayed jobs in jobs/s", name, _drain_due(queue, tenants // 2)
            yield f"{title}: drain of tenants in jobs/s", name, queue.drain(tenants // 2, b"tenant")
            urgent, late = _kill_leader(queue)
            yield f"{title}: urgent job after the leader is killed, in ms", name, urgent * 1000
            yield f"{title}: lateness of a delayed job after that, in ms", name, late * 1000
