"""The tables and paragraphs of the generated pages. Pure."""

from __future__ import annotations

import math
import textwrap
from collections.abc import Sequence

from bench.comparison import runs
from bench.comparison.shard_aims import Quantity

LINE_WIDTH = 130


def two_digits(value: float) -> str:
    """Runs differ by more than a third digit could show."""
    rounded = float(f"{value:.1e}")
    places = max(0, 1 - math.floor(math.log10(abs(rounded)))) if rounded else 0
    return f"{rounded:,.{places}f}"


def figure(reports: runs.Runs, quantity: Quantity) -> str:
    return f"{two_digits(runs.median(reports, quantity.metric))} {quantity.unit}".rstrip()


def table(header: Sequence[str], body: Sequence[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (header, *body)]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def paragraph(text: str) -> str:
    return textwrap.fill(text, LINE_WIDTH, break_on_hyphens=False)
