"""The scenario that measures latency when the network is the limit."""

from dataclasses import replace

from . import tools
from .cluster import Cluster, Conditions
from .estimates import ratios
from .method import Figures, Options, alternate


def pipelining(options: Options) -> Figures:
    """p50 of 16 unbatched producers against one, with 20 ms or 12 to 28 ms between nodes, also with slow fsyncs"""
    given = options.conditions_or(Conditions(peer_delay_ms=20, peer_jitter_ms=8, fsync_delay_ms=5))
    delay, jitter = given.peer_delay_ms or 0, given.peer_jitter_ms or 0
    varying = f"{delay - jitter:g} to {delay + jitter:g} ms"
    variants = {
        f"{delay:g} ms": replace(given, peer_jitter_ms=0, fsync_delay_ms=0),
        varying: replace(given, fsync_delay_ms=0),
        f"{varying}, fsync delay of {given.fsync_delay_ms:g} ms": given,
    }
    for variant, conditions in variants.items():
        for title, build, values in _pipelining(options, conditions):
            yield f"{variant}: {title}", build, values


def _pipelining(options: Options, conditions: Conditions) -> Figures:
    with options.run("memory") as run:
        loads: dict[tuple[str, int], tools.Load] = {}
        for build in options.builds:
            cluster = Cluster(run, build, conditions, "anywhere")
            for producers in (1, *(options.producers or (16,))):
                loads[build.name, producers] = cluster.load(
                    cluster.create_topic(options.partitions or 1), producers, "anywhere"
                )

        def measure(subject: tuple[str, int]) -> float:
            return loads[subject].produce(40 * subject[1]).p50_ms

        alternate(list(loads), 1, measure)  # warm-up
        slices = alternate(list(loads), options.size(6, quick=1), measure)
    for (name, producers), p50s in slices.items():
        yield f"p50 in ms, {producers:,} in flight", name, p50s
        if producers > 1:
            yield f"p50 of {producers:,} producers relative to one", name, ratios(p50s, slices[name, 1])
