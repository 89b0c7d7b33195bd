"""Scenarios for a cluster that has more work than it can do at once."""

import time

from .cluster import Cluster
from .features import PARTITIONS
from .method import Figures, Options
from .processes import proc_field, wait_until


def overload(options: Options) -> Figures:
    """rate, elections and memory while three times the maximum rate is offered"""
    usual, lasting = (("--duration", f"{options.size(seconds, quick=1)}s") for seconds in (10, 300))
    for build in options.builds:
        with options.run("disk") as run:
            cluster = Cluster(run, build, options.conditions, "anywhere")
            # Retention keeps the disk from filling up.
            cluster.flotilla("topic", "create", "load", "--partitions", PARTITIONS, "--retention-bytes", "256MiB")
            peak = cluster.bench("produce", "load", "--warm-up", f"{options.size(2, quick=0)}s", *usual)["reached_rate"]
            elections = cluster.metric("flotilla_raft_elections_total")
            report = cluster.bench("produce", "load", "--linger", "5ms", *lasting, rate=round(3 * peak))
            yield "elections", build.name, cluster.metric("flotilla_raft_elections_total") - elections
            yield "longest gap in ms", build.name, report["longest_gap_ms"]
            yield (
                "MiB of the largest node",
                build.name,
                max(proc_field([pid], "status", "VmHWM") for pid in cluster.pids) / 1024,
            )
            yield "rate, relative to the maximum before", build.name, report["reached_rate"] / peak
            # Unlike the first load, this one also runs while retention deletes data.
            after = cluster.bench("produce", "load", *usual)["reached_rate"]
            yield "rate, relative to the maximum afterwards", build.name, report["reached_rate"] / after


def catchup(options: Options) -> Figures:
    """produce latency at 1,000 records/s, before and while a restarted node catches up on 1 GiB"""
    for build in options.builds:
        with options.run("disk") as run:
            yield from _catch_up(options, Cluster(run, build, options.conditions, "anywhere"))


def _catch_up(options: Options, cluster: Cluster) -> Figures:
    steady, missed, name = cluster.create_topic(1), cluster.create_topic(PARTITIONS), cluster.build.name
    meanwhile: list[dict[str, float]] = []

    def latency(seconds: int) -> dict[str, float]:
        return dict(cluster.bench("produce", steady, "--duration", f"{seconds}s", rate=1000)["latency_us"])

    def measure_until_current() -> bool:
        """Asks the leaders, because the metric of the lag is seconds old."""
        meanwhile.append(latency(options.size(2, quick=1)))
        states = cluster.flotilla("topic", "describe", missed, "--partitions")
        return all(len({replica["match_index"] for replica in state["replicas"]}) == 1 for state in states)

    before = latency(options.size(10, quick=1))
    follower = cluster.leader_ids(steady)[0] % len(cluster.addresses)
    cluster.kill(follower)
    cluster.bench("produce", missed, "--records", options.size(1024, quick=8) * 1024, "--duration", "4m")
    start = time.monotonic()
    cluster.start(follower)
    wait_until(measure_until_current, "the node to catch up")
    yield "seconds to catch up, at most", name, time.monotonic() - start
    for percentile in ("p50", "p99"):
        yield f"{percentile} in ms, before", name, before[percentile] / 1000
        yield f"{percentile} in ms, in the worst slice", name, max(each[percentile] for each in meanwhile) / 1000
