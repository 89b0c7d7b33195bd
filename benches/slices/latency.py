"""Scenarios that measure latency when the CPU is not the limit."""

from statistics import median

from . import tools
from .cluster import Cluster, Conditions
from .method import Figures, Options, alternate


def pipelining(options: Options) -> Figures:
    """p50 of 16 unbatched producers against one, with 20 ms between nodes"""
    conditions, counts = options.conditions_or(Conditions(peer_delay_ms=20)), options.producers or (16,)
    with options.run("memory") as run:
        loads: dict[tuple[str, int], tools.Load] = {}
        for build in options.builds:
            cluster = Cluster(run, build, conditions, "anywhere")
            topic = cluster.create_topic(options.partitions or 1)
            loads |= {(build.name, producers): cluster.load(topic, producers, "anywhere") for producers in (1, *counts)}

        def measure(subject: tuple[str, int]) -> float:
            return loads[subject].produce(40 * subject[1]).p50_ms

        alternate(list(loads), 1, measure)  # warm-up
        slices = alternate(list(loads), options.size(6, quick=1), measure)
    for (name, producers), p50s in slices.items():
        yield f"p50 in ms, {producers:,} in flight", name, median(p50s)
        if producers > 1:
            yield f"p50 of {producers:,} producers relative to one", name, median(p50s) / median(slices[name, 1])


def queue(options: Options) -> Figures:
    """latency at 1,000 records/s until one of 50 workers has the record, against RabbitMQ quorum queues"""
    partitions = options.partitions or 1
    with options.run("disk") as run:
        rabbit = tools.Peer(run, "rabbit", "", "server-core")
        rabbit.call("topic", "load", partitions)
        subjects = [("amqp", tuple(rabbit.addresses), "load")]
        for build in options.builds:
            cluster = Cluster(run, build, options.conditions, "server-core")
            subjects.append(("flotilla", tuple(cluster.addresses), cluster.create_topic(partitions)))

        def measure(subject: tuple[str, tuple[str, ...], str]) -> dict[str, float]:
            driver, addresses, topic = subject
            load = {"rate": 1000, "secs": options.size(4, quick=1), "workers": 50, "held": 40, "until": "delivery"}
            report = tools.probe(driver, addresses, "load-core", mode="queue", topic=topic, parts=partitions, **load)
            return {percentile: report[f"{percentile}_ms"] for percentile in ("p99", "p50")}

        alternate(subjects, 1, measure)  # warm-up
        slices = alternate(subjects, options.size(7, quick=1), measure)
    for percentile in ("p99", "p50"):
        rabbit_ms, *latencies = (median(each[percentile] for each in slices[subject]) for subject in subjects)
        for build, latency_ms in zip(options.builds, latencies):
            yield f"{percentile} relative to RabbitMQ", build.name, latency_ms / rabbit_ms
            yield f"{percentile} in ms", build.name, latency_ms
            yield f"{percentile} of RabbitMQ in ms", build.name, rabbit_ms
