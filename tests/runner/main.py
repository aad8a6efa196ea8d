"""Run parts of the tests: `tests/run [--nightly] [PART | GROUP]…`, by default everything that CI runs.

    ONLY=NAME    only the tests whose name contains NAME; the output goes to the terminal
    FORCE=1      also the parts that passed before with the same inputs

A part that is asked for by its own name always runs. CI and `--nightly` skip nothing.
"""

from __future__ import annotations

import argparse
import math
import os
import signal
import sys
import time
from pathlib import Path

from runner.parts import PARTS, Part
from runner.schedule import PART_SECONDS_MAX, Schedule, say
from runner.stamps import Stamps

ROOT = Path(__file__).resolve().parents[2]


def chosen(names: list[str], nightly: bool) -> list[Part]:
    tests = [part for part in PARTS if part.inputs]
    if not names:
        return [part for part in tests if nightly or not (part.nightly or (part.local and "CI" in os.environ))]
    if unknown := set(names) - {part.name for part in PARTS} - {part.group for part in PARTS}:
        sys.exit(
            f"tests: no part or group is called {', '.join(sorted(unknown))}; there are {', '.join(it.name for it in PARTS)}"
        )
    return [part for part in PARTS if part.name in names or (part.group and part.group in names)]


def with_needs(parts: list[Part]) -> list[Part]:
    wanted = {part.name for part in parts}
    needed = {name for part in PARTS if part.name in wanted for name in part.needs}
    if needed <= wanted:
        return [part for part in PARTS if part.name in wanted]
    return with_needs([part for part in PARTS if part.name in wanted | needed])


def environment(nightly: bool) -> Path:
    """What every part finds set; the cache."""
    home = Path(os.environ.setdefault("ANABRANCH_CACHE", str(Path.home() / ".cache" / "anabranch")))
    target = os.environ.setdefault("CARGO_TARGET_DIR", str(home / "target"))
    profile = os.environ.setdefault("ANABRANCH_PROFILE", "release" if nightly else "dev")
    os.environ.setdefault("ANABRANCH_BIN", f"{target}/{'debug' if profile == 'dev' else 'release'}/anabranch")
    # tools/setup/toolchain.sh links Rust and Node.js here if it had to install them.
    os.environ["PATH"] = f"{home}/bin:{os.environ['PATH']}"
    os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
    # A cluster that a shell happens to point at is never touched.
    os.environ.pop("KUBECONFIG", None)
    if nightly:
        os.environ["ANABRANCH_NIGHTLY"] = "1"
    return home


def main() -> int:
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("names", nargs="*", metavar="PART")
    arguments.add_argument("--nightly", action="store_true", help="everything, at full length")
    asked = arguments.parse_args()
    cache = environment(asked.nightly)
    only = os.environ.get("ONLY")

    parts = chosen(asked.names, asked.nightly)
    stamps = Stamps(ROOT, cache)
    keys = {part.name: stamps.key(part) for part in parts if part.inputs}
    never = asked.nightly or only or os.environ.get("CI") or os.environ.get("FORCE")
    skipped = [it for it in parts if not never and it.name not in asked.names and it.inputs and stamps.has(it, keys[it.name])]
    parts = [part for part in parts if part not in skipped]

    def passed(part: Part) -> None:
        if part.name in keys and not only:
            stamps.write(part, keys[part.name])

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    began = time.monotonic()
    live = parts[0].name if len(parts) == 1 else None
    part_seconds_max = math.inf if asked.nightly else PART_SECONDS_MAX
    schedule = Schedule(ROOT, ROOT / "target" / "test-logs", with_needs(parts), live, passed, part_seconds_max)
    schedule.run()

    say(f"\n{'part':<18}{'seconds':>8}{'of CPU':>8}")
    for it in schedule.results:
        say(f"{it.part.name:<18}{it.seconds:>8.0f}{it.busy_seconds:>8.0f}{'' if it.passed else '  FAILED'}")
        for tests in it.skipped_tests:
            say(f"  skipped: {tests}")
    for name, reason in schedule.skipped.items():
        say(f"{name:<18}       -       -  SKIPPED: {reason}")
    for part in schedule.blocked:
        say(f"{part.name:<18}       -       -  NOT RUN: what it needs failed")
    for part in skipped:
        say(f"{part.name:<18}       -       -  skipped: passed before with the same inputs (FORCE=1 runs it)")
    say(f"{time.monotonic() - began:.0f} s in all; logs are in {schedule.logs}")
    failed = sum(not it.passed for it in schedule.results) + len(schedule.blocked)
    not_possible = f", {len(schedule.skipped)} skipped" if schedule.skipped else ""
    say(f"{len(schedule.results) + len(schedule.blocked) - failed} passed, {failed} failed{not_possible}")
    return 1 if failed else 0
