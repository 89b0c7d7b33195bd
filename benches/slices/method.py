"""What all scenarios share: their options, the alternation of slices, and the table of figures."""

import statistics
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from typing import TypeVar

from .cluster import Build, Conditions
from .processes import Run

Subject = TypeVar("Subject")
Result = TypeVar("Result")
# The title of a figure, the name of a build, and the value in one run.
Figures = Iterator[tuple[str, str, float]]


@dataclass(frozen=True)
class Options:
    builds: Sequence[Build]
    conditions: Conditions
    quick: bool
    # These replace the defaults of a scenario.
    producers: Sequence[int] | None
    partitions: int | None
    storage: str | None

    def run(self, storage: str) -> Run:
        return Run(self.storage or storage)

    def conditions_or(self, defaults: Conditions) -> Conditions:
        return replace(defaults, **{name: value for name, value in asdict(self.conditions).items() if value is not None})

    def size(self, full: int, *, quick: int) -> int:
        return quick if self.quick else full


def alternate(subjects: Sequence[Subject], slices: int, measure: Callable[[Subject], Result]) -> dict[Subject, list[Result]]:
    """Measures the subjects in turn, so that a change in the host's speed affects all of them. The order rotates."""
    results: dict[Subject, list[Result]] = {subject: [] for subject in subjects}
    for number in range(slices):
        first = number % len(subjects)
        for subject in (*subjects[first:], *subjects[:first]):
            results[subject].append(measure(subject))
    return results


def table(runs: Sequence[Mapping[tuple[str, str], float]], builds: Sequence[str]) -> str:
    """Formats the means of the runs. Ratios between builds are computed within each run."""
    first, *others = builds
    columns = [*builds, *(f"{build} / {first}" for build in others)]
    lines = [f"| | {' | '.join(columns)} |", "| --- |" + " ---: |" * len(columns)]
    for title in dict.fromkeys(title for run in runs for title, _ in run):
        cells = [[run[title, build] for run in runs if (title, build) in run] for build in builds]
        for build in others:
            cells.append(
                [run[title, build] / run[title, first] for run in runs if run.get((title, first)) and (title, build) in run]
            )
        lines.append(f"| {title} | {' | '.join(map(_cell, cells))} |")
    return "\n".join(lines)


def _cell(values: Sequence[float]) -> str:
    """The mean, followed by the range or, from six runs on, by the means of both halves and their difference."""
    if not values:
        return "–"
    mean = statistics.mean(values)
    if len(values) == 1 or not mean:
        return number(mean)
    if len(values) < 6:
        return f"{number(mean)} ({number(min(values))}–{number(max(values))})"
    early, late = statistics.mean(values[: len(values) // 2]), statistics.mean(values[len(values) // 2 :])
    return f"{number(mean)} ({number(early)} and {number(late)}, {abs(early - late) / mean:.1%} apart)"


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
