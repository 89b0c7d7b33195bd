"""The scenario for reads from followers."""

import shutil
import time
from collections.abc import Iterator
from dataclasses import replace
from itertools import product
from threading import Thread

from .cluster import NODES, Cluster
from .method import Figures, Options
from .processes import BenchmarkError, wait_until

# The consumer is in the first.
RACKS = [f"zone-{n + 1}" for n in NODES]
RECORDS_PER_SECOND = 2000


def zones(options: Options) -> Figures:
    """the share of consumed bytes that cross zones and the latency, without and with a rack"""
    clients = ["flotilla", "kcat"] if shutil.which("kcat") else ["flotilla"]
    for build in options.builds:
        with options.run("disk") as run:
            configured = replace(build, settings=["kafka.follower_reads=true", *build.settings])
            cluster = Cluster(run, configured, options.conditions, "anywhere", racks=RACKS)
            for client, has_rack in product(clients, (False, True)):
                for title, value in _measure(options, cluster, client, has_rack):
                    yield f"{client} {'with' if has_rack else 'without'} a rack: {title}", build.name, value


def _consumer(cluster: Cluster, client: str, topic: str, has_rack: bool) -> list[object]:
    """A command that prints the timestamp of each record."""
    if client == "kcat":
        rack = ["-X", f"client.rack={RACKS[0]}"] if has_rack else []
        return ["kcat", "-C", "-quo", "beginning", "-b", cluster.kafka_addresses[0], "-t", topic, "-f", "%T\n", *rack]
    rack = ["--rack", RACKS[0]] if has_rack else []
    return [
        cluster.build.directory / "flotilla",
        "--endpoints",
        cluster.addresses[0],
        "consume",
        topic,
        "-f",
        "%d{ms}\n",
        *rack,
    ]


def _measure(options: Options, cluster: Cluster, client: str, has_rack: bool) -> Iterator[tuple[str, float]]:
    topic, seconds = cluster.create_topic(options.partitions or 12), options.size(10, quick=1)
    ages: list[float] = []

    def produce() -> int:
        return int(cluster.bench("produce", topic, "--duration", f"{seconds}s", rate=RECORDS_PER_SECOND)["records"])

    def served() -> list[float]:
        return [cluster.metric("flotilla_fetch_bytes_total", nodes=[n]) for n in NODES]

    def await_records(count: int) -> None:
        wait_until(lambda: len(ages) >= count or consumer.poll() is not None, f"the records of {client}")
        if len(ages) < count:
            raise BenchmarkError(f"{client} exited after {len(ages)} of {count} records")

    backlog, before = produce(), served()
    consumer = cluster.run.start(_consumer(cluster, client, topic, has_rack), "anywhere", {})
    reader = Thread(target=lambda: ages.extend(time.time() * 1000 - int(line) for line in consumer.stdout or ()))
    reader.start()
    try:
        await_records(backlog)
        await_records(backlog + produce())
    finally:
        consumer.kill()
        reader.join()
    local, *remote = (after - earlier for after, earlier in zip(served(), before))
    yield "% of bytes across zones", 100 * sum(remote) / (local + sum(remote))
    latencies = sorted(ages[backlog:])
    for percentile in (50, 99):
        yield f"p{percentile} in ms", latencies[len(latencies) * percentile // 100]
