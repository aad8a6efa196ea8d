"""Draws the throughput of `PutRecords` against the shard count."""

from __future__ import annotations

from pathlib import Path

import matplotlib
from matplotlib.figure import Figure

from bench.comparison import runs
from bench.comparison.shard_aims import OURS
from bench.page.quotes import PEERS
from bench.page.run import FERROKINESIS, SHARD_COUNTS, Run
from bench.replicated.work import KAFKA


def draw(run: Run, path: Path) -> None:
    """The rate starts at zero, because a logarithmic axis would hide a collapse. A bar spans the lowest and the highest run."""
    # Text stays text and IDs are fixed, so that the file is small and changes only with its figures.
    matplotlib.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "anabranch", "font.size": 9})
    figure = Figure(figsize=(9.2, 3.6), layout="constrained")
    for panel, report, peer in zip(figure.subplots(1, 2), (run.single, run.replicated), (FERROKINESIS, KAFKA), strict=True):
        for system, label, colour, marker in (
            (OURS, "Anabranch, with fsync", "#1f6f8b", "o"),
            (peer, PEERS[peer], "#8a979f", "s"),
        ):
            rates = [runs.Spread.of(report.runs("shards", shards, system=system), runs.rate) for shards in SHARD_COUNTS]
            bars = [[it.median - it.lowest for it in rates], [it.highest - it.median for it in rates]]
            panel.errorbar(SHARD_COUNTS, [it.median for it in rates], bars, color=colour, marker=marker, capsize=3, label=label)
        panel.set(xscale="log", xlabel="shards", ylabel="records/s", ylim=(0, 1.25 * panel.get_ylim()[1]))
        panel.set_xticks(SHARD_COUNTS, [f"{shards:,}" for shards in SHARD_COUNTS])
        panel.minorticks_off()
        panel.yaxis.set_major_formatter("{x:,.0f}")
        panel.set_title(report.content["title"], loc="left")
        panel.grid(axis="y", color="#e6eaed")
        panel.legend(frameon=False, loc="upper right")
        panel.spines[["top", "right"]].set_visible(False)
    figure.savefig(path, metadata={"Date": None})
