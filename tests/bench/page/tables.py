"""The tables and paragraphs of the generated pages. Pure."""

from __future__ import annotations

import math
import textwrap
from collections.abc import Sequence
from dataclasses import dataclass

from bench.comparison import runs
from bench.comparison.shard_aims import Quantity

LINE_WIDTH = 130


def two_digits(value: float) -> str:
    """Runs differ by more than a third digit could show."""
    rounded = float(f"{value:.1e}")
    places = max(0, 1 - math.floor(math.log10(abs(rounded)))) if rounded else 0
    return f"{rounded:,.{places}f}"


@dataclass(frozen=True)
class Cell:
    """One value. What went wrong in its runs belongs below the table."""

    text: str
    troubles: str = ""

    @classmethod
    def median(cls, reports: runs.Runs, quantity: Quantity) -> Cell:
        text = f"{two_digits(runs.median(reports, quantity.metric))} {quantity.unit}".rstrip()
        return cls(text, runs.troubles(reports))


def table(header: Sequence[str], body: Sequence[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (header, *body)]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def figures(header: Sequence[str], rows: dict[str, list[Cell]]) -> str:
    """A table with a row for each title, and a list of the figures whose runs had problems."""
    text = table(header, [[title, *(cell.text for cell in cells)] for title, cells in rows.items()])
    notes = [
        f"* {title} ({column}): {cell.troubles.removeprefix('; ')}"
        for title, cells in rows.items()
        for column, cell in zip(header[1:], cells, strict=True)
        if cell.troubles
    ]
    return "\n".join([text, "", "These runs had problems:", "", *notes]) if notes else text


def paragraph(text: str) -> str:
    return textwrap.fill(text, LINE_WIDTH, break_on_hyphens=False)
