"""The results of a comparison. They are saved as JSON lines, so that a run can resume and its page can be written again."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

from .estimates import Estimate, estimate, ratios
from .peers import PEERS
from .processes import BenchmarkError
from .usage import WARM_SHARE
from .workloads import UNITS, WORKLOADS

FLOTILLA, FEATURES = "flotilla", "features"
# Shares of a core, above which the client may limit a rate, and a latency includes queueing.
CLIENT_SHARE_MAX, LATENCY_SHARE_MAX = 0.9, 0.4
MARKS = {
    "†": f"JIT compilers still used more than {100 * WARM_SHARE:.0f} % of a core, so the server can do better.",
    "‡": f"The client used more than {100 * CLIENT_SHARE_MAX:.0f} % of a core, so it may have been the limit.",
    "§": f"The nodes used more than {100 * LATENCY_SHARE_MAX:.0f} % of a core, so the latency includes queueing.",
}


@dataclass(frozen=True)
class Cell:
    value: float
    marks: str
    # For a peer: how many times better Flotilla was in the same rounds.
    advantage: Estimate | None = None

    @property
    def winner(self) -> str | None:
        """FLOTILLA, "peer", or None if the interval includes 1."""
        if not self.advantage:
            return None
        low, high = self.advantage.interval or (self.advantage.mean, self.advantage.mean)
        return FLOTILLA if low > 1 else "peer" if high < 1 else None


@dataclass(frozen=True)
class Row:
    workload: str
    figure: str
    cells: dict[str, Cell]

    @property
    def title(self) -> str:
        return f"{WORKLOADS[self.workload].title}, {UNITS[self.figure]}"


class Results:
    """The first line describes the run. Each further one has the samples or the error of a workload beside a cluster."""

    def __init__(self, path: Path) -> None:
        self.path = path
        try:
            self.run, *lines = map(json.loads, path.read_text().splitlines())
            self.run["arguments"]
        except (ValueError, KeyError, TypeError) as error:
            raise BenchmarkError(f"{path} does not have the results of this version of scripts/bench") from error
        # A repeated workload replaces its failure.
        self.tasks: dict[tuple[str, str], dict[str, Any]] = {(line["beside"], line["workload"]): line for line in lines}

    def add(self, beside: str, workload: str, **outcome: object) -> None:
        self.tasks[beside, workload] = {"beside": beside, "workload": workload, **outcome}
        with self.path.open("a") as file:
            file.write(json.dumps(self.tasks[beside, workload]) + "\n")

    def has(self, beside: str, workload: str) -> bool:
        return "samples" in self.tasks.get((beside, workload), {})

    @property
    def missing(self) -> list[tuple[str, str]]:
        return [(beside, workload) for beside, workload in self.run["tasks"] if not self.has(beside, workload)]

    @property
    def peers(self) -> list[str]:
        return [name for name in PEERS if any(name in samples for samples in self.samples())]

    def samples(self, workload: str | None = None) -> Iterator[dict[str, dict[str, list[float]]]]:
        """Those of one workload, or of all workloads that have peers."""
        for (_, name), task in self.tasks.items():
            if "samples" in task and (name == workload if workload else name != FEATURES):
                yield task["samples"]

    def pooled(self, workload: str, subject: str, figure: str) -> list[float]:
        return [value for samples in self.samples(workload) for value in samples.get(subject, {}).get(figure, ())]

    def rows(self) -> list[Row]:
        return [
            Row(name, figure, self._cells(name, figure))
            for name, workload in WORKLOADS.items()
            for figure in workload.figures
            if any(self.samples(name))
        ]

    def _cells(self, workload: str, figure: str) -> dict[str, Cell]:
        advantages: dict[str, Estimate | None] = {FLOTILLA: None}
        for samples in self.samples(workload):
            for peer in samples.keys() - {FLOTILLA}:
                ours, theirs = samples[FLOTILLA][figure], samples[peer][figure]
                advantages[peer] = estimate(ratios(ours, theirs) if figure == "rate" else ratios(theirs, ours))
        return {
            name: Cell(estimate(self.pooled(workload, name, figure)).mean, self._marks(workload, name, figure), advantage)
            for name, advantage in advantages.items()
        }

    def _marks(self, workload: str, subject: str, figure: str) -> str:
        def exceeds(share: str, limit: float) -> bool:
            return median(self.pooled(workload, subject, share) or [0]) > limit

        is_queueing = figure != "rate" and exceeds("usage", LATENCY_SHARE_MAX)
        return "†" * exceeds("jit", WARM_SHARE) + "‡" * exceeds("client", CLIENT_SHARE_MAX) + "§" * is_queueing
