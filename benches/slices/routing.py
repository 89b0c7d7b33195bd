"""The scenario for filtered queues. The probe's routes.go describes its load."""

from contextlib import ExitStack

from .estimates import ratios
from .method import Figures, Options, alternate
from .session import Session
from .workloads import WORKERS, WORKLOADS

ROUTES = 50
# Both sync a job on a majority before they confirm it, as Flotilla does.
PEERS = ("rabbit", "nats-always")
TARGET = 0.5


def routing(options: Options) -> Figures:
    """50 filtered queues on one topic, compared with one plain queue, a RabbitMQ topic exchange and NATS subject filters"""
    for peer in PEERS:
        rates = _measure(options, peer)
        for name in (*(build.name for build in options.builds), peer):
            column, title = (options.builds[0].name, f"{peer}:") if name == peer else (name, f"beside {peer}:")
            plain, routed = rates[name, 0], rates[name, ROUTES]
            yield f"{title} jobs/s of one plain queue", column, plain
            yield f"{title} jobs/s of {ROUTES} filtered queues", column, routed
            if name == peer:
                yield f"{title} filtered, relative to plain", column, ratios(routed, plain)
            else:
                yield f"{title} filtered, relative to plain (target: at least {TARGET})", column, ratios(routed, plain)
                yield f"{title} filtered, relative to {peer}", column, ratios(routed, rates[peer, ROUTES])


def _measure(options: Options, peer: str) -> dict[tuple[str, int], list[float]]:
    """The rate of each slice, by server and number of routes."""
    with options.run("disk") as run, ExitStack() as stack:
        session, loads = Session(run, options, [peer]), {}
        for subject in session.subjects(WORKLOADS["queue"]):
            for routes in (0, ROUTES):
                load = subject.load(options.partitions or 1, window=4000, workers=WORKERS, routes=routes)
                loads[subject.name, routes] = stack.enter_context(load)

        def measure(case: tuple[str, int]) -> float:
            return loads[case].produce(seconds=options.seconds).rate

        alternate(list(loads), options.size(3, quick=0), measure)  # Warms the caches.
        return alternate(list(loads), options.slices, measure)
