"""Scenarios that measure what a record costs when the CPU is the limit."""

from collections import Counter
from dataclasses import dataclass

from . import tools
from .cluster import Build, Cluster
from .method import Figures, Options, alternate
from .processes import cpu_seconds, running_half_the_time, server_core_idle_seconds, thread_nanoseconds

PARTITIONS = 12
PRODUCERS = (100, 1000)
# Prefixes of thread names.
THREAD_GROUPS = {"client": ("server",), "Raft": ("raft",), "store": ("store", "rocksdb")}


@dataclass(frozen=True)
class Schedule:
    """Numbers of records, except for `slices`."""

    warm_up: int
    slices: int
    slice: int

    @classmethod
    def of(cls, options: Options, producers: int) -> "Schedule":
        records = max(1000, 4 * producers)
        slices = options.size(max(25, 60_000 // records), quick=2)
        # 150 MB fill the caches.
        return cls(options.size(150_000, quick=records), slices, records)

    @property
    def measured(self) -> int:
        return self.slices * self.slice


def cpu(options: Options) -> Figures:
    """CPU time per unbatched record, against a minimal replicated log"""
    for producers in options.producers or PRODUCERS:
        for title, build, value in _cpu(options, producers):
            yield f"{producers:,} producers: {title}", build, value


def _cpu(options: Options, producers: int) -> Figures:
    schedule = Schedule.of(options, producers)
    with options.run("memory") as run:
        floor = tools.Floor(run, "server-core")
        flags = tools.event_loop(dict(enumerate(floor.addresses)), producers)
        floor_load = tools.Load(run, "floor", floor.addresses, "server-core", **flags)
        clusters = [Cluster(run, build, options.conditions, "server-core") for build in options.builds]
        loads = [each.load(each.create_topic(options.partitions or PARTITIONS), producers, "server-core") for each in clusters]
        for load in (floor_load, *loads):
            load.produce(schedule.warm_up)

        def measure(load: tools.Load) -> Counter[str]:
            before = _clocks(floor, load)
            retries = load.produce(schedule.slice).retries
            return _clocks(floor, load) - before + Counter(retries=retries)

        # A node's usage includes the slices of the others, in which it finishes its background work.
        before = [_usage(cluster) for cluster in clusters]
        slices = alternate([floor_load, *loads], schedule.slices, measure)
        used = [_usage(cluster) - start for cluster, start in zip(clusters, before)]

    floor_us = sum(each["floor"] for each in slices[floor_load]) / schedule.measured
    for build, load, usage in zip(options.builds, loads, used):
        usage = sum(slices[load], usage)
        total_us = (usage["nodes"] + usage["idle"]) / schedule.measured
        yield "CPU time relative to the floor", build.name, total_us / floor_us
        yield "µs per record", build.name, total_us
        for group in THREAD_GROUPS:
            yield f"µs in {group} threads", build.name, usage[group] / schedule.measured
        yield "µs of idle core", build.name, usage["idle"] / schedule.measured
        yield "µs of the floor", build.name, floor_us
        yield "µs of the load generator", build.name, usage["load"] / schedule.measured
        if usage["entries"]:
            yield "records per Raft entry", build.name, usage["proposals"] / usage["entries"]
        yield "retries", build.name, usage["retries"]


def _clocks(floor: tools.Floor, load: tools.Load) -> Counter[str]:
    """Microseconds."""
    seconds = {"floor": cpu_seconds(floor.pids), "load": cpu_seconds([load.process.pid]), "idle": server_core_idle_seconds()}
    return Counter({name: round(value * 1e6) for name, value in seconds.items()})


def _usage(cluster: Cluster) -> Counter[str]:
    """Microseconds of CPU time, and counts of proposals and entries."""
    usage = Counter(
        proposals=round(cluster.metric("flotilla_raft_proposals_total")),
        entries=round(cluster.metric("flotilla_raft_proposed_entries_total")),
        nodes=round(cpu_seconds(cluster.pids) * 1e6),
    )
    threads = thread_nanoseconds(cluster.pids)
    for group, prefixes in THREAD_GROUPS.items():
        usage[group] = sum(used for name, used in threads.items() if name.startswith(prefixes)) // 1000
    return usage


def reads(options: Options) -> Figures:
    """CPU time to read unbatched records, against batched ones"""
    records, slices = options.size(200_000, quick=5000), options.size(6, quick=1)
    partitions = options.partitions or PARTITIONS
    with options.run("memory") as run:
        topics = []
        for build in options.builds:
            cluster = Cluster(run, build, options.conditions, "server-core")
            unbatched = cluster.load(cluster.create_topic(partitions), (options.producers or PRODUCERS)[0], "load-core")
            topic = cluster.create_topic(partitions)
            for load in (unbatched, tools.Load(run, "flotilla", cluster.addresses, "load-core", topic=topic, parts=partitions)):
                load.produce(records)
                topics.append((cluster, load))

        def measure(subject: tuple[Cluster, tools.Load]) -> float:
            cluster, load = subject
            before = cpu_seconds(cluster.pids)
            load.read()
            return cpu_seconds(cluster.pids) - before

        alternate(topics, 1, measure)  # warm-up
        costs = [sum(seconds) / (slices * records) * 1e6 for seconds in alternate(topics, slices, measure).values()]
    for build, unbatched_us, batched_us in zip(options.builds, costs[::2], costs[1::2]):
        yield "CPU time of unbatched relative to batched records", build.name, unbatched_us / batched_us
        yield "µs per unbatched record", build.name, unbatched_us
        yield "µs per batched record", build.name, batched_us


def starved(options: Options) -> Figures:
    """1,000 active partitions on half a core"""
    # One cluster at a time, because the heartbeats of a waiting one would use the same core.
    for build in options.builds:
        yield from _starved(options, build)


def _starved(options: Options, build: Build) -> Figures:
    def counts() -> tuple[float, float, float]:
        control, data = (cluster.metric("flotilla_server_link_frames_total", f'lane="{lane}"') for lane in ("control", "data"))
        return control, data, cluster.metric("flotilla_raft_elections_total")

    with options.run("disk") as run:
        cluster = Cluster(run, build, options.conditions, "server-core")
        topic = cluster.create_topic(options.partitions or 1000)
        before = counts()
        with running_half_the_time(cluster.processes):
            # Records that time out are a result here, not an error.
            load = ["produce", topic, "--rate", 0, "--duration", f"{options.size(30, quick=5)}s"]
            report = cluster.flotilla("bench", *load, placement="load-core")
        control, data, elections = (after - start for after, start in zip(counts(), before))
        cluster.verify(topic, report["records"])
    yield "records/s", build.name, report["reached_rate"]
    yield "control frames per append frame", build.name, control / data
    yield "elections", build.name, elections
    yield "records without an acknowledgement", build.name, report["failed"] + report["unknown"]
