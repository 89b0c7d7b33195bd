"""Starts Flotilla and other servers once, and runs workloads on them in alternating slices."""

import math
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack

from .cluster import Cluster
from .estimates import number, ratios
from .method import Figures, Options, alternate
from .peers import PEERS, Kafka, by_cluster
from .processes import Run, say
from .usage import WARM_SHARE, compiler_seconds, unpinned
from .workloads import COUNTS, SHARES, UNITS, WORKLOADS, Sample, Subject, Workload

# The values of each round, by subject and figure.
Samples = dict[str, dict[str, list[float]]]

# Slices that fill the caches of a new server, or that a JVM gets of each workload in turn.
WARM_UP_SLICES = 3
# A change of workload makes a JVM compile again, for at most this share of the first warm-up's limit.
RECOMPILATION_SHARE = 0.04


class Session:
    """A cluster of each build, and one cluster for these peers."""

    def __init__(self, run: Run, options: Options, peers: Sequence[str]) -> None:
        self.options, self.peers = options, peers
        self.server = PEERS[peers[0]].start(run, options.server_placement) if peers else None
        self.clusters = [Cluster(run, build, options.conditions, options.server_placement) for build in options.builds]
        self.is_warm = False

    def subjects(self, workload: Workload) -> list[Subject]:
        subjects = []
        for cluster in self.clusters:
            addresses = {"flotilla": cluster.addresses, "kafka": cluster.kafka_addresses, "http": cluster.web}[workload.driver]
            subjects.append(Subject(cluster.build.name, cluster, workload.driver, addresses, self.options))
        for name in self.peers:
            if (server := self.server) and name in workload.peers:
                subjects.append(Subject(name, server, server.driver, server.addresses, self.options, PEERS[name].topic_flags))
        return subjects

    def warm_up(self, workloads: Sequence[Workload]) -> None:
        """Does nothing after the first call."""
        if self.is_warm:
            return
        self.is_warm = True
        if isinstance(self.server, Kafka):
            # The client's JVM would take most of the time of perf-test.
            mix = [WORKLOADS["produce"] if each is WORKLOADS["perf-test"] else each for each in workloads if each.needs_warm_up]

            def visit_all() -> None:
                for workload in mix:
                    if time.monotonic() < deadline:
                        _exercise(workload, self.subjects(workload)[len(self.clusters)])

            deadline = time.monotonic() + self.options.warm_up_seconds
            self._until_compiled(visit_all, deadline)
        for subject in [] if self.options.quick else self.subjects(WORKLOADS["produce"]):
            _exercise(WORKLOADS["produce"], subject)

    def measure(self, workload: Workload, deadline: float = math.inf) -> Samples:
        with ExitStack() as stack:
            slices = {subject: stack.enter_context(workload.open(subject)) for subject in self.subjects(workload)}
            if workload.needs_warm_up and not self.options.quick and workload is not WORKLOADS["perf-test"]:
                for subject, measure in slices.items():
                    measure()
                    if isinstance(subject.server, Kafka):
                        self._until_compiled(measure, time.monotonic() + RECOMPILATION_SHARE * self.options.warm_up_seconds)
            count = min(self.options.slices, workload.slices_max)
            samples = alternate(list(slices), count, lambda subject: slices[subject](), deadline)
        return {subject.name: _by_figure(each) for subject, each in samples.items()}

    def _until_compiled(self, load: Callable[[], object], deadline: float) -> None:
        """Repeats the load on all CPUs until Kafka's JIT compilers are nearly idle."""
        assert self.server
        pids, share = self.server.pids, 1.0
        with unpinned(pids):
            while share > WARM_SHARE / 2 and (start := time.monotonic()) < deadline:
                before = compiler_seconds(pids)
                load()
                share = (compiler_seconds(pids) - before) / (time.monotonic() - start)
                say(f"  warm-up: JIT compilers used {number(100 * share)} % of a core")


def _exercise(workload: Workload, subject: Subject) -> None:
    with workload.open(subject) as measure:
        for _ in range(subject.options.size(WARM_UP_SLICES, quick=1)):
            measure()


def _by_figure(samples: Sequence[Sample]) -> dict[str, list[float]]:
    return {figure: [sample[figure] for sample in samples] for figure in samples[0]}


def compare(options: Options, names: Sequence[str], peers: Sequence[str] | None) -> Figures:
    """The scenario for these workloads. Without `peers`, each runs against its first one."""
    wanted = {name: WORKLOADS[name].peers[:1] if peers is None else peers for name in WORKLOADS if name in names}
    wanted = {name: [peer for peer in each if peer in WORKLOADS[name].peers] for name, each in wanted.items()}
    groups = by_cluster([peer for peer in PEERS if any(peer in each for each in wanted.values())])
    for group in [*groups, []]:
        pending = [name for name, each in wanted.items() if set(each) & set(group) or not (each or group)]
        if not pending:
            continue
        with options.run("disk") as run:
            session = Session(run, options, group)
            for name in pending:
                if WORKLOADS[name].needs_warm_up:
                    session.warm_up([WORKLOADS[each] for each in pending])
                beside = f" (beside {group[0]})" if len(wanted[name]) > len(group) > 0 else ""
                for title, build, values in _figures(options, WORKLOADS[name], session.measure(WORKLOADS[name])):
                    yield f"{name}{beside}: {title}", build, values


def _figures(options: Options, workload: Workload, samples: Samples) -> Figures:
    builds = [build.name for build in options.builds]
    for figure, unit in ({figure: UNITS[figure] for figure in workload.figures} | COUNTS | SHARES).items():
        for name, values in samples.items():
            if not any(values.get(figure, ())):
                continue
            if name in builds:
                yield unit, name, values[figure]
                continue
            yield f"{unit}, {name}", builds[0], values[figure]
            for build in builds if figure in (*workload.figures, "cpu_us") else ():
                yield f"{unit}, relative to {name}", build, ratios(samples[build][figure], values[figure])
