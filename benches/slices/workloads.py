"""The workloads that run on Flotilla and on the other servers."""

import itertools
import re
import resource
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from signal import SIGCONT, SIGKILL, SIGSTOP, Signals

from . import tools
from .cluster import NODES, Cluster
from .method import Options
from .peers import PEERS, Server, java
from .processes import BenchmarkError, cpu_seconds, output_of, proc_field, wait_until
from .usage import Meter, compiler_seconds

# The figures of one slice, by name.
Sample = dict[str, float]
# A workload prepares a subject, and yields the function that measures one slice.
Slices = Iterator[Callable[[], Sample]]

PARTITIONS = 12
WORKERS = 50
# Per second. Low enough that requests do not queue for the shared core.
LATENCY_RATE = 100
OUTAGE_RATE = 200
IDLE_PARTITIONS = 100
PERF_TEST_RECORDS = 100_000
FILL_SECONDS_MAX = 10
DEEP_JOBS = 100_000
# Records in flight to all queues. RabbitMQ is slower with 1,000 to each of 12.
RABBIT_WINDOW = 2400

_topic_numbers = itertools.count()


@dataclass(frozen=True, eq=False)
class Subject:
    """A server, and how its clients use it."""

    name: str
    server: Cluster | Server
    driver: str
    addresses: Sequence[str]
    options: Options
    topic_flags: Mapping[str, object] = field(default_factory=dict)

    def meter(self) -> Meter:
        return Meter(self.server.pids, self.server.directory)

    @contextmanager
    def topic(self, partitions: int, workers: object = 0, routes: object = 0) -> Iterator[tuple[str, list[int]]]:
        """Yields the name of a new topic, and the index of each partition's leader."""
        if isinstance(self.server, Cluster):
            with self.server.temporary_topic(partitions) as topic:
                for route in (f"r{number}" for number in range(int(str(routes)))):
                    self.server.flotilla("queue", "create", topic, "-g", f"workers-of-{topic}-{route}", "--route", route)
                yield topic, [node_id - 1 for node_id in self.server.leader_ids(topic)]
            return
        topic = f"load{next(_topic_numbers)}"
        request = partial(tools.probe, self.driver, self.addresses, topic=topic, parts=partitions, routes=routes)
        request(mode="create", workers=workers, **self.topic_flags)
        leaders: list[int] = []

        def has_leaders() -> bool:
            with suppress(BenchmarkError):
                leaders.extend(node_id - 1 for node_id in request(mode="leaders"))
            return bool(leaders)

        wait_until(has_leaders, f"the leaders of a topic in {self.name}")
        yield topic, leaders
        request(mode="drop")

    @contextmanager
    def load(self, partitions: int, **flags: object) -> Iterator[tools.Load]:
        """A probe with a new topic."""
        with self.topic(partitions, flags.get("workers", 0), flags.get("routes", 0)) as (topic, leaders):
            if flags.get("mode") == "unbatched" and "workers" not in flags and self.driver in ("flotilla", "nats"):
                addresses = {partition: self.addresses[n] for partition, n in enumerate(leaders)}
                flags |= tools.event_loop(addresses, int(str(flags["producers"])))
            if self.driver == "amqp":
                flags["window"] = max(1, RABBIT_WINDOW // partitions)
            run, placement = self.server.run, self.options.load_placement
            with tools.Load(run, self.driver, self.addresses, placement, topic=topic, parts=partitions, **flags) as load:
                yield load


def _measure(meter: Meter, load: tools.Load, act: Callable[[], tools.Slice]) -> Sample:
    with meter.measuring() as sample:
        start, used = time.monotonic(), cpu_seconds([load.process.pid])
        done = act()
        sample["client"] = (cpu_seconds([load.process.pid]) - used) / (time.monotonic() - start)
        sample |= {"records": done.records, "rate": done.rate, "p50_ms": done.p50_ms, "p99_ms": done.p99_ms}
    load.verify()
    return sample


@contextmanager
def _produce(subject: Subject, partitions: int = PARTITIONS, **flags: object) -> Slices:
    options = subject.options
    seconds = options.latency_seconds if "rate" in flags else options.seconds
    with subject.load(options.partitions or partitions, **flags) as load, subject.meter() as meter:
        yield partial(_measure, meter, load, partial(load.produce, seconds=seconds))


_single_jobs = partial(_produce, partitions=1, mode="unbatched", producers=WORKERS, workers=WORKERS, held=1)


@contextmanager
def _read(subject: Subject) -> Slices:
    options = subject.options
    with subject.load(options.partitions or PARTITIONS) as load, subject.meter() as meter:

        def refill_and_read() -> Sample:
            load.produce(options.read_records, options.seconds)
            return _measure(meter, load, load.verify)

        # Reading a RabbitMQ queue deletes its records.
        if subject.driver == "amqp":
            yield refill_and_read
        else:
            load.produce(options.read_records, FILL_SECONDS_MAX)
            yield partial(_measure, meter, load, load.read)


@contextmanager
def _drain(subject: Subject) -> Slices:
    """Each slice fills a new queue before its workers start."""
    options = subject.options

    def measure() -> Sample:
        with subject.load(options.partitions or 1, mode="backlog", window=4000, workers=WORKERS) as load:
            return {"rate": load.produce(options.size(DEEP_JOBS, quick=5000)).rate}

    yield measure


@contextmanager
def _perf_test(subject: Subject) -> Slices:
    """Each slice is a new JVM. The tool's records have no numbers, so only their count is verified."""
    options, slices = subject.options, itertools.count(1)
    records = options.size(PERF_TEST_RECORDS, quick=2000)

    def children_seconds() -> float:
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    def measure() -> Sample:
        load = ["--topic", topic, "--num-records", records, "--record-size", 1024, "--throughput", -1]
        command = java("-Xmx512M", "org.apache.kafka.tools.ProducerPerformance", *load)
        with meter.measuring() as sample:
            start, used = time.monotonic(), children_seconds()
            report = output_of([*command, "--bootstrap-server", ",".join(subject.addresses)], options.load_placement)
            sample |= {"records": records, "client": (children_seconds() - used) / (time.monotonic() - start)}
        total = re.search(rf"^{records} records sent, ([\d.]+) records/sec.*99th", report, re.MULTILINE)
        stored = tools.probe("kafka", subject.addresses, mode="stored", topic=topic)
        if not total or stored != records * next(slices):
            raise BenchmarkError(f"{subject.name} has {stored} records after this report: {report[-500:]}")
        return sample | {"rate": float(total[1])}

    with subject.topic(options.partitions or PARTITIONS) as (topic, _), subject.meter() as meter:
        yield measure


@contextmanager
def _outage(subject: Subject, signal: Signals) -> Slices:
    """The client has the addresses of the other nodes. Its slice ends when all records are acknowledged."""
    server = subject.server

    def measure() -> Sample:
        with subject.topic(1) as (topic, (leader,)), ThreadPoolExecutor(1) as pool:
            others = [subject.addresses[n] for n in NODES if n != leader]
            flags = {"mode": "paced", "rate": OUTAGE_RATE, "failover": True, "topic": topic}
            with tools.Load(server.run, subject.driver, others, subject.options.load_placement, **flags) as load:
                running = pool.submit(load.produce, seconds=2)
                time.sleep(1)
                server.processes[leader].send_signal(signal)
                try:
                    gap_ms = running.result().gap_ms
                    load.verify()
                finally:
                    if signal == SIGKILL:
                        server.restart(leader)
                    else:
                        server.processes[leader].send_signal(SIGCONT)
                        server.await_ready()
        return {"gap_ms": gap_ms}

    yield measure


@contextmanager
def _memory(subject: Subject) -> Slices:
    seconds, pids = subject.options.idle_seconds, subject.server.pids

    def measure() -> Sample:
        with subject.load(subject.options.partitions or IDLE_PARTITIONS, mode="paced", rate=LATENCY_RATE) as load:
            load.produce(seconds=seconds / 4)
            load.close()
            time.sleep(seconds / 2)
            used, compiling = cpu_seconds(pids), compiler_seconds(pids)
            time.sleep(seconds / 2)
            return {
                "memory_mib": proc_field(pids, "status", "VmRSS") / 1024 / len(pids),
                "idle_percent": 100 * (cpu_seconds(pids) - used) / (seconds / 2) / len(pids),
                "jit": max(0, compiler_seconds(pids) - compiling) / (seconds / 2),
            }

    yield measure


@dataclass(frozen=True)
class Workload:
    title: str
    open: Callable[[Subject], AbstractContextManager[Callable[[], Sample]]]
    # The first one is the default of benches/speed.
    peers: Sequence[str]
    figures: Sequence[str] = ("rate",)
    # The driver of Flotilla's clients.
    driver: str = "flotilla"
    needs_warm_up: bool = True
    slices_max: int = 1000
    # The share of the comparison's time for each subject.
    weight: float = 1


KAFKA = ("kafka-fsync", "kafka-default")
QUEUES = ("rabbit", "nats-always", "nats-default")
SYNCED = ("kafka-fsync", "nats-always", "rabbit")
NATS_FIRST = ("nats-always", "nats-default", *KAFKA, "rabbit")
LATENCY = ("p50_ms", "p99_ms")

# In the order in which they run: memory needs new servers, and a restarted JVM is cold.
WORKLOADS = {
    "memory": Workload(
        "Idle after light load", _memory, SYNCED, ("memory_mib", "idle_percent"), needs_warm_up=False, slices_max=1
    ),
    "produce": Workload("Batched produce", _produce, list(PEERS)),
    "produce-1": Workload("Batched produce to one partition", partial(_produce, partitions=1, window=4000), KAFKA),
    "produce-small": Workload("Batched produce of 100 bytes", partial(_produce, size=100), KAFKA),
    "kafka-produce": Workload("Batched produce, Kafka client", _produce, KAFKA, driver="kafka"),
    "perf-test": Workload("`kafka-producer-perf-test`", _perf_test, KAFKA, driver="kafka", slices_max=6, weight=2),
    "producers-100": Workload("100 unbatched producers", partial(_produce, mode="unbatched", producers=100), NATS_FIRST),
    "producers-1000": Workload("1,000 unbatched producers", partial(_produce, mode="unbatched", producers=1000), NATS_FIRST),
    "transactions": Workload(
        "Transactions of one record, 30 producers",
        partial(_produce, mode="unbatched", producers=30, transactional=True),
        ("kafka-fsync",),
        driver="kafka",
    ),
    "read": Workload("Catch-up read", _read, SYNCED),
    "kafka-read": Workload("Catch-up read, Kafka client", _read, ("kafka-fsync",), driver="kafka"),
    "latency": Workload(
        "Produce latency", partial(_produce, partitions=1, mode="paced", rate=LATENCY_RATE), NATS_FIRST, LATENCY
    ),
    "queue": Workload("Work queue, 50 workers", partial(_produce, partitions=1, window=4000, workers=WORKERS), QUEUES),
    "queue-1": Workload(
        "Work queue, one job per worker", partial(_produce, partitions=1, window=4000, workers=WORKERS, held=1), QUEUES
    ),
    "single": Workload("Single jobs, sent and run one at a time", _single_jobs, QUEUES),
    "single-http": Workload("Single jobs, over HTTP in Flotilla", _single_jobs, QUEUES, driver="http"),
    "deep": Workload(f"Draining a queue of {DEEP_JOBS:,} jobs", _drain, QUEUES, needs_warm_up=False, slices_max=3, weight=2),
    "delivery": Workload(
        "Latency until a worker has the job",
        partial(_produce, partitions=1, mode="paced", rate=LATENCY_RATE, workers=WORKERS, until="delivery"),
        QUEUES,
        LATENCY,
    ),
    **{
        name: Workload(
            title, partial(_outage, signal=signal), SYNCED, ("gap_ms",), needs_warm_up=False, slices_max=5, weight=1.5
        )
        for name, title, signal in (("silent", "Outage, silent leader", SIGSTOP), ("killed", "Outage, killed leader", SIGKILL))
    },
}
UNITS = {
    "rate": "records/s",
    "p50_ms": "p50 in ms",
    "p99_ms": "p99 in ms",
    "gap_ms": "ms",
    "memory_mib": "MiB per node",
    "idle_percent": "% of a core per node",
}
COUNTS = {"cpu_us": "µs of CPU time per record", "written": "bytes written per record", "fsyncs": "fsyncs per record"}
SHARES = {"usage": "cores used by the nodes", "client": "cores used by the client", "jit": "cores used by JIT compilers"}
