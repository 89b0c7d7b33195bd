"""Scenarios for the cost of idle partitions, and for the time to replace a node's leaders."""

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from signal import SIGKILL, SIGSTOP, Signals
from statistics import median, quantiles

from .backlog import VALUE_BYTES, Client, start_clusters
from .cluster import Cluster
from .consumers import KINDS, NONE, consuming
from .method import Figures, Options, alternate
from .processes import TIMEOUT_SECONDS, cpu_seconds, wait_until

FRAMES = "flotilla_server_link_frames_total"
READERS = (NONE, "Fetch", "Read", "Subscribe", "Kafka")
# After the creation of a large topic, leadership transfers would count towards the first consumers.
SETTINGS = ["broker.balance_moves=0"]


def frames(options: Options) -> Figures:
    """peer frames with each kind of idle consumer of 100 and 1,000 partitions, and per record at 25 records/s"""
    seconds = options.size(10, quick=3)
    for partitions in [options.partitions] if options.partitions else [100] if options.quick else [100, 1000]:
        with options.run("memory") as run:
            clients = [Client(cluster, partitions) for cluster in start_clusters(run, options, SETTINGS)]
            for kind in KINDS:
                for client in clients:
                    with consuming(kind, client):
                        _await_steady_state(client.cluster)
                        rate, cpu = _rates(client.cluster, seconds)
                    yield f"frames/s, {partitions:,} partitions, {kind}", client.cluster.build.name, rate
                    yield f"% of a core, {partitions:,} partitions, {kind}", client.cluster.build.name, 100 * cpu
    with options.run("memory") as run:
        for cluster in start_clusters(run, options, SETTINGS):
            client = Client(cluster, options.partitions or 100)
            _send(client, range(client.partitions), rate=25)  # warm-up
            before = cluster.metric(FRAMES)
            records = len(_send(client, list(range(client.partitions)) * options.size(3, quick=1), rate=25))
            yield "frames per record", cluster.build.name, (cluster.metric(FRAMES) - before) / records


def beside(options: Options) -> Figures:
    """produce latency at 50 records/s to one of 1,000 partitions beside a reader of all, against no reader"""

    def measure(subject: tuple[Client, str]) -> list[float]:
        client, kind = subject
        with consuming(kind, client):
            _await_steady_state(client.cluster)
            return _send(client, [0] * options.size(310, quick=160), rate=50)[10:]

    with options.run("disk") as run:
        clients = [Client(cluster, options.partitions or 1000) for cluster in start_clusters(run, options, SETTINGS)]
        slices = alternate([(client, kind) for kind in READERS for client in clients], options.size(3, quick=1), measure)
    for percent in (99, 50):
        ms = {key: 1000 * median(quantiles(one, n=100)[percent - 1] for one in each) for key, each in slices.items()}
        for (client, kind), latency in ms.items():
            yield f"p{percent} in ms, {kind}", client.cluster.build.name, latency
            if kind != NONE:
                yield f"p{percent} relative to no consumer, {kind}", client.cluster.build.name, latency / ms[client, NONE]


def outage(options: Options) -> Figures:
    """the highest produce latency when a node is killed, and when it goes silent, with the Rust client"""

    def measure(subject: tuple[Cluster, Signals]) -> float:
        cluster, signal = subject
        with cluster.temporary_topic(options.partitions or 12) as topic, ThreadPoolExecutor(1) as pool:
            node, before = cluster.leader_ids(topic)[0] - 1, cluster.metric("flotilla_produce_records_total")
            load = pool.submit(cluster.flotilla, "bench", "produce", topic, "--rate", 100, "--warm-up", "1s", "-d", "6s")
            wait_until(lambda: load.done() or cluster.metric("flotilla_produce_records_total") > before, "the first record")
            time.sleep(3)
            cluster.processes[node].send_signal(signal)
            report = load.result()
            cluster.restart(node)
            cluster.verify(topic, report["records"])
        return float(report["latency_us"]["max"]) / 1000

    titles = {SIGKILL: "killed", SIGSTOP: "silent"}
    with options.run("memory") as run:
        subjects = [(cluster, signal) for cluster in start_clusters(run, options, []) for signal in titles]
        for (cluster, signal), outages in alternate(subjects, options.size(5, quick=1), measure).items():
            yield f"outage in ms, {titles[signal]}", cluster.build.name, median(outages)


def _await_steady_state(cluster: Cluster) -> None:
    """Waits until a consumer has joined its group, and the shards that it has written to have quiesced."""
    time.sleep(4)
    deadline = time.monotonic() + 10
    while time.monotonic() < deadline:
        if cluster.metric("flotilla_raft_shards_resting") >= 0.95 * cluster.metric("flotilla_raft_shards"):
            return
        time.sleep(1)


def _rates(cluster: Cluster, seconds: int) -> tuple[float, float]:
    """Frames and CPU seconds per second. The CPU time excludes the scrapes."""
    sent = cluster.metric(FRAMES)
    start, used = time.monotonic(), cpu_seconds(cluster.pids)
    time.sleep(seconds)
    cpu = (cpu_seconds(cluster.pids) - used) / (time.monotonic() - start)
    return (cluster.metric(FRAMES) - sent) / (time.monotonic() - start), cpu


def _send(client: Client, partitions: Sequence[int], rate: int) -> list[float]:
    """Sends one record at a time to these partitions, at no more than `rate`. Returns the latencies in seconds."""
    latencies = []
    for partition in partitions:
        records, start = [{"partition": partition, "value": bytes(VALUE_BYTES)}], time.monotonic()
        client.messaging.Send(client.messaging_types.SendRequest(topic=client.topic, records=records), timeout=TIMEOUT_SECONDS)
        latencies.append(time.monotonic() - start)
        time.sleep(max(0, 1 / rate - latencies[-1]))
    return latencies
