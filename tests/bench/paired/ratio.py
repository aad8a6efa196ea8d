"""The order of the turns, and the ratio of two builds with its confidence interval. Pure."""

from __future__ import annotations

import math
import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TypeVar

Side = TypeVar("Side")
PAIRS_MIN = 4


def order(first: Side, second: Side, pairs: int) -> list[tuple[Side, Side]]:
    """AB, BA, AB and so on. Over an even number of pairs, a steady drift of the machine affects both sides alike."""
    return [(second, first) if pair % 2 else (first, second) for pair in range(pairs)]


@dataclass(frozen=True)
class Ratio:
    """The geometric mean of the ratios of all pairs, and its 95 % confidence interval."""

    mean: float
    low: float
    high: float

    @classmethod
    def of(cls, new: Sequence[float], old: Sequence[float]) -> Ratio:
        """The figures at the same index are a pair. What slows both turns of a pair does not widen the interval."""
        logarithms = [math.log(after / before) for after, before in zip(new, old, strict=True)]
        mean = statistics.fmean(logarithms)
        margin = student_t(len(logarithms) - 1) * statistics.stdev(logarithms) / math.sqrt(len(logarithms))
        return cls(math.exp(mean), math.exp(mean - margin), math.exp(mean + margin))

    def __str__(self) -> str:
        return f"{self.mean:.3f} ({self.low:.3f} to {self.high:.3f})"


def student_t(degrees: int) -> float:
    """The 97.5 % quantile of Student's t, by its Cornish-Fisher series. The error is below 0.01 from three degrees of freedom."""
    return sum(term / degrees**power for power, term in enumerate((1.960, 2.372, 2.823, 2.556, 1.590)))


def verdict(cost: Ratio) -> str:
    """Names a difference only if the whole interval is on one side of 1."""
    interval = f"{100 * (cost.low - 1):+.1f} % to {100 * (cost.high - 1):+.1f} %"
    if cost.high < 1:
        return f"faster: {100 * (1 - cost.mean):.1f} % less CPU time for a record ({interval})"
    if cost.low > 1:
        return f"slower: {100 * (cost.mean - 1):.1f} % more CPU time for a record ({interval})"
    return f"no difference shown: the CPU time for a record differs by {interval}"
