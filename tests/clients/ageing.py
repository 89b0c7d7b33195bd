"""Short-lived clients of both protocols on three small nodes with rolling restarts. No resource may keep growing."""

import os
import shutil
import statistics
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count
from pathlib import Path

import confluent_kafka
import pytest

from faults import is_running, stop_node
from nodes import Nodes

MIB = 1 << 20
MEMORY_BYTES = 1024 * MIB
VOLUME_BYTES = 2048 * MIB
SECONDS = 60 * float(os.environ.get("FLOTILLA_TEST_MINUTES", "30"))
# Slightly more than ten volumes in 30 minutes.
BYTES_PER_SECOND = 12 * MIB
VALUE_BYTES = 64 << 10
TURNS = 9
# A single restart time varies by more than the tolerance. More turns would shorten the uptime in which a leak can show.
RESTARTS_PER_TURN = 12
RESTART_PAUSE_SECONDS = 2
TOLERANCE = 1.15
NODES = (1, 2, 3)
EVENT_PARTITIONS = 2
SEAL_SECONDS = 30
SETTINGS = f"""
    [limits]
    memory_bytes = "1GiB"
    [store]
    wal_max_bytes = "64MiB"
    blob_file_bytes = "32MiB"
    [broker]
    producer_expiry = "5m"
    [broker.disk]
    soft_free_bytes = "512MiB"
    hard_free_bytes = "256MiB"
    [broker.groups]
    offsets_expiry = "1m"
    [broker.transactions]
    id_expiry = "5m"
    [archive]
    interval = "5s"
    retention = "1m"
    seal_after = "{SEAL_SECONDS}s"
"""


class Run:
    def __init__(self, nodes: Nodes) -> None:
        self.nodes = nodes
        self.start = time.monotonic()
        self.has_failed = False
        self.committed: list[str] = []
        self.written_bytes = 0
        # By name: the third of the run, and the value.
        self.samples: dict[str, list[tuple[int, float]]] = {}

    def rounds(self) -> Iterator[int]:
        for number in count():
            if self.has_failed or self.elapsed() >= SECONDS:
                return
            yield number

    def elapsed(self) -> float:
        return time.monotonic() - self.start

    def sample(self, name: str, value: float) -> None:
        self.samples.setdefault(name, []).append((min(int(3 * self.elapsed() / SECONDS), 2), value))

    def pid(self, node: int) -> int:
        return int((_directory(self.nodes, node) / "pid").read_text().split()[0])

    def guard(self, work: Callable[["Run"], None]) -> None:
        try:
            work(self)
        except BaseException:
            self.has_failed = True
            raise


def _directory(nodes: Nodes, node: int) -> Path:
    return nodes.directory / f"state/node-{node}"


def write_bulk(run: Run) -> None:
    errors: list[object] = []
    producer = confluent_kafka.Producer({"bootstrap.servers": run.nodes.bootstrap, "enable.idempotence": True})
    value = os.urandom(VALUE_BYTES)

    def count_delivery(error: object, _: object) -> None:
        if error:
            errors.append(error)
        run.written_bytes += VALUE_BYTES

    for number in run.rounds():
        producer.produce("bulk", value, partition=number % 6, on_delivery=count_delivery)
        producer.poll(0)
        while len(producer) > 1000:
            producer.poll(0.1)
        time.sleep(max(0.0, number * VALUE_BYTES / BYTES_PER_SECOND - run.elapsed()))
    assert producer.flush(120) == 0
    assert errors == []


def use_kafka_clients(run: Run) -> None:
    for number in run.rounds():
        name = f"kafka-{number}"
        producer = confluent_kafka.Producer({"bootstrap.servers": run.nodes.bootstrap, "transactional.id": name})
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce("events", name.encode())
        producer.flush()
        if number % 3:
            producer.commit_transaction()
            run.committed.append(name)
        else:
            producer.abort_transaction()
        settings = {"bootstrap.servers": run.nodes.bootstrap, "group.id": name, "auto.offset.reset": "earliest"}
        consumer = confluent_kafka.Consumer(dict(settings))
        consumer.subscribe(["events"])
        assert consumer.poll(120) is not None
        consumer.close()


def use_grpc_clients(run: Run) -> None:
    cli = run.nodes.cli
    for number in run.rounds():
        name, jobs = f"grpc-{number}", "".join(f"{job}\n" for job in range(20))
        cli(f"produce events --transactional-id {name}", f"{name}\n")
        run.committed.append(name)
        cli(f"consume events -g {name} -n 1")
        cli(f"token create {name} --lifetime 1m")
        cli(f"topic create {name} -p 3")
        cli(f"produce {name} --deliver-after 1s", jobs)
        received = cli(f"queue receive {name} -g workers-{number} --ack -n 20")
        assert sorted(received.split()) == sorted(jobs.split())
        cli(f"topic delete {name} --yes")


def restart_nodes(run: Run) -> None:
    for turn in range(TURNS):
        due = (turn + 0.5) * SECONDS / TURNS
        for _ in range(RESTARTS_PER_TURN):
            for _ in run.rounds():
                if run.elapsed() >= due:
                    break
                time.sleep(0.1)
            else:
                return
            _restart(run, NODES[turn % len(NODES)])
            due = run.elapsed() + RESTART_PAUSE_SECONDS


def _restart(run: Run, node: int) -> None:
    pids = {member: run.pid(member) for member in NODES}
    assert all(map(is_running, pids.values())), f"a node has exited: {pids}"
    # The speed of a shared machine varies by more than the tolerance. With all nodes running, the command does the same
    # work at any age, so its time is the reference.
    reference = _seconds_until_ready(run)
    stop_node(run.nodes, str(node))
    seconds = _seconds_until_ready(run)
    print(f"at {run.elapsed():.0f} s: node {node} restarted in {seconds:.2f} s, reference {reference:.2f} s", flush=True)
    run.sample("relative restart time", seconds / reference)


def _seconds_until_ready(run: Run) -> float:
    started = time.monotonic()
    run.nodes.control("up")
    return time.monotonic() - started


def measure(run: Run) -> None:
    for _ in run.rounds():
        for node in NODES:
            run.sample("disk MiB", shutil.disk_usage(_directory(run.nodes, node) / "data").used / MIB)
            # The node may be restarting.
            with suppress(OSError, KeyError, IndexError):
                process = Path(f"/proc/{run.pid(node)}")
                status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
                assert int(status["VmHWM"].split()[0]) << 10 < MEMORY_BYTES
                run.sample("memory MiB", int(status["VmRSS"].split()[0]) >> 10)
                run.sample("open files", len(list((process / "fd").iterdir())))
        sizes = list(_file_sizes(run.nodes.directory / "bucket"))
        run.sample("bucket MiB", sum(sizes) / MIB)
        # The topic `events` keeps all of its records, so each of its partitions gains a chunk per seal.
        run.sample("other bucket objects", len(sizes) - EVENT_PARTITIONS * run.elapsed() / SEAL_SECONDS)
        time.sleep(1)


def _file_sizes(root: Path) -> Iterator[int]:
    for directory, _, names in os.walk(root):
        for name in names:
            with suppress(FileNotFoundError):
                yield Path(directory, name).stat().st_size


@pytest.fixture
def small_nodes(tmp_path: Path) -> Iterator[Nodes]:
    nodes = Nodes(tmp_path)
    bucket = nodes.directory / "bucket"
    bucket.mkdir(parents=True)
    nodes.settings = f'{SETTINGS}url = "file://{bucket}"'
    for node in NODES:
        volume = _directory(nodes, node) / "data"
        volume.mkdir(parents=True)
        subprocess.check_call(["mount", "-t", "tmpfs", "-o", f"size={VOLUME_BYTES},mode=700", "volume", volume])
    try:
        nodes.start()
        yield nodes
    finally:
        nodes.control("down")
        shutil.rmtree(bucket)


def test_resources_stop_growing(small_nodes: Nodes) -> None:
    small_nodes.cli("topic create bulk -p 6 --retention-bytes 32MiB")
    small_nodes.cli(f"topic create events -p {EVENT_PARTITIONS}")
    small_nodes.cli("produce events", "first\n")
    run = Run(small_nodes)
    workers = (write_bulk, use_kafka_clients, use_grpc_clients, restart_nodes, measure)
    with ThreadPoolExecutor(len(workers)) as pool:
        list(pool.map(run.guard, workers))

    small_nodes.cli("cluster health --exit-when-healthy --timeout 2m")
    small_nodes.cli("archive flush")
    small_nodes.cli("archive verify --full")
    assert Counter(small_nodes.cli("consume events --until-end").split()) == Counter(["first", *run.committed])
    print(f"{run.written_bytes / VOLUME_BYTES:.1f} volumes written, {len(run.committed)} transactions committed")
    growing = []
    for name, samples in run.samples.items():
        middle, last = (statistics.mean(value for at, value in samples if at == third) for third in (1, 2))
        print(f"{name}: {middle:.1f} in the middle third, {last:.1f} in the last, at most {max(v for _, v in samples):.1f}")
        if last > middle * TOLERANCE:
            growing.append(name)
    assert growing == []
    assert run.written_bytes >= 10 * VOLUME_BYTES * SECONDS / 1800
