"""The order of the turns, and the ratio of two builds with its confidence interval. Pure."""

from __future__ import annotations

import itertools
import math
import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TypeVar

Side = TypeVar("Side")
#: Fewer rounds have no 95 % interval.
ROUNDS_MIN = 6


def order(first: Side, second: Side) -> list[Side]:
    """The turns of a round. A steady drift of the machine affects both sides alike, and each side has one turn after a pause."""
    return [first, second, second, first]


@dataclass(frozen=True)
class Ratio:
    """The median of the ratios of all rounds, and its 95 % confidence interval. One disturbed round would spoil a mean."""

    median: float
    low: float
    high: float

    @classmethod
    def of(cls, new: Sequence[float], old: Sequence[float]) -> Ratio:
        """The figures at the same index are those of one round. What slows both sides in a round does not widen the interval."""
        ratios = sorted(after / before for after, before in zip(new, old, strict=True))
        outside = ranks_outside(len(ratios))
        return cls(statistics.median(ratios), ratios[outside], ratios[-1 - outside])

    def __str__(self) -> str:
        return f"{self.median:.3f} ({self.low:.3f} to {self.high:.3f})"


def ranks_outside(count: int) -> int:
    """How many of `count` sorted values lie beyond each end of the interval of their median, by the sign test."""
    chances = itertools.accumulate(math.comb(count, below) / 2**count for below in range(count))
    return sum(chance <= 0.025 for chance in chances) - 1


def verdict(cost: Ratio) -> str:
    """Names a difference only if the whole interval is on one side of 1."""
    interval = f"{100 * (cost.low - 1):+.1f} % to {100 * (cost.high - 1):+.1f} %"
    if cost.high < 1:
        return f"faster: {100 * (1 - cost.median):.1f} % less CPU time for a record ({interval})"
    if cost.low > 1:
        return f"slower: {100 * (cost.median - 1):.1f} % more CPU time for a record ({interval})"
    return f"no difference shown: the CPU time for a record differs by {interval}"
