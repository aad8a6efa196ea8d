"""Measures the real operator and one real gateway with stand-ins for the nodes and the shard pods: `make bench-fleet`."""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import sys
from collections.abc import Iterable
from contextlib import ExitStack

from dashboards.installation import ApiServer
from e2e.installation import target_dir
from fleet import measures
from fleet.measures import Row
from fleet.testbed import Size, Testbed
from harness.server import binary

PARTS = {"rest": measures.rest, "change": measures.change, "split": measures.split, "rollout": measures.rollout}
OUTPUT = target_dir() / "bench" / "fleet"


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--pods", type=int, default=300, help="shard pods, a multiple of 3")
    parser.add_argument("--shards", type=int, default=10_000, help="open shards, each with three replicas")
    parser.add_argument("--streams", type=int, default=200, help="autoscaled streams")
    parser.add_argument("--only", type=lambda text: text.split(","), default=",".join(PARTS), help="parts, separated by commas")
    parser.add_argument("--timeout", type=float, default=7200, help="seconds for each wait, such as that for the whole rollout")
    chosen = parser.parse_args()
    if unknown := set(chosen.only) - set(PARTS):
        parser.error(f"no such part: {', '.join(unknown)}")
    if chosen.pods < 3 or chosen.pods % 3:
        parser.error("--pods must be a positive multiple of 3, for three zones of equal size")
    if not 0 < chosen.streams <= chosen.shards:
        parser.error("--streams must be between 1 and --shards")
    if os.geteuid() != 0:
        parser.error("the network namespace of the API server needs root")
    return chosen


def report(size: Size, rows: list[Row]) -> None:
    verdicts = {True: "yes", False: "**no**", None: ""}
    lines = [f"{size.pods} pods, {size.shards:,} open shards and {size.streams} streams, with `{binary()}`", ""]
    lines += ["| Measure | Result | Aim | Met |", "|---|---|---|---|"]
    lines += [f"| {row.measure} | {row.result} | {row.aim} | {verdicts[row.is_met]} |" for row in rows]
    text = "\n".join(lines) + "\n"
    (OUTPUT / "report.md").write_text(text)
    print(f"\n{text}\nThis report and the logs are in {OUTPUT}", flush=True)


def measure(bed: Testbed, parts: list[str], rows: list[Row]) -> bool:
    """Adds to `rows` as it goes, so that an interrupted run has a report too. Returns whether the rules have held."""

    def add(new: Iterable[Row]) -> None:
        for row in new:
            bed.say(f"{row.measure}: {row.result}")
            rows.append(row)

    try:
        bed.fill()
        add(measures.planning(measures.planning_histogram(bed), "set-up"))
        for part in (part for part in PARTS if part in parts):
            bed.say(f"measuring the part {part}")
            earlier_rounds = measures.planning_histogram(bed)
            add(PARTS[part](bed))
            add(measures.planning(measures.planning_histogram(bed) - earlier_rounds, part))
    finally:
        rules = list(measures.rules(bed))
        add(rules)
        add(measures.memory(bed))
    return all(rule.is_met is not False for rule in rules)


def main() -> int:
    chosen = parse_arguments()
    size = Size(chosen.pods, chosen.shards, chosen.streams)
    # The processes have sessions of their own, so only the clean-up ends them.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    OUTPUT.mkdir(parents=True, exist_ok=True)
    print(f"starting an API server for {binary()}", flush=True)
    rows: list[Row] = []
    with ApiServer() as server, ExitStack() as cleanup:
        print(f"to look at it: export KUBECONFIG={server.state.kubeconfig}", flush=True)
        cleanup.callback(report, size, rows)
        cleanup.callback(shutil.copytree, server.state.directory / "logs", OUTPUT, dirs_exist_ok=True)
        bed = Testbed(server, size, chosen.timeout)
        bed.start(target_dir() / "debug" / "anabranch-fleet", cleanup)
        return 0 if measure(bed, chosen.only, rows) else 1


if __name__ == "__main__":
    sys.exit(main())
