"""The pages that a run writes."""

from __future__ import annotations

from pathlib import Path

from bench.page import performance, quotes
from bench.page.run import Run

ROOT = Path(__file__).resolve().parents[3]
TEMPLATE = Path(__file__).with_name("performance.md.in")
PERFORMANCE = "docs/reference/performance.md"
README = "README.md"
SIZING = "docs/deploy/sizing.md"
PLOT = "docs/images/throughput.svg"


def texts(run: Run) -> dict[str, str]:
    """The new text of each page, by its path in the repository."""
    return {
        PERFORMANCE: performance.page(TEMPLATE.read_text(), run),
        README: quotes.readme((ROOT / README).read_text(), run),
        SIZING: quotes.sizing((ROOT / SIZING).read_text(), run),
    }
