"""Run parts of the tests: `tests/run [RUN] [PART | GROUP]…`, by default those of `make test`.

    ONLY=NAME    only the tests whose name contains NAME; the output goes to the terminal
    FORCE=1      also the parts that passed before

A part that is asked for by its own name always runs, with all its tests. `--ci` skips only the suites whose subject is
unchanged. The nightly runs and `--release-check` skip what has passed since they last passed as a whole.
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
from datetime import date
from pathlib import Path

from runner.part import Part, Stage
from runner.parts import PARTS, TURNS
from runner.runs import CI, RELEASE_CHECK, RUNS, TEST, Run
from runner.schedule import PART_SECONDS_MAX, Schedule, say
from runner.stamps import Stamps

ROOT = Path(__file__).resolve().parents[2]


def share(part: Part, stage: Stage) -> Part:
    """The tests of a part that a stage runs. `.ci/run` runs two shares of some parts, so their names differ."""
    is_core = stage is Stage.TEST and Stage.CI in part.stages
    return replace(
        part,
        name=f"{part.name}-core" if is_core else part.name,
        command=f"{part.command} {part.stages[stage].arguments}".rstrip(),
        subject=part.subject if stage is Stage.CI else (),
        budget_seconds=part.stages[stage].budget_seconds,
    )


def chosen(names: list[str], run: Run) -> list[Part]:
    if not names:
        return [share(part, stage) for stage in run.stages for part in PARTS if stage in part.stages]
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


def environment(run: Run) -> Path:
    """What every part finds set; the cache."""
    home = Path(os.environ.setdefault("ANABRANCH_CACHE", str(Path.home() / ".cache" / "anabranch")))
    target = os.environ.setdefault("CARGO_TARGET_DIR", str(home / "target"))
    profile = os.environ.setdefault("ANABRANCH_PROFILE", "release" if run is RELEASE_CHECK else "dev")
    os.environ.setdefault("ANABRANCH_BIN", f"{target}/{'debug' if profile == 'dev' else profile}/anabranch")
    # tools/setup/toolchain.sh links Rust and Node.js here if it had to install them.
    os.environ["PATH"] = f"{home}/bin:{os.environ['PATH']}"
    os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
    # A cluster that a shell happens to point at is never touched.
    os.environ.pop("KUBECONFIG", None)
    if run.is_long:
        os.environ["ANABRANCH_NIGHTLY"] = "1"
        # Seconds for a test without a limit of its own. In these runs, many tests have ten times as many rounds.
        os.environ.setdefault("PYTEST_TIMEOUT", "1200")
    else:
        # The same cases each time, so that a commit which has passed passes again. The nightly runs look for new ones.
        os.environ.setdefault("ANABRANCH_SEED", "1")
    return home


def take_turn() -> None:
    """Selects tonight's share of the long cluster stories, unless the user has."""
    turn = os.environ.setdefault("ANABRANCH_TURN", f"{date.today().toordinal() % TURNS + 1}/{TURNS}")
    say(f"The long cluster stories take turns: ANABRANCH_TURN={turn}")


def leave_out(parts: list[Part], passed: list[Part], reason: str) -> list[Part]:
    if passed:
        say(f"{reason} (FORCE=1 runs them): {', '.join(part.name for part in passed)}")
    return [part for part in parts if part not in passed]


def summarize(schedule: Schedule, seconds: float, budget_minutes: int | None) -> int:
    """Returns the number of parts that failed."""
    say("")
    tests = [f"{count} in {file}" for it in schedule.results for file, count in it.skipped_tests.items()]
    if skipped := [*schedule.skipped, *tests]:
        say(f"Skipped (the logs say why): {', '.join(skipped)}")
    # The speed of a machine varies too much for a missed budget to be a failure.
    if slow := [f"{it.part.name} {it.seconds:.0f} s" for it in schedule.results if it.is_over_budget()]:
        say(f"Over budget: {', '.join(slow)}")
    failed = [it.part.name for it in schedule.results if not it.passed] + [part.name for part in schedule.blocked]
    if failed:
        say(f"Failed: {', '.join(failed)}")
    busy_seconds = sum(it.busy_seconds for it in schedule.results)
    budget = f" of a budget of {budget_minutes * 60} s" if budget_minutes else ""
    say(f"{seconds:.0f} s in all{budget}, {busy_seconds:.0f} s of CPU; logs are in {schedule.logs}")
    say(f"{sum(it.passed for it in schedule.results)} passed, {len(failed)} failed")
    return len(failed)


def parse_arguments() -> argparse.Namespace:
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("names", nargs="*", metavar="PART")
    for run in RUNS:
        arguments.add_argument(f"--{run.name}", dest="run", action="store_const", const=run, default=TEST)
    arguments.add_argument("--resume", action="store_true", help="with --ci: skip the parts that passed with the same inputs")
    return arguments.parse_args()


def main() -> int:
    asked = parse_arguments()
    run: Run = asked.run
    cache = environment(run)
    only, force = os.environ.get("ONLY"), os.environ.get("FORCE")
    is_whole = not asked.names and not only
    is_resumable = run.is_long and is_whole
    if is_whole and Stage.CLUSTER in run.stages:
        take_turn()

    parts = chosen(asked.names, run)
    stamps = Stamps(ROOT, cache / (f"passed-{run.name}" if run.is_long else "passed"))
    if is_resumable and force:
        stamps.clear()
    keys = {part.name: stamps.key(part) for part in parts if part.inputs}
    subject_keys = {part.name: stamps.subject_key(part) for part in parts if part.subject}
    skippable = [] if only or force else [part for part in parts if part.name not in asked.names]
    if run is CI and is_whole:
        unchanged = [it for it in skippable if it.subject and stamps.has(it, subject_keys[it.name])]
        parts = leave_out(parts, unchanged, "Passed before with the same subject")
    if is_resumable or asked.resume or (run is TEST and not os.environ.get("CI")):
        unchanged = [it for it in skippable if it in parts and it.inputs and stamps.has(it, keys[it.name])]
        parts = leave_out(parts, unchanged, "Passed before with the same inputs")
    earned = {part.name: [known[part.name] for known in (keys, subject_keys) if part.name in known] for part in parts}
    as_chosen = {part.name: part for part in parts}
    # A failure must not leave the stamp of an earlier pass.
    for part in parts:
        for key in earned[part.name]:
            stamps.remove(part, key)
    if is_resumable:
        parts = [resumable(part, stamps.list_of_tests(part, keys[part.name])) for part in parts]

    def passed(part: Part) -> None:
        # After an edit during the run, it is unknown which content the part has tested.
        if not only and part.name in keys and stamps.key(as_chosen[part.name]) == keys[part.name]:
            for key in earned[part.name]:
                stamps.write(part, key)

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    began = time.monotonic()
    live = parts[0].name if len(parts) == 1 and asked.names else None
    part_seconds_max = math.inf if run.is_long else PART_SECONDS_MAX
    schedule = Schedule(ROOT, ROOT / "target" / "test-logs", with_needs(parts), live, passed, part_seconds_max)
    schedule.run()

    if summarize(schedule, time.monotonic() - began, run.budget_minutes if is_whole else None):
        return 1
    if is_resumable:
        stamps.clear()
    return 0
