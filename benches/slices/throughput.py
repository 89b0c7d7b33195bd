"""Scenarios that measure batched throughput with delays, against the same build without them."""

import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cache, partial
from statistics import mean

from . import tools
from .cluster import Cluster, Conditions
from .method import Figures, Options, alternate

# Returns the records per second of one slice.
Workload = Callable[[Cluster], float]


def idle(options: Options) -> Figures:
    """batched produce over 2 ms with 1,000 idle connections per node, against none"""
    given = options.conditions_or(Conditions(client_delay_ms=2, idle_connections=1000))
    variants = {
        "no idle connections": replace(given, idle_connections=0),
        f"{given.idle_connections:,} idle connections": given,
    }
    return _compare(options, variants, {"produce": partial(_bench, options, options.partitions or 1, ["produce"])}, slices=4)


def fsync(options: Options) -> Figures:
    """batched produce with 5 ms added to each fsync, against none"""
    given = options.conditions_or(Conditions(fsync_delay_ms=5))
    variants = {"no fsync delay": replace(given, fsync_delay_ms=0), f"fsync delay of {given.fsync_delay_ms:g} ms": given}
    return _compare(options, variants, {"produce": partial(_bench, options, options.partitions or 12, ["produce"])}, slices=4)


def delays(options: Options) -> Figures:
    """other workloads and healing with 2 ms to clients, 2 ms between nodes, or 5 ms per fsync, against none"""
    given = options.conditions_or(Conditions(client_delay_ms=2, peer_delay_ms=2, fsync_delay_ms=5))
    none = replace(given, client_delay_ms=0, peer_delay_ms=0, fsync_delay_ms=0)
    variants = {
        "no delay": none,
        f"client delay of {given.client_delay_ms:g} ms": replace(none, client_delay_ms=given.client_delay_ms),
        f"peer delay of {given.peer_delay_ms:g} ms": replace(none, peer_delay_ms=given.peer_delay_ms),
        f"fsync delay of {given.fsync_delay_ms:g} ms": replace(none, fsync_delay_ms=given.fsync_delay_ms),
    }
    partitions, records = options.partitions or 1, options.size(200_000, quick=5000)

    def open_load(driver: str, cluster: Cluster, topic: str) -> tools.Load:
        addresses = cluster.kafka_addresses if driver == "kafka" else cluster.addresses
        return tools.Load(cluster.run, driver, addresses, "anywhere", topic=topic, parts=partitions, window=_window(partitions))

    @cache
    def filled(driver: str, cluster: Cluster) -> tools.Load:
        load = open_load(driver, cluster, cluster.create_topic(partitions))
        load.produce(records)
        return load

    def fetch(driver: str, cluster: Cluster) -> float:
        return filled(driver, cluster).read().rate

    def kafka_produce(cluster: Cluster) -> float:
        with cluster.temporary_topic(partitions) as topic, open_load("kafka", cluster, topic) as load:
            return load.produce(seconds=_slice_ms(options) / 1000).rate

    def heal(cluster: Cluster) -> float:
        started = time.monotonic()
        cluster.replace_disk(0)
        return 2 * records / (time.monotonic() - started)

    workloads: dict[str, Workload] = {
        "fetch": partial(fetch, "flotilla"),
        "queue": partial(_bench, options, partitions, ["queue", "--workers", "50", "--concurrency", "40"]),
        "transactions": partial(
            _bench, options, partitions, ["produce", "--transactional-id", "load", "--commit-every", "100ms"]
        ),
        "Kafka produce": kafka_produce,
        "Kafka fetch": partial(fetch, "kafka"),
        # Last, because it moves the leaders. It copies the two topics that were fetched.
        "healing": heal,
    }
    return _compare(options, variants, workloads, slices=2)


def _compare(options: Options, variants: Mapping[str, Conditions], workloads: Mapping[str, Workload], slices: int) -> Figures:
    """Each build has a cluster per variant. The first variant is the baseline."""
    baseline = next(iter(variants))
    with options.run("disk") as run:
        clusters = {
            (variant, build.name): Cluster(run, build, conditions, "anywhere")
            for variant, conditions in variants.items()
            for build in options.builds
        }
        for title, workload in workloads.items():
            rates = alternate(list(clusters.values()), options.size(slices, quick=1), workload)
            for (variant, name), cluster in clusters.items():
                rate = mean(rates[cluster])
                yield f"{title}, {variant}: records/s", name, rate
                if variant != baseline:
                    yield f"{title}, {variant}: relative to none", name, rate / mean(rates[clusters[baseline, name]])


def _bench(options: Options, partitions: int, words: list[str], cluster: Cluster) -> float:
    """One slice of `flotilla bench`."""
    duration_ms = _slice_ms(options)
    load = ["--window", _window(partitions), "--warm-up", f"{duration_ms // 4}ms", "--duration", f"{duration_ms}ms"]
    with cluster.temporary_topic(partitions) as topic:
        report = cluster.bench(*words, topic, *load)
        cluster.verify(topic, report["records"])
    return float(report["reached_rate"])


def _slice_ms(options: Options) -> int:
    return options.size(2000, quick=500)


def _window(partitions: int) -> int:
    """Records in flight per partition, as in scripts/bench."""
    return 4000 if partitions == 1 else 1000
