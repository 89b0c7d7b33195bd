"""Scenarios for the costs that grow with topics and partitions. They need the packages grpcio and grpcio-tools."""

import http.client
import itertools
import json
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from statistics import median
from typing import Any

from .backlog import load_grpc, start_clusters
from .cluster import NODES, Cluster
from .method import Figures, Options, alternate
from .processes import TIMEOUT_SECONDS, cpu_seconds, output_of

IDLE_CLIENTS = 100
# Longer than the time after which a new shard quiesces.
SETTLE_SECONDS = 4


class Topics:
    """A cluster with many topics of one partition."""

    def __init__(self, cluster: Cluster, count: int) -> None:
        self.cluster, self.count, self.numbers = cluster, count, itertools.count()
        self.channel = load_grpc().insecure_channel(cluster.addresses[0], [("grpc.enable_http_proxy", 0)])
        cluster.run.callback(self.channel.close)
        self.types, admin = load_grpc().protos_and_services("flotilla/v1/admin.proto")
        self.admin = admin.AdminStub(self.channel)
        for first in range(0, count, 20):
            for pending in [self.create() for _ in range(min(20, count - first))]:
                pending.result()

    def create(self) -> Any:
        topic = self.types.Topic(topic=f"topic-{next(self.numbers)}", partition_count=1, replication_factor=len(NODES))
        return self.admin.CreateTopic.future(self.types.CreateTopicRequest(topic=topic), timeout=TIMEOUT_SECONDS)

    def cpu_per_topic(self, topics: int) -> float:
        """The CPU seconds of all nodes for a new topic, without their idle cost. The topics are deleted again."""
        time.sleep(SETTLE_SECONDS)
        start, used = time.monotonic(), cpu_seconds(self.cluster.pids)
        names = [self.create().result().topic for _ in range(topics)]
        time.sleep(SETTLE_SECONDS)
        seconds, busy = time.monotonic() - start, cpu_seconds(self.cluster.pids)
        time.sleep(seconds)
        idle = cpu_seconds(self.cluster.pids) - busy
        for name in names:
            self.admin.DeleteTopic(self.types.DeleteTopicRequest(topic=name), timeout=TIMEOUT_SECONDS)
        return (busy - used - idle) / topics

    @contextmanager
    def watched(self, clients: int) -> Iterator[None]:
        """Keeps metadata streams for all topics open, which is the most expensive kind."""
        types, services = load_grpc().protos_and_services("flotilla/v1/cluster.proto")
        streams = [services.ClusterStub(self.channel).WatchMetadata(types.GetMetadataRequest()) for _ in range(clients)]
        for stream in streams:
            next(stream)
            threading.Thread(target=_discard, args=[stream], daemon=True).start()
        yield
        for stream in streams:
            stream.cancel()


def _discard(stream: Iterator[object]) -> None:
    with suppress(load_grpc().RpcError):
        for _ in stream:
            pass


def topics(options: Options) -> Figures:
    """CPU time to create a topic beside 300 and 3,000 others, without and with 100 idle metadata streams"""
    sizes = (30, 300) if options.quick else (300, 3000)

    def measure(subject: tuple[Topics, int]) -> float:
        with subject[0].watched(subject[1]):
            return subject[0].cpu_per_topic(options.size(50, quick=20))

    with options.run("memory") as run:
        small, large = ([Topics(cluster, size) for cluster in start_clusters(run, options, [])] for size in sizes)
        subjects = [(each, clients) for clients in (0, IDLE_CLIENTS) for each in small + large]
        ms = {key: 1000 * median(each) for key, each in alternate(subjects, options.size(3, quick=1), measure).items()}
    for clients in (0, IDLE_CLIENTS):
        for pair in zip(small, large, strict=True):
            name = pair[0].cluster.build.name
            for each in pair:
                yield f"ms beside {each.count:,} topics, {clients} streams", name, ms[each, clients]
            yield f"ratio, {clients} streams", name, ms[pair[1], clients] / ms[pair[0], clients]


def queue_list(options: Options) -> Figures:
    """time to load the console's list of 1,000 queues, and to run `queue list`"""
    count = options.size(1000, quick=50)

    def create(cluster: Cluster, number: int) -> None:
        cluster.flotilla("queue", "create", f"queue-{number}", "--partitions", 1)
        output_of(cluster.command("queue", "send", f"queue-{number}", "job"))

    def load_page(cluster: Cluster) -> None:
        with closing(http.client.HTTPConnection(cluster.web[0], timeout=TIMEOUT_SECONDS)) as connection:
            connection.request("GET", "/console/queues")
            page = connection.getresponse().read().decode()
        assert f"of {count:,}" in page and "Partial data" not in page, "the list is incomplete"

    def run_command(cluster: Cluster) -> None:
        assert sum(queue["depth"] for queue in cluster.flotilla("queue", "list")) == count

    def measure(subject: tuple[Cluster, Callable[[Cluster], None]]) -> float:
        start = time.monotonic()
        subject[1](subject[0])
        return 1000 * (time.monotonic() - start)

    with options.run("memory") as run, ThreadPoolExecutor(8) as pool:
        clusters = start_clusters(run, options, [])
        for cluster in clusters:
            list(pool.map(partial(create, cluster), range(count)))
        time.sleep(SETTLE_SECONDS)
        titles = {load_page: "ms for the page", run_command: "ms for the command"}
        times = alternate(list(itertools.product(clusters, titles)), options.size(10, quick=2), measure)
    for (cluster, action), each in times.items():
        yield titles[action], cluster.build.name, median(each)


def dry_runs(options: Options) -> Figures:
    """time of each dry run through the CLI, on 1,000,000 waiting jobs in 100 partitions"""
    count = options.size(1_000_000, quick=30_000)
    changes = {
        "topic delete": "topic delete jobs",
        "topic trim": "topic trim jobs --before end",
        "lower retention": "topic update jobs --retention 1s --max-retention-delay 1s",
        "lower retention_bytes": "topic update jobs --retention-bytes 1KiB",
        "new filter": "queue update jobs --route none",
        "queue purge": "queue purge jobs",
        "queue delete": "queue delete jobs",
    }

    def measure(subject: tuple[Cluster, str]) -> float:
        start = time.monotonic()
        output = json.dumps(subject[0].flotilla(*changes[subject[1]].split(), "--dry-run"))
        elapsed = time.monotonic() - start
        assert "unsettled jobs" in output and "unknown number" not in output, output
        return 1000 * elapsed

    with options.run("memory") as run:
        clusters = start_clusters(run, options, [])
        for cluster in clusters:
            cluster.flotilla("queue", "create", "jobs", "--partitions", options.partitions or 100)
            cluster.bench("produce", "jobs", "--records", count, "--size", 100, "--duration", "10m")
        time.sleep(SETTLE_SECONDS)
        times = alternate(list(itertools.product(clusters, changes)), options.size(5, quick=2), measure)
    for (cluster, name), each in times.items():
        yield f"ms for {name}", cluster.build.name, median(each)


def rolling(options: Options) -> Figures:
    """the largest share of 900 leaders after a rolling restart of three nodes, with 10 s between them"""
    with options.run("memory") as run:
        for cluster in start_clusters(run, options, []):
            topic = cluster.create_topic(options.partitions or options.size(900, quick=90))
            for n in reversed(NODES):
                cluster.restart(n, graceful=True)
                time.sleep(10 if n else 0)
            for seconds in (0, 30):
                time.sleep(seconds)
                leaders = Counter(cluster.leader_ids(topic))
                yield f"% on one node after {seconds} s", cluster.build.name, 100 * max(leaders.values()) / leaders.total()
