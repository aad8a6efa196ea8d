"""Run parts of the tests: `tests/run [--ci | --nightly | --release-check] [PART | GROUP]…`, by default those of `make test`.

    ONLY=NAME    only the tests whose name contains NAME; the output goes to the terminal
    FORCE=1      also the parts that passed before with the same inputs

A part that is asked for by its own name always runs, with all its tests. CI skips nothing. `--nightly` and `--release-check`
skip what has passed since they last passed as a whole.
"""

from __future__ import annotations

import argparse
import math
import os
import shlex
import signal
import sys
import time
from dataclasses import replace
from pathlib import Path

from runner.parts import PARTS, Part, Stage
from runner.schedule import PART_SECONDS_MAX, Schedule, say
from runner.stamps import Stamps

ROOT = Path(__file__).resolve().parents[2]
LONG_STAGES = (Stage.NIGHTLY, Stage.RELEASE)


def share(part: Part, stage: Stage) -> Part:
    """The tests of a part that a stage runs. `.ci/run` runs two shares of some parts, so their names differ."""
    is_core = stage is Stage.TEST and Stage.CI in part.stages
    command = f"{part.command} {part.stages[stage]}".rstrip()
    return replace(part, name=f"{part.name}-core" if is_core else part.name, command=command)


def chosen(names: list[str], stage: Stage) -> list[Part]:
    if not names:
        stages = (Stage.TEST, Stage.CI) if stage is Stage.CI else (stage,)
        return [share(part, it) for it in stages for part in PARTS if part.inputs and it in part.stages]
    split = [part for part in PARTS if {Stage.TEST, Stage.CI} <= part.stages.keys()]
    # A group has the whole part, which includes its core.
    cores = [replace(share(part, Stage.TEST), group="") for part in split]
    known = [*PARTS, *cores]
    if unknown := set(names) - {part.name for part in known} - {part.group for part in known}:
        sys.exit(
            f"tests: no part or group is called {', '.join(sorted(unknown))}; there are {', '.join(it.name for it in known)}"
        )
    return [part for part in known if part.name in names or (part.group and part.group in names)]


def with_needs(parts: list[Part]) -> list[Part]:
    missing = {name for part in parts for name in part.needs} - {part.name for part in parts}
    needed = [part for part in PARTS if part.name in missing]
    return with_needs(needed + parts) if needed else parts


def resumable(part: Part, passed_tests: Path) -> Part:
    return replace(part, command=f"export ANABRANCH_PASSED_TESTS={shlex.quote(str(passed_tests))}; {part.command}")


def environment(stage: Stage) -> Path:
    """What every part finds set; the cache."""
    home = Path(os.environ.setdefault("ANABRANCH_CACHE", str(Path.home() / ".cache" / "anabranch")))
    target = os.environ.setdefault("CARGO_TARGET_DIR", str(home / "target"))
    profile = os.environ.setdefault("ANABRANCH_PROFILE", "release" if stage is Stage.RELEASE else "dev")
    os.environ.setdefault("ANABRANCH_BIN", f"{target}/{'debug' if profile == 'dev' else 'release'}/anabranch")
    # tools/setup/toolchain.sh links Rust and Node.js here if it had to install them.
    os.environ["PATH"] = f"{home}/bin:{os.environ['PATH']}"
    os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
    # A cluster that a shell happens to point at is never touched.
    os.environ.pop("KUBECONFIG", None)
    if stage in LONG_STAGES:
        os.environ["ANABRANCH_NIGHTLY"] = "1"
        # Seconds for a test without a limit of its own. In these stages, many tests have ten times as many rounds.
        os.environ.setdefault("PYTEST_TIMEOUT", "1200")
    else:
        # The same cases each time, so that a commit which has passed passes again. The nightly run looks for new ones.
        os.environ.setdefault("ANABRANCH_SEED", "1")
    return home


def summarize(schedule: Schedule, unchanged: list[Part], seconds: float) -> int:
    """Returns the number of parts that failed."""
    say("")
    if unchanged:
        say(f"Passed before with the same inputs (FORCE=1 runs them): {', '.join(part.name for part in unchanged)}")
    tests = [f"{count} in {file}" for it in schedule.results for file, count in it.skipped_tests.items()]
    if skipped := [*schedule.skipped, *tests]:
        say(f"Skipped (the logs say why): {', '.join(skipped)}")
    failed = [it.part.name for it in schedule.results if not it.passed] + [part.name for part in schedule.blocked]
    if failed:
        say(f"Failed: {', '.join(failed)}")
    say(f"{seconds:.0f} s in all; logs are in {schedule.logs}")
    say(f"{sum(it.passed for it in schedule.results)} passed, {len(failed)} failed")
    return len(failed)


def main() -> int:
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("names", nargs="*", metavar="PART")
    for it in (Stage.CI, *LONG_STAGES):
        arguments.add_argument(f"--{it.value}", dest="stage", action="store_const", const=it, default=Stage.TEST)
    asked = arguments.parse_args()
    is_long = asked.stage in LONG_STAGES
    cache = environment(asked.stage)
    only, force = os.environ.get("ONLY"), os.environ.get("FORCE")
    is_resumable = is_long and not asked.names and not only

    parts = chosen(asked.names, asked.stage)
    stamps = Stamps(ROOT, cache / (f"passed-{asked.stage.value}" if is_long else "passed"))
    if is_resumable and force:
        stamps.clear()
    keys = {part.name: stamps.key(part) for part in parts if part.inputs}
    may_skip = is_resumable or not (is_long or only or force or os.environ.get("CI"))
    unchanged = [it for it in parts if may_skip and it.name not in asked.names and it.inputs and stamps.has(it, keys[it.name])]
    parts = [part for part in parts if part not in unchanged]
    if is_resumable:
        parts = [resumable(part, stamps.list_of_tests(part, keys[part.name])) for part in parts]

    def passed(part: Part) -> None:
        if part.name in keys and not only:
            stamps.write(part, keys[part.name])

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    began = time.monotonic()
    live = parts[0].name if len(parts) == 1 and asked.names else None
    part_seconds_max = math.inf if is_long else PART_SECONDS_MAX
    schedule = Schedule(ROOT, ROOT / "target" / "test-logs", with_needs(parts), live, passed, part_seconds_max)
    schedule.run()

    if summarize(schedule, unchanged, time.monotonic() - began):
        return 1
    if is_resumable:
        stamps.clear()
    return 0
