"""Means and ratios with 95 % confidence intervals."""

import math
import statistics
from collections.abc import Sequence
from dataclasses import dataclass

# The 97.5th percentile of Student's t distribution, by degrees of freedom.
T_QUANTILES = {2: 4.303, 3: 3.182, 4: 2.776, 5: 2.571}


@dataclass(frozen=True)
class Estimate:
    mean: float
    # None with fewer than three values.
    interval: tuple[float, float] | None

    def __str__(self) -> str:
        return number(self.mean) + (f" ({'–'.join(map(number, self.interval))})" if self.interval else "")


def estimate(values: Sequence[float]) -> Estimate:
    """The geometric mean, which treats a ratio and its inverse alike. Counts that include 0 have an arithmetic mean."""
    if min(values) <= 0 or len(values) < 3:
        return Estimate(statistics.fmean(values), None)
    logarithms, freedom = [math.log(value) for value in values], len(values) - 1
    quantile = T_QUANTILES.get(freedom, 1.96 + 2.4 / freedom + 3 / freedom**2)
    mean, margin = statistics.fmean(logarithms), quantile * statistics.stdev(logarithms) / math.sqrt(len(values))
    return Estimate(math.exp(mean), (math.exp(mean - margin), math.exp(mean + margin)))


def ratios(values: Sequence[float], references: Sequence[float]) -> list[float]:
    """Pairs the slices of each round, which cancels a drift in the host's speed."""
    return [value / reference for value, reference in zip(values, references, strict=True) if reference]


def number(value: float) -> str:
    """Three significant digits, without an exponent."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.{max(0, 2 - math.floor(math.log10(abs(rounded)))) if rounded else 0}f}"
