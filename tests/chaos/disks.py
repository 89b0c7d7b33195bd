"""A slow, full or overloaded disk slows producers, and nothing else.

Usage: disks.py PROGRAMS [CASE]...

It needs root, confluent-kafka, and `benches` in PYTHONPATH. FLOTILLA_TEST_SECONDS sets the duration of an overload.
"""

import http.client
import itertools
import json
import os
import re
import signal
import struct
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import confluent_kafka
from slices.cluster import NODES, Build, Cluster, Conditions
from slices.processes import Run, output_of
from stalls import SURVIVORS, VICTIM, VICTIM_ID, cpu_limit, leaders, logged_run, problems, run_cases, wait_for, writes_all

MIB = 1 << 20
BANDWIDTH = 10 * MIB
RECORD_BYTES = 16 << 10
PRODUCERS, PARTITIONS = 8, 12
# Each prefetches 500 jobs, and a job takes up to 2 s from its lease to its acknowledgement.
WORKERS = 8
SECONDS = int(os.environ.get("FLOTILLA_TEST_SECONDS", "120"))
# The wording depends on whether the node still sends its report.
STALLED = f"node {VICTIM_ID}( has a stalled disk|: a read or write of its disk hangs)"
# Transfers for balance could not be told from lost leaderships.
NO_BALANCER = ["broker.balancer.enabled=false", "broker.balance_moves=0"]


@dataclass(frozen=True)
class Disk:
    """The settings of slow_disk.c."""

    bytes_per_second: int = 0
    sync_microseconds: int = 0
    reads_hang: bool = False
    syncs_hang: bool = False


class SlowDisks:
    """Three nodes whose disks can be slowed while they run."""

    def __init__(self, run: Run, build: Build) -> None:
        library = run.directory / "slow_disk.so"
        output_of(["cc", "-O2", "-Wall", "-Werror", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("slow_disk.c")])
        self.files = [run.directory / f"disk-{node}" for node in NODES]
        for file in self.files:
            file.write_bytes(bytes(32))
        launchers = {node: ["env", f"LD_PRELOAD={library}", f"SLOW_DISK={self.files[node]}"] for node in NODES}
        self.cluster = Cluster(run, replace(build, settings=NO_BALANCER), Conditions(), "anywhere", launchers)

    def set(self, disk: Disk, *nodes: int) -> None:
        for node in nodes or NODES:
            with self.files[node].open("r+b") as file:
                file.write(struct.pack("4Q", disk.bytes_per_second, disk.sync_microseconds, disk.reads_hang, disk.syncs_hang))


def send(cluster: Cluster, topic: str, node: int = 0) -> str:
    """Sends a small record, and returns the response."""
    with closing(http.client.HTTPConnection(cluster.web[node], timeout=60)) as connection:
        connection.request("POST", f"/v1/topics/{topic}/records", json.dumps({"records": [{"value": "small"}]}))
        return connection.getresponse().read().decode()


def start(cluster: Cluster, name: str, *words: object) -> subprocess.Popen[str]:
    return cluster.run.start(cluster.command(*words), "anywhere", {}, cluster.directory / f"{name}.log")


def start_workers(cluster: Cluster, topic: str) -> list[subprocess.Popen[str]]:
    return [start(cluster, "worker", "queue", "receive", topic, "-g", "workers", "--ack", "-f", "") for _ in range(WORKERS)]


def produce_natively(cluster: Cluster, topic: str, rate: int) -> None:
    """The command fails if a record does."""
    options = ["--producers", PRODUCERS, "--size", RECORD_BYTES, "--rate", rate, "--duration", f"{SECONDS}s"]
    producers = start(cluster, "producers", "bench", "produce", topic, *options)
    assert producers.wait() == 0, "records have failed"


def produce_with_librdkafka(cluster: Cluster, topic: str, rate: int) -> None:
    """Default settings, except for a buffer that drains within the default timeout."""
    config = {"bootstrap.servers": ",".join(cluster.kafka_addresses), "queue.buffering.max.kbytes": 32 << 10}
    producers = [confluent_kafka.Producer(config) for _ in range(PRODUCERS)]
    value, started, errors = os.urandom(RECORD_BYTES), time.monotonic(), set()
    for number in range(rate * SECONDS):
        time.sleep(max(0, started + number / rate - time.monotonic()))
        producer = producers[number % PRODUCERS]
        with suppress(BufferError):
            producer.produce(topic, value, key=str(number), on_delivery=lambda error, _: errors.add(error))
        producer.poll(0)
    assert not any(producer.flush(300) for producer in producers), "records are not acknowledged"
    assert errors == {None}, errors


def overload(
    build: Build,
    disk: Disk,
    produce: Callable[[Cluster, str, int], None] = produce_natively,
    capacity: int = BANDWIDTH,
    cpu_percent: int | None = None,
) -> None:
    """Producers offer 20 MiB/s, or everything that they can against a limited CPU. The nodes can store `capacity`."""
    with logged_run() as run, ExitStack() as limits:
        disks = SlowDisks(run, build)
        cluster = disks.cluster
        topic, other = cluster.create_topic(PARTITIONS), cluster.create_topic(len(NODES))
        workers = start_workers(cluster, topic)
        wait_for("a healthy cluster", lambda: not problems(cluster, 0))
        elections = cluster.metric("flotilla_raft_elections_total")
        disks.set(disk)
        for pid in cluster.pids if cpu_percent else []:
            limits.enter_context(cpu_limit(pid, cpu_percent or 0))
        latencies: list[float] = []
        counts: list[tuple[float, float, float]] = []

        def count() -> None:
            stored = cluster.metric("flotilla_produce_bytes_total") / RECORD_BYTES
            # The count of settlements includes releases and repeated acknowledgements.
            unfinished = cluster.metric("flotilla_queue_depth_records", f'topic="{topic}"')
            counts.append((time.monotonic(), stored, stored - unfinished))

        def observe() -> None:
            count()
            while time.monotonic() < counts[0][0] + SECONDS:
                started = time.monotonic()
                is_stored = "offset" in send(cluster, other, len(latencies) % len(NODES))
                latencies.append(time.monotonic() - started if is_stored else float("inf"))
                time.sleep(0.1)
            count()

        observer = threading.Thread(target=observe)
        observer.start()
        try:
            produce(cluster, topic, 0 if cpu_percent else 2 * BANDWIDTH // RECORD_BYTES)
        finally:
            observer.join()
        seconds, stored, finished = (last - first for first, last in zip(*counts, strict=True))
        elections = cluster.metric("flotilla_raft_elections_total") - elections
        rate, p99 = stored * RECORD_BYTES / seconds, sorted(latencies)[len(latencies) * 99 // 100]
        print(
            f"  {rate / MIB:.1f} MiB/s stored, {finished / stored:.2f} of it finished, {elections:.0f} elections, "
            f"small writes: {sorted(latencies)[len(latencies) // 2]:.2f} s at p50 and {p99:.2f} s at p99"
        )
        assert elections == 0 and all(worker.poll() is None for worker in workers)
        assert finished >= 0.8 * stored and rate >= 0.8 * capacity and p99 < 1


def bandwidth(build: Build) -> None:
    """All disks write 10 MiB/s, and producers offer twice that."""
    overload(build, Disk(BANDWIDTH))


def kafka(build: Build) -> None:
    """The same with Kafka producers."""
    overload(build, Disk(BANDWIDTH), produce_with_librdkafka)


def syncs(build: Build) -> None:
    """The same load on disks whose syncs take 200 ms."""
    overload(build, Disk(sync_microseconds=200_000), capacity=2 * BANDWIDTH)


def cpu(build: Build) -> None:
    """Each node has a fifth of a core, and producers have no limit."""
    overload(build, Disk(), capacity=0, cpu_percent=20)


def hang(build: Build, disk: Disk) -> None:
    with logged_run() as run:
        disks = SlowDisks(run, build)
        cluster = disks.cluster
        topic = cluster.create_topic(len(NODES))
        cluster.bench("produce", topic, "--size", RECORD_BYTES, "-n", 5000, "-d", "2m")
        # The restart empties its caches.
        cluster.restart(VICTIM, graceful=True)
        wait_for("a healthy cluster", lambda: not problems(cluster, VICTIM))
        output_of(cluster.command("cluster", "transfer-leader", topic, 0, "--to", VICTIM_ID))
        disks.set(disk, VICTIM)
        start(cluster, "reader", "consume", topic, "--meta-only")
        start(cluster, "producer", "bench", "produce", topic, "--rate", 30, "--duration", "1m")

        def is_replaced() -> bool:
            named = bool(re.search(STALLED, problems(cluster, SURVIVORS[0])))
            return named and all(leader not in (0, VICTIM_ID) for leader, _ in leaders(cluster, [topic]).values())

        assert wait_for("other leaders, and a diagnosis", is_replaced) < 10
        for node in NODES:
            assert re.search(STALLED, found := problems(cluster, node)), found
        assert all(VICTIM_ID not in replicas for replicas in new_replicas(cluster))
        disks.set(Disk())
        wait_for("a healthy cluster", lambda: not problems(cluster, VICTIM))


def new_replicas(cluster: Cluster) -> list[list[int]]:
    cluster.flotilla("topic", "create", "new", "--partitions", 6, "--replication-factor", 2)
    return [state["replica_node_ids"] for state in cluster.flotilla("topic", "describe", "new", "--partitions")]


def hung_reads(build: Build) -> None:
    """The reads of a leader do not return."""
    hang(build, Disk(reads_hang=True))


def hung_syncs(build: Build) -> None:
    """The syncs of a leader do not return."""
    hang(build, Disk(syncs_hang=True))


def stop_beside_backlog(build: Build, leader_ids: list[int], is_graceful: bool) -> None:
    """The last node writes 2 MiB/s, and these nodes lead a topic that gets 19 MiB/s. Then the leader of another topic stops."""
    with logged_run() as run:
        disks = SlowDisks(run, build)
        cluster = disks.cluster
        topic, other = cluster.create_topic(6), cluster.create_topic(1)
        for partition, leader in zip(range(6), itertools.cycle(leader_ids), strict=False):
            output_of(cluster.command("cluster", "transfer-leader", topic, partition, "--to", leader))
        output_of(cluster.command("cluster", "transfer-leader", other, 0, "--to", VICTIM_ID))
        disks.set(Disk(2 * MIB), SURVIVORS[1])
        started = time.monotonic()
        cluster.bench("produce", topic, "--size", RECORD_BYTES, "-n", 18_000, "-d", "3m", rate=1200)
        queued = cluster.metric("flotilla_store_queue_bytes", nodes=[SURVIVORS[1]])
        print(f"  the load of 15 s took {time.monotonic() - started:.1f} s, and left {queued / MIB:.1f} MiB in the queue")
        assert SURVIVORS[1] + 1 not in cluster.leader_ids(topic)
        cluster.processes[VICTIM].send_signal(signal.SIGTERM if is_graceful else signal.SIGKILL)
        wait_for("the exit", lambda: cluster.processes[VICTIM].poll() is not None, interval=0.05)
        assert wait_for("a write to the other topic", lambda: "offset" in send(cluster, other, SURVIVORS[0])) < 5


def lagging(build: Build) -> None:
    """A node with a slow disk is far behind in one topic, and another node is killed. The other topics continue."""
    stop_beside_backlog(build, [SURVIVORS[0] + 1], is_graceful=False)


def lagging_leader(build: Build) -> None:
    """The same if the slow node leads some of that topic's partitions, and the other node gets SIGTERM."""
    stop_beside_backlog(build, [node + 1 for node in NODES], is_graceful=True)


def hung_stop(build: Build) -> None:
    """A node whose syncs do not return gets SIGTERM, and exits before a supervisor would kill it."""
    with logged_run() as run:
        disks = SlowDisks(run, build)
        cluster = disks.cluster
        topic = cluster.create_topic(PARTITIONS)
        disks.set(Disk(syncs_hang=True), VICTIM)
        cluster.processes[VICTIM].terminate()
        assert wait_for("the exit", lambda: cluster.processes[VICTIM].poll() is not None) < 25
        assert cluster.processes[VICTIM].returncode == 70
        assert wait_for("writes", lambda: writes_all(cluster, topic, SURVIVORS[0])) < 5


def full(build: Build) -> None:
    """Two disks fill under load. Workers drain the queue, retention frees the space, and producers continue."""
    limits = {"soft_free_bytes": "200MiB", "hard_free_bytes": "160MiB"}
    settings = [f"broker.disk.{name}={value}" for name, value in limits.items()]
    settings += ["store.wal_max_bytes=64MiB", "store.blob_file_bytes=32MiB"]
    mount = 'data=${2%.toml}.data; mkdir "$data" && mount -t tmpfs -o size=1g tmpfs "$data" && exec "$0" "$@"'
    with logged_run() as run:
        launchers = dict.fromkeys(NODES, ("unshare", "--mount", "sh", "-c", mount))
        cluster = Cluster(run, replace(build, settings=settings), Conditions(), "anywhere", launchers)
        topic = cluster.create_topic(len(NODES))
        output_of(cluster.command("topic", "update", topic, "--retention", "2s"))
        output_of(cluster.command("queue", "create", "-g", "workers", topic))
        cluster.bench("produce", topic, "--size", RECORD_BYTES, "-n", 20_000, "-d", "5m")
        producer = start(cluster, "producer", "bench", "produce", topic, "--rate", 200, "--duration", "10m")
        for node in SURVIVORS:
            data = Path(f"/proc/{cluster.pids[node]}/root{cluster.path(node, 'data')}")
            status = os.statvfs(data)
            with (data / "filler").open("wb") as filler:
                os.posix_fallocate(filler.fileno(), 0, status.f_bavail * status.f_frsize - 100 * MIB)
        wait_for("DISK_FULL", lambda: all("DISK_FULL" in send(cluster, topic, node) for node in NODES))
        time.sleep(5)
        assert "DISK_FULL" in send(cluster, topic)
        producer.kill()
        start_workers(cluster, topic)
        wait_for("the backlog", lambda: cluster.metric("flotilla_queue_settlements_total") >= 20_000)
        for node in NODES:
            wait_for("a write", partial(lambda node: "offset" in send(cluster, topic, node), node))
        wait_for("a healthy cluster", lambda: not problems(cluster, VICTIM))


if __name__ == "__main__":
    run_cases(__doc__, [bandwidth, kafka, syncs, cpu, hung_reads, hung_syncs, hung_stop, lagging, lagging_leader, full])
