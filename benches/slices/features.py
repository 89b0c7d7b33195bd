"""Scenarios for the cost of features, and for the use of the disk. Their load is `flotilla bench`."""

import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from .cluster import NODES, Build, Cluster, Conditions
from .estimates import ratios
from .method import Figures, Options, alternate
from .processes import Run, output_of, proc_field

PARTITIONS = 12
MIB = 1 << 20
# For `amplification`, by retention: records per second, and their size.
LOADS = {"365d": (10, 16 << 10), "20s": (50, 64 << 10)}


@dataclass(frozen=True)
class Feature:
    """In its settings and flags, {0} is a directory with certificates."""

    title: str
    settings: Sequence[str] = ()
    flags: Sequence[str] = ()
    partitions: int = PARTITIONS
    conditions: Conditions = field(default_factory=Conditions)


TLS = ("tls.certificate={0}/node.crt", "tls.key={0}/node.key", "tls.ca={0}/ca.crt", "tls.require=none")
FEATURES = (
    Feature("TLS for clients and between nodes", TLS, ("--cafile", "{0}/ca.crt")),
    Feature("transactions of 100 ms", flags=("--transactional-id", "load", "--commit-every", "100ms")),
    # Small chunks, so that the slices include sealing.
    Feature("an archive in a directory", ("archive.url=file://{0}", "archive.interval=5s", "archive.chunk_bytes=8MiB")),
    Feature("every batch traced, without a collector", ("telemetry.traces.sample_ratio=1.0",)),
    Feature("1,000 partitions", partitions=1000),
    Feature("5 ms added to each fsync", conditions=Conditions(fsync_delay_ms=5)),
    Feature("2 ms between the nodes", conditions=Conditions(peer_delay_ms=2)),
)


class Producer:
    """A cluster with a feature, and its topic."""

    def __init__(self, run: Run, options: Options, build: Build, feature: Feature) -> None:
        directory = run.directory / f"files-{build.name}"
        if feature.settings:
            directory.mkdir()
            for words in (["ca"], ["node", "node", "127.0.0.1"]):
                output_of([build.directory / "flotilla", "cert", *words, "--dir", directory])
        build = replace(build, settings=[*(each.format(directory) for each in feature.settings), *build.settings])
        self.cluster = Cluster(run, build, options.conditions_or(feature.conditions), options.server_placement)
        self.topic = self.cluster.create_topic(options.size(feature.partitions, quick=min(feature.partitions, 30)))
        self.options, self.flags, self.records = options, [flag.format(directory) for flag in feature.flags], 0

    def produce(self) -> float:
        load = ["--window", 1000, "--duration", f"{round(1000 * self.options.seconds)}ms", *self.flags]
        report = self.cluster.bench("produce", self.topic, *load, placement=self.options.load_placement)
        self.records += report["records"]
        return float(report["reached_rate"])


def features(options: Options) -> Figures:
    """batched produce with TLS, transactions, an archive, traces, many partitions or delays, against none; healing"""
    for feature in FEATURES:
        with options.run("disk") as run:
            pairs = [[Producer(run, options, build, each) for each in (feature, Feature("none"))] for build in options.builds]
            producers = [producer for pair in pairs for producer in pair]
            alternate(producers, options.size(2, quick=0), Producer.produce)  # warm-up
            rates = alternate(producers, min(options.slices, 8), Producer.produce)
            for producer in producers:
                producer.cluster.verify(producer.topic, producer.records)
        for build, (changed, plain) in zip(options.builds, pairs):
            yield f"Batched produce with {feature.title}, relative to none", build.name, ratios(rates[changed], rates[plain])
    yield from _healing(options)


def _healing(options: Options) -> Figures:
    mib = options.size(1024, quick=8)

    def heal(cluster: Cluster) -> float:
        start = time.monotonic()
        cluster.replace_disk(0)
        return time.monotonic() - start

    with options.run("disk") as run:
        clusters = [Cluster(run, build, options.conditions, options.server_placement) for build in options.builds]
        topics = {cluster: cluster.create_topic(PARTITIONS) for cluster in clusters}
        for cluster, topic in topics.items():
            cluster.bench("produce", topic, "--records", mib * 1024, "--duration", "4m")
        for cluster, seconds in alternate(clusters, min(options.slices, 3), heal).items():
            cluster.verify(topics[cluster], mib * 1024)
            yield f"Seconds until a node that lost {mib:,} MiB has healed", cluster.build.name, seconds


def amplification(options: Options) -> Figures:
    """bytes written per produced byte and disk use, with small commits and mixed retention"""
    seconds = options.size(180, quick=2)
    produced = seconds * sum(rate * size for rate, size in LOADS.values())
    for build in options.builds:
        with options.run("disk") as run, ThreadPoolExecutor() as pool:
            cluster = Cluster(run, build, options.conditions, "anywhere")
            before, loads = _written(cluster), []
            for retention, (rate, size) in LOADS.items():
                cluster.flotilla("topic", "create", retention, "--partitions", 1, "--retention", retention)
                load = ["--rate", rate, "--window", 1, "--size", size, "--records", rate * seconds, "--duration", "1h"]
                loads.append(pool.submit(cluster.flotilla, "bench", "produce", retention, *load))
            highest = 0.0
            while not all(load.done() for load in loads):
                highest = max(highest, _stored_mib(cluster.directory))
                time.sleep(1)
            retained, _ = (load.result()["records"] for load in loads)
            # The short retention, and the time within which its space is to return.
            time.sleep(options.size(20 + 60, quick=1))
            for target, count in (_written(cluster) - before).items():
                yield f"bytes written {target} per byte and node", build.name, count / produced / len(NODES)
            yield "MiB per node, highest", build.name, highest
            yield "MiB per node, after the load", build.name, _stored_mib(cluster.directory)
            yield "MiB retained", build.name, retained * LOADS["365d"][1] / MIB
            cluster.verify("365d", retained)


def _written(cluster: Cluster) -> Counter[str]:
    """The disk's count is in whole pages."""
    fields = {"to files": "wchar", "to the disk": "write_bytes"}
    return Counter({target: proc_field(cluster.pids, "io", name) for target, name in fields.items()})


def _stored_mib(directory: Path) -> float:
    total = 0
    for path in directory.glob("*.data/**/*"):
        with suppress(FileNotFoundError):
            total += path.stat().st_size
    return total / MIB / len(NODES)
