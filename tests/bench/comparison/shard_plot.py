"""Draws throughput against shard count from the JSON reports of `make bench` and `make bench-replicated`."""

from __future__ import annotations

import argparse
import json
from pathlib import Path

import matplotlib

matplotlib.use("Agg")
from matplotlib import pyplot  # noqa: E402  the backend is chosen before anything draws

LABELS = {"anabranch": "Anabranch, with fsync", "ferrokinesis": "ferrokinesis, in memory", "Kafka": "Kafka, without fsync"}


def curves(report: dict) -> dict[str, dict[int, float]]:
    """Records a second by system and shard count. A failed measurement has no point."""
    found = {
        system: {int(shards): it["recordsPerSecond"] for shards, it in rows.get("shards", {}).items() if "failed" not in it}
        for system, rows in report.get("manyShards", {}).items()
    }
    return {system: dict(sorted(points.items())) for system, points in found.items() if points}


def draw(reports: list[dict], path: Path) -> None:
    """One panel for each report. The rate starts at zero, because a logarithmic axis would hide a collapse."""
    # Text stays text and IDs are fixed, so that the file is small and changes only with its figures.
    matplotlib.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "anabranch", "font.size": 9})
    figure, panels = pyplot.subplots(1, len(reports), figsize=(4.6 * len(reports), 3.6), layout="constrained", squeeze=False)
    for panel, report in zip(panels[0], reports, strict=True):
        found = curves(report)
        for system, points in found.items():
            colour, marker = ("#1f6f8b", "o") if system == "anabranch" else ("#8a979f", "s")
            panel.plot(list(points), list(points.values()), color=colour, marker=marker, label=LABELS[system])
        counts = sorted({shards for points in found.values() for shards in points})
        top = max(rate for points in found.values() for rate in points.values())
        panel.set(xscale="log", xlabel="shards", ylabel="records/s", ylim=(0, 1.3 * top))
        panel.set_xticks(counts, [f"{shards:,}" for shards in counts])
        panel.minorticks_off()
        panel.yaxis.set_major_formatter("{x:,.0f}")
        panel.set_title(report["title"], loc="left")
        panel.grid(axis="y", color="#e6eaed")
        panel.legend(frameon=False, loc="upper right")
        panel.spines[["top", "right"]].set_visible(False)
    figure.savefig(path, dpi=120, metadata={"Date": None} if path.suffix == ".svg" else None)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picture", type=Path, help="the SVG or PNG file to write")
    parser.add_argument("reports", type=Path, nargs="+")
    chosen = parser.parse_args()
    for file in chosen.reports:
        if not file.exists() or not curves(json.loads(file.read_text())):
            parser.error(f"{file} has no results of the row shards: run the benchmark with it first")
    draw([json.loads(file.read_text()) for file in chosen.reports], chosen.picture)


if __name__ == "__main__":
    main()
