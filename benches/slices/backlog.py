"""Scenarios that consume a backlog with plain gRPC calls. They need the packages grpcio and grpcio-tools."""

import functools
import itertools
import os
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from queue import SimpleQueue
from typing import Any

from .cluster import Cluster
from .method import Figures, Options, alternate
from .processes import TIMEOUT_SECONDS, BenchmarkError, Run, bytes_read, cpu_seconds, wait_until

VALUE_BYTES = 1024
# About the default batch size of a producer.
BATCH_RECORDS = 500
# No batch fits in the tail cache, and the scrubber does not add to the bytes read.
SETTINGS = ["broker.tail_bytes=64KiB", "broker.scrub.period=0s"]
WORKERS, PULL_RECORDS = 10, 10
SLICE_SECONDS_MAX = 3
WORK_SECONDS = 0.1


@dataclass(frozen=True)
class Workload:
    title: str
    flags: Sequence[str] = ()
    keys: int = 20
    batches_per_key: int = 4


PLAIN = Workload("plain")
WORKLOADS = (
    Workload("20 tenants", ("--fair-by", "key")),
    Workload("128 tenants", ("--fair-by", "key"), keys=128, batches_per_key=1),
    Workload("priorities", ("--priority-by", "header:priority")),
    Workload("key order", ("--order", "key")),
)


@functools.cache
def load_grpc() -> Any:
    try:
        import grpc
    except ImportError as error:
        raise BenchmarkError("this scenario needs a Python with grpcio and grpcio-tools") from error
    sys.path.append(str(Path(__file__).resolve().parents[2] / "proto"))
    return grpc


class Client:
    """A connection to the node that leads partition 0 of a new topic, or to the next node."""

    def __init__(self, cluster: Cluster, partitions: int, forwarded: bool = False) -> None:
        self.cluster, self.topic, self.partitions = cluster, cluster.create_topic(partitions), partitions
        self.connect((cluster.leader_ids(self.topic)[0] - 1 + forwarded) % len(cluster.addresses))

    def connect(self, node: int) -> None:
        channel = load_grpc().insecure_channel(self.cluster.addresses[node], [("grpc.enable_http_proxy", 0)])
        self.cluster.run.callback(channel.close)
        self.messaging_types, messaging = load_grpc().protos_and_services("flotilla/v1/messaging.proto")
        self.queue_types, queue = load_grpc().protos_and_services("flotilla/v1/queue.proto")
        self.messaging, self.queue = messaging.MessagingStub(channel), queue.QueueStub(channel)

    def fill(self, keys: Iterable[int]) -> "Client":
        """Writes one batch for each key, to the partitions in turn. Each batch has records of all priorities."""
        headers = [[{"key": "priority", "value": b"%d" % (number % 10)}] for number in range(BATCH_RECORDS)]
        for number, key in enumerate(keys):
            record = {"key": b"%d" % key, "partition": number % self.partitions}
            request = self.messaging_types.SendRequest(
                topic=self.topic, records=[record | {"headers": each, "value": os.urandom(VALUE_BYTES)} for each in headers]
            )
            self.messaging.Send(request, timeout=TIMEOUT_SECONDS)
        return self

    def pull(self, group: str, handle: Callable[[bytes], object] | None = None, wait_ms: int = 1000) -> int:
        """Pulls jobs, passes their values to `handle`, and acknowledges them. Returns their number."""
        queue, types = self.queue, self.queue_types
        request = types.PullRequest(group_id=group, topic=self.topic, max_records=PULL_RECORDS, max_wait_ms=wait_ms)
        jobs = queue.Pull(request, timeout=TIMEOUT_SECONDS).deliveries
        if handle:
            for job in jobs:
                handle(job.record.value)
        if jobs:
            acks = [{"delivery_id": job.delivery_id, "outcome": types.SettleRequest.OUTCOME_ACK} for job in jobs]
            response = queue.Settle(types.SettleRequest(group_id=group, settlements=acks), timeout=TIMEOUT_SECONDS)
            if any(result.HasField("error") for result in response.results):
                raise BenchmarkError(f"an acknowledgement failed: {response}")
        return len(jobs)


class Consumer:
    """Accumulates what the nodes use while it consumes."""

    def __init__(self, client: Client) -> None:
        self.client, self.records, self.seconds, self.cpu_seconds = client, 0, 0.0, 0.0
        self.bytes: Counter[str] = Counter()

    @property
    def rate(self) -> float:
        return self.records / self.seconds

    @contextmanager
    def counting_bytes(self) -> Iterator[None]:
        def counters() -> Counter[str]:
            cluster = self.client.cluster
            return Counter(read=bytes_read(cluster.pids), loaded=round(cluster.metric("flotilla_fetch_loaded_bytes_total")))

        before = counters()
        yield
        self.bytes += counters() - before

    @contextmanager
    def measuring(self) -> Iterator[None]:
        with self.counting_bytes():
            start, cpu_before = time.monotonic(), cpu_seconds(self.client.cluster.pids)
            yield
            self.seconds += time.monotonic() - start
            self.cpu_seconds += cpu_seconds(self.client.cluster.pids) - cpu_before

    def figures(self, title: str) -> Figures:
        build = self.client.cluster.build.name
        for name, count in self.bytes.items():
            yield f"{title}: bytes {name} per byte delivered", build, count / (self.records * VALUE_BYTES)
        yield f"{title}: µs per record", build, self.cpu_seconds / self.records * 1e6
        yield f"{title}: records/s", build, self.rate


class Reader(Consumer):
    cursor = ""

    def read(self, records: int) -> None:
        client, end = self.client, (self.records // records + 1) * records
        with self.measuring():
            while self.records < end:
                request = client.messaging_types.ReadRequest(topic=client.topic, cursor=self.cursor)
                response = client.messaging.Read(request, timeout=TIMEOUT_SECONDS)
                self.cursor = response.cursor
                self.records += len(response.records)
                if response.at_end and self.records < end:
                    raise BenchmarkError(f"the backlog ended after {self.records} records")


class Group(Consumer):
    numbers = itertools.count()

    def __init__(self, client: Client, workload: Workload) -> None:
        super().__init__(client)
        self.name = f"workers-{next(self.numbers)}"
        with self.counting_bytes():
            client.cluster.flotilla("queue", "create", client.topic, "-g", self.name, *workload.flags)
            # The first pull starts the leader's scan of the backlog.
            wait_until(lambda: client.pull(self.name) > 0, "the first job")
            wait_until(self._is_idle, "the scan of the backlog")

    def work(self, records: int) -> None:
        counts: list[int] = []

        def run_worker(deadline: float) -> None:
            while sum(counts) < records and time.monotonic() < deadline:
                counts.append(self.client.pull(self.name))

        with self.measuring(), ThreadPoolExecutor(WORKERS) as pool:
            list(pool.map(run_worker, [time.monotonic() + SLICE_SECONDS_MAX] * WORKERS))
        self.records += sum(counts)

    def _is_idle(self) -> bool:
        before = bytes_read(self.client.cluster.pids)
        time.sleep(0.3)
        return bytes_read(self.client.cluster.pids) - before < BATCH_RECORDS * VALUE_BYTES


def start_clusters(run: Run, options: Options, settings: Sequence[str]) -> list[Cluster]:
    builds = [replace(build, settings=[*settings, *build.settings]) for build in options.builds]
    return [Cluster(run, build, options.conditions, "anywhere") for build in builds]


def backlog(options: Options) -> Figures:
    """bytes read and CPU time of Read with its defaults, outside the tail cache"""
    slices, batches = options.size(3, quick=1), 12
    layouts = [(options.partitions, False)] if options.partitions else [(1, False), (1, True), (12, False)]
    with options.run("disk") as run:
        clusters = start_clusters(run, options, SETTINGS)
        for partitions, forwarded in layouts:
            readers = [Reader(Client(cluster, partitions, forwarded).fill(range(slices * batches))) for cluster in clusters]
            alternate(readers, slices, lambda reader: reader.read(batches * BATCH_RECORDS))
            title = "1 partition" if partitions == 1 else f"{partitions} partitions"
            for reader in readers:
                yield from reader.figures(f"{title}, forwarded" if forwarded else title)


def pulls(options: Options) -> Figures:
    """bytes read and rate of queue groups with tenants, priorities or key order, against a plain group"""

    def filled(cluster: Cluster, workload: Workload) -> Client:
        keys = list(range(workload.keys)) * options.size(workload.batches_per_key, quick=1)
        return Client(cluster, options.partitions or 1).fill(sorted(keys))

    with options.run("disk") as run:
        clusters = start_clusters(run, options, [*SETTINGS, "limits.memory_bytes=1GiB"])
        references = [filled(cluster, PLAIN) for cluster in clusters]
        for workload in WORKLOADS:
            plain = [Group(client, PLAIN) for client in references]
            groups = [Group(filled(cluster, workload), workload) for cluster in clusters]
            alternate([*plain, *groups], options.size(3, quick=1), lambda group: group.work(options.size(3000, quick=500)))
            for reference, group in zip(plain, groups):
                # Later plain groups may find their batches in a cache.
                if workload is WORKLOADS[0]:
                    yield from reference.figures(PLAIN.title)
                yield from group.figures(workload.title)
                yield f"{workload.title}: rate relative to plain", group.client.cluster.build.name, group.rate / reference.rate


def joining(options: Options) -> Figures:
    """time until a second Subscribe member has a record, with a backlog and 100 ms per record"""
    limit = options.size(30, quick=5)
    with options.run("disk") as run:
        for cluster in start_clusters(run, options, []):
            client = Client(cluster, options.partitions or 2)
            client.fill(range(4 * client.partitions))
            with _member(client) as first:
                if not first.wait(TIMEOUT_SECONDS):
                    raise BenchmarkError("the first member received no record")
                time.sleep(3)
                start = time.monotonic()
                with _member(client) as second:
                    second.wait(limit)
                    seconds = time.monotonic() - start
            yield f"seconds until the first record, capped at {limit}", cluster.build.name, seconds


@contextmanager
def _member(client: Client) -> Iterator[threading.Event]:
    """Processes and acknowledges one record at a time. The event is set at the first record, or if the stream fails."""
    started, stopped = threading.Event(), threading.Event()
    requests: SimpleQueue[Any] = SimpleQueue()
    requests.put(client.messaging_types.SubscribeRequest(open={"group_id": "members", "topics": [client.topic]}))
    responses = client.messaging.Subscribe(iter(requests.get, None))

    def process() -> None:
        for record in (record for response in responses for record in response.records):
            started.set()
            if stopped.wait(WORK_SECONDS):
                return
            requests.put(client.messaging_types.SubscribeRequest(ack_ids=[record.ack_id]))

    with ThreadPoolExecutor(1) as pool:
        processing = pool.submit(process)
        processing.add_done_callback(lambda _: started.set())
        try:
            yield started
            if processing.done():
                raise BenchmarkError(f"a subscription ended: {processing.exception()}")
        finally:
            stopped.set()
            responses.cancel()
            requests.put(None)
