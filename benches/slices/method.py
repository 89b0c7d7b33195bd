"""What all scenarios share: their options, the alternation of slices, and the table of figures."""

import argparse
import math
import statistics
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any, TypeVar

from .cluster import Build, Conditions
from .estimates import estimate, number, ratios
from .processes import BenchmarkError, Placement, Run

Subject = TypeVar("Subject")
Result = TypeVar("Result")
# The value in one run, or that of each of its slices.
Value = float | list[float]
# The title of a figure, the name of a build, and the value.
Figures = Iterator[tuple[str, str, Value]]

ROUNDS_MIN = 3
QUICK = {"slices": 2, "seconds": 0.3, "latency_seconds": 0.5, "idle_seconds": 2, "warm_up_seconds": 0, "read_records": 5000}


@dataclass(frozen=True)
class Options:
    builds: Sequence[Build]
    conditions: Conditions = field(default_factory=Conditions)
    quick: bool = False
    # These replace the defaults of a scenario.
    producers: Sequence[int] | None = None
    partitions: int | None = None
    storage: str | None = None
    jobs: int | None = None
    frozen_seconds: float | None = None
    # Selects the cases of `burst` and `frozen` whose titles contain it.
    cases: str = ""
    # These select the rows of `libraries`.
    rows: Sequence[str] | None = None
    value_bytes: Sequence[int] | None = None
    # These apply to the workloads of the comparison, and to `features`.
    slices: int = 20
    seconds: float = 1
    latency_seconds: float = 2
    idle_seconds: float = 20
    warm_up_seconds: float = 300
    read_records: int = 400_000
    shared_cpus: bool = False

    def with_sizes(self, given: Mapping[str, Any]) -> "Options":
        """Applies the sizes of a quick run, and then those that the command line has."""
        sizes = {name: given[name] for name in (*QUICK, "shared_cpus") if given.get(name) is not None}
        return replace(self, **(QUICK if self.quick else {}) | sizes)

    @property
    def server_placement(self) -> Placement:
        return "anywhere" if self.shared_cpus else "server-core"

    @property
    def load_placement(self) -> Placement:
        return "anywhere" if self.shared_cpus else "load-core"

    def run(self, storage: str) -> Run:
        return Run(self.storage or storage)

    def conditions_or(self, defaults: Conditions) -> Conditions:
        return replace(defaults, **{name: value for name, value in asdict(self.conditions).items() if value is not None})

    def size(self, full: int, *, quick: int) -> int:
        return quick if self.quick else full

    def select(self, titles: Collection[str]) -> list[str]:
        if not (selected := [title for title in titles if self.cases in title]):
            raise BenchmarkError(f"--cases {self.cases}: expected a part of one of: {'; '.join(titles)}")
        return selected


def alternate(
    subjects: Sequence[Subject], slices: int, measure: Callable[[Subject], Result], deadline: float = math.inf
) -> dict[Subject, list[Result]]:
    """Measures the subjects in turn, so that a change in the host's speed affects all of them. The order rotates."""
    results: dict[Subject, list[Result]] = {subject: [] for subject in subjects}
    start = time.monotonic()
    for done in range(slices):
        if done >= ROUNDS_MIN and start + (time.monotonic() - start) * (done + 1) / done > deadline:
            break
        first = done % len(subjects)
        for subject in (*subjects[first:], *subjects[:first]):
            results[subject].append(measure(subject))
    return results


def table(runs: Sequence[Mapping[tuple[str, str], Value]], builds: Sequence[str]) -> str:
    """Formats the means of the runs. Ratios between builds are computed within each run, or each round of slices."""
    first, *others = builds
    columns = [*builds, *(f"{build} / {first}" for build in others)]
    lines = [f"| | {' | '.join(columns)} |", "| --- |" + " ---: |" * len(columns)]
    for title in dict.fromkeys(title for run in runs for title, _ in run):
        cells = [[run[title, build] for run in runs if (title, build) in run] for build in builds]
        for build in others:
            pairs = (
                (run[title, build], run[title, first]) for run in runs if run.get((title, first)) and (title, build) in run
            )
            cells.append([_ratio(*pair) for pair in pairs])
        lines.append(f"| {title} | {' | '.join(map(cell, cells))} |")
    return "\n".join(lines)


def _ratio(value: Value, reference: Value) -> Value:
    if isinstance(value, list):
        assert isinstance(reference, list)
        return ratios(value, reference)
    assert not isinstance(reference, list)
    return value / reference


def cell(runs: Sequence[Value]) -> str:
    """Slices have a confidence interval. Runs have their range or, from six on, the means of both halves."""
    if slices := [value for run in runs if isinstance(run, list) for value in run]:
        return str(estimate(slices))
    if not (values := [run for run in runs if not isinstance(run, list)]):
        return "–"
    mean = statistics.mean(values)
    if len(values) == 1 or not mean:
        return number(mean)
    if len(values) < 6:
        return f"{number(mean)} ({number(min(values))}–{number(max(values))})"
    early, late = statistics.mean(values[: len(values) // 2]), statistics.mean(values[len(values) // 2 :])
    return f"{number(mean)} ({number(early)} and {number(late)}, {abs(early - late) / mean:.1%} apart)"


def count(text: str) -> int:
    """An argument that is a positive integer."""
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def duration(text: str) -> float:
    if not 0 <= float(text) < math.inf:
        raise ValueError(text)
    return float(text)


def positive(text: str) -> float:
    if not duration(text):
        raise ValueError(text)
    return float(text)


def add_sizes(parser: argparse.ArgumentParser) -> None:
    """The options that both entry scripts have."""
    add, default = parser.add_argument, "(default: %s)"
    add("--quick", action="store_true", help="a smoke test, whose figures are not reliable")
    add("--slices", "--rounds", type=count, metavar="N", help=f"most slices per server and workload {default % Options.slices}")
    for name, text in (
        ("seconds", "length of a throughput slice"),
        ("latency_seconds", "length of a latency slice"),
        ("idle_seconds", "idle time before memory is measured"),
        ("warm_up_seconds", "time limit for the warm-up of Kafka"),
    ):
        kind = duration if name == "warm_up_seconds" else positive
        add(f"--{name.replace('_', '-')}", type=kind, metavar="S", help=f"{text} {default % getattr(Options, name)}")
    add("--read-records", type=count, metavar="N", help=f"size of a catch-up read {default % Options.read_records}")
    add("--shared-cpus", action="store_true", help="let the nodes and the load generator use all CPUs")
