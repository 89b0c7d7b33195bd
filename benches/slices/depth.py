"""The scenario for deep queues. It needs grpcio and grpcio-tools."""

import itertools
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from .backlog import Client, load_grpc, start_clusters
from .cluster import Cluster
from .method import Figures, Options, alternate
from .processes import TIMEOUT_SECONDS, BenchmarkError, proc_field, wait_until

SETTINGS = ["limits.memory_bytes=1GiB", "broker.scrub.period=0s"]
GROUP = "workers"
RANKED = ("--priority-by", "header:priority", "--fair-by", "key")
BACKOFF = ("--backoff-initial", "1d", "--backoff-max", "1d")
BATCH_RECORDS = 1000
DAY_MS = 86_400_000
SLICE_SECONDS = 2
# The job that is due after the leader's death has this delay.
DELAY_SECONDS = 5

Record = Mapping[str, object]


def _job(value: bytes, priority: int, **fields: object) -> Record:
    return {"value": value.ljust(100), "headers": [{"key": "priority", "value": b"%d" % priority}], **fields}


class Queue:
    """One partition with one group, and a worker that pulls a batch at a time."""

    def __init__(self, cluster: Cluster, flags: Sequence[str]) -> None:
        self.cluster, self.client, self.group = cluster, Client(cluster, 1), f"{GROUP}-{len(flags)}"
        cluster.flotilla("queue", "create", self.client.topic, "-g", self.group, *BACKOFF, *flags)

    def request(self, records: Iterable[Record]) -> Any:
        return self.client.messaging_types.SendRequest(topic=self.client.topic, records=list(records))

    def send(self, request: Any) -> None:
        self.client.messaging.Send(request, timeout=TIMEOUT_SECONDS)

    def work(self, records: int = BATCH_RECORDS, fails: bool = False) -> list[bytes]:
        """Pulls and settles jobs, and returns their values."""
        stub, types = self.client.queue, self.client.queue_types
        request = types.PullRequest(group_id=self.group, topic=self.client.topic, max_records=records, max_wait_ms=1000)
        jobs = stub.Pull(request, timeout=TIMEOUT_SECONDS).deliveries
        outcome = types.SettleRequest.OUTCOME_RETRY if fails else types.SettleRequest.OUTCOME_ACK
        if settlements := [{"delivery_id": job.delivery_id, "outcome": outcome} for job in jobs]:
            response = stub.Settle(types.SettleRequest(group_id=self.group, settlements=settlements), timeout=TIMEOUT_SECONDS)
            if refused := [result.error for result in response.results if result.HasField("error")]:
                raise BenchmarkError(f"a settlement failed: {refused[0]}")
        return [job.record.value.rstrip() for job in jobs]

    def drain(self, count: int, fails: bool = False) -> float:
        """Settles this many jobs, and returns their rate."""
        start, left = time.monotonic(), count
        while left:
            left -= len(self.work(min(left, BATCH_RECORDS), fails))
            if time.monotonic() > start + TIMEOUT_SECONDS:
                raise BenchmarkError(f"{left} of {count} jobs were not delivered")
        return count / (time.monotonic() - start)

    def add_tenants(self, count: int) -> None:
        for first in range(0, count, BATCH_RECORDS):
            self.send(self.request(_job(b"tenant", 0, key=b"%d" % key) for key in range(first, first + BATCH_RECORDS)))

    def fill(self, tenants: int) -> None:
        """Adds twice as many retrying jobs and ten times as many delayed ones."""
        failing = self.request([_job(b"failing", 5)] * BATCH_RECORDS)
        delayed = self.request([_job(b"delayed", 5, deliver_at_ms=round(time.time() * 1000) + DAY_MS)] * BATCH_RECORDS)
        for _ in range(2 * tenants // BATCH_RECORDS):
            self.send(failing)
            self.drain(BATCH_RECORDS, fails=True)
            for _ in range(5):
                self.send(delayed)
        self.add_tenants(tenants)
        wait_until(lambda: self.stats()["unscanned"] == 0, "the scan of the backlog")
        if (found := self.stats())["delayed"] != 12 * tenants or found["available"] != tenants:
            raise BenchmarkError(f"the depth is wrong for {tenants} tenants: {found}")

    def stats(self) -> Any:
        return self.cluster.flotilla("queue", "stats", self.client.topic, "-g", self.group)[0]

    def flow(self) -> float:
        """The rate of jobs that outrank the tenants."""
        request, start = self.request([_job(b"flow", 5)] * BATCH_RECORDS), time.monotonic()
        for batches in itertools.count(1):
            self.send(request)
            self.drain(BATCH_RECORDS)
            if (elapsed := time.monotonic() - start) >= SLICE_SECONDS:
                return batches * BATCH_RECORDS / elapsed
        raise AssertionError

    def await_job(self, value: bytes) -> float:
        """Takes one job at a time until this one arrives, and returns the time."""

        def has_arrived() -> bool:
            try:
                return value in self.work(1)
            except load_grpc().RpcError:
                return False

        wait_until(has_arrived, f"the job {value!r}", interval=0.005)
        return time.time()

    def kill_leader(self) -> tuple[float, float]:
        """Returns the seconds until an urgent job arrives, and by which a delayed one is late."""
        leader, due = self.cluster.leader_ids(self.client.topic)[0] - 1, time.time() + DELAY_SECONDS
        self.send(self.request([_job(b"urgent", 9), _job(b"due", 9, deliver_at_ms=round(due * 1000))]))
        self.client.connect((leader + 1) % len(self.cluster.addresses))
        self.cluster.kill(leader)
        killed = time.time()
        return self.await_job(b"urgent") - killed, self.await_job(b"due") - due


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
            queue.fill(tenants)
        flows = alternate(list(sizes), options.size(6, quick=2), Queue.flow)
        for queue, tenants in sizes.items():
            title, name = f"{tenants:,} tenants", queue.cluster.build.name
            yield f"{title}: flow in jobs/s", name, flows[queue]
            memory = max(proc_field([pid], "status", "RssAnon") for pid in queue.cluster.pids)
            yield f"{title}: memory of the largest node in MiB", name, memory / 1024
            plain = Queue(queue.cluster, ())
            plain.add_tenants(tenants // 2)
            yield f"{title}: drain of a plain group in jobs/s", name, plain.drain(tenants // 2)
            yield f"{title}: drain of parked jobs in jobs/s", name, queue.drain(tenants // 2)
            urgent, late = queue.kill_leader()
            yield f"{title}: urgent job after the leader is killed, in ms", name, urgent * 1000
            yield f"{title}: lateness of a delayed job after that, in ms", name, late * 1000
