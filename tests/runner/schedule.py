"""Runs parts in their order: first all that install or compile, then as many tests at a time as the cores can carry."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from runner.part import SKIPPED, Lane, Part

CORES = os.cpu_count() or 1
POLL_SECONDS = 0.2
#: After so long without output, a line says what runs.
HEARTBEAT_SECONDS = 300
#: A part that is interrupted takes its servers and its cluster away.
GOODBYE_SECONDS = 90
#: A part that takes longer hangs: it ends here, so that its log says where. Not for `make nightly` and `make release-check`.
PART_SECONDS_MAX = 70 * 60


@dataclass
class Result:
    part: Part
    passed: bool
    seconds: float
    #: Of processor time, without processes that outlive the part's own, such as a cluster's.
    busy_seconds: float
    #: How many tests pytest skipped, by file.
    skipped_tests: Counter[str]

    def is_over_budget(self) -> bool:
        return self.part.budget_seconds is not None and self.seconds > self.part.budget_seconds


@dataclass
class Running:
    part: Part
    log: Path
    process: subprocess.Popen
    began: float


class Schedule:
    def __init__(
        self,
        root: Path,
        logs: Path,
        parts: list[Part],
        live: str | None,
        passed: Callable[[Part], None],
        part_seconds_max: float = PART_SECONDS_MAX,
    ) -> None:
        """`live` is the part whose output goes to the terminal instead of a log."""
        self.root = root
        self.logs = logs
        self.waiting = parts
        self.live = live
        self.passed = passed
        self.part_seconds_max = part_seconds_max
        self.running: list[Running] = []
        self.results: list[Result] = []
        self.blocked: list[Part] = []
        #: The parts that cannot run on this machine, by name, with the reason.
        self.skipped: dict[str, str] = {}
        self._said = time.monotonic()

    def run(self) -> None:
        self.logs.mkdir(parents=True, exist_ok=True)
        try:
            while self.waiting or self.running:
                self._start_what_can()
                self._end_what_hangs()
                self._collect()
                self._say_what_runs()
                time.sleep(POLL_SECONDS)
        finally:
            self._interrupt()

    def _start_what_can(self) -> None:
        done = {it.part.name: it.passed for it in self.results}
        unfinished = [*self.waiting, *(it.part for it in self.running)]
        is_preparing = any(not part.inputs for part in unfinished)
        for part in list(self.waiting):
            needs = [done.get(name) for name in part.needs]
            if False in needs or any(it.name in part.needs for it in self.blocked):
                self.waiting.remove(part)
                self.blocked.append(part)
                self._report(part, "NOT RUN, because what it needs failed")
            elif reason := self._reason_to_skip(part):
                self.waiting.remove(part)
                self._skip(part, reason)
            elif not all(needs) or (is_preparing and part.inputs):
                continue
            elif self._has_room(part.lane):
                self.waiting.remove(part)
                self._start(part)
            elif part.lane is Lane.CPU and not is_preparing:
                # If later parts took each core that becomes free, this part would be the last.
                return

    def _reason_to_skip(self, part: Part) -> str | None:
        if part.needs_root and os.geteuid() != 0:
            return "needs root"
        return next((self.skipped[name] for name in part.needs if name in self.skipped), None)

    def _skip(self, part: Part, reason: str) -> None:
        self.skipped[part.name] = reason
        (self.logs / f"{part.name}.log").write_text(f"skipped: {reason}\n")
        self._report(part, "skipped")

    def _report(self, part: Part, outcome: str) -> None:
        say(f"{part.name:<20}{outcome}")
        self._said = time.monotonic()

    def _has_room(self, lane: Lane) -> bool:
        lanes = [it.part.lane for it in self.running]
        if lane in (Lane.INSTALL, Lane.CLUSTER) and lane in lanes:
            return False
        return sum(map(cores_of, [*lanes, lane])) <= CORES

    def _start(self, part: Part) -> None:
        log = self.logs / f"{part.name}.log"
        command = ["bash", "-euo", "pipefail", "-c", part.command]
        with log.open("wb") as file:
            output = None if part.name == self.live else file
            process = subprocess.Popen(
                command,
                cwd=self.root,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output and subprocess.STDOUT,
                start_new_session=True,
            )
        self.running.append(Running(part, log, process, time.monotonic()))

    def _collect(self) -> None:
        for it in list(self.running):
            process, status, usage = os.wait4(it.process.pid, os.WNOHANG)
            if not process:
                continue
            it.process.returncode = os.waitstatus_to_exitcode(status)
            self.running.remove(it)
            seconds = time.monotonic() - it.began
            output = it.log.read_text(errors="replace")
            # Root can run everything, so nothing that exits with this status by accident is hidden in CI.
            if it.process.returncode == SKIPPED and os.geteuid() != 0:
                self._skip(it.part, output.strip().rpartition("\n")[2] or "its output says why")
                continue
            result = Result(it.part, it.process.returncode == 0, seconds, usage.ru_utime + usage.ru_stime, skipped_tests(output))
            self.results.append(result)
            if result.passed:
                budget = "" if it.part.budget_seconds is None else f", budget {it.part.budget_seconds:4} s"
                self._report(it.part, f"passed {seconds:5.0f} s, {result.busy_seconds:5.0f} s of CPU{budget}")
                self.passed(it.part)
            else:
                self._report(it.part, f"FAILED {seconds:5.0f} s, status {it.process.returncode}: {it.part.command}")
                sys.stdout.write(output)
                say(f"=== end of the log of {it.part.name}, {it.log}")

    def _say_what_runs(self) -> None:
        if self.running and time.monotonic() - self._said > HEARTBEAT_SECONDS:
            say("... " + ", ".join(f"{it.part.name} {time.monotonic() - it.began:.0f} s" for it in self.running))
            self._said = time.monotonic()

    def _end_what_hangs(self) -> None:
        late = [it for it in self.running if time.monotonic() - it.began > self.part_seconds_max]
        for it in late:
            say(f"=== {it.part.name}: stopped, because it runs for more than {self.part_seconds_max:.0f} s")
        interrupt(late)

    def _interrupt(self) -> None:
        """Only when the run ends early."""
        interrupt(self.running)


def interrupt(parts: list[Running]) -> None:
    """Let the parts clean up, then kill what is left of them. Their exit status can still be collected."""
    for it in parts:
        os.killpg(it.process.pid, signal.SIGINT)
    deadline = time.monotonic() + GOODBYE_SECONDS
    for it in parts:
        while not has_ended(it.process) and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(it.process.pid, signal.SIGKILL)


def cores_of(lane: Lane) -> int:
    return {Lane.CPU: CORES, Lane.INSTALL: 0}.get(lane, 1)


def skipped_tests(output: str) -> Counter[str]:
    """From pytest's summary, which has lines such as `SKIPPED [2] test_disk.py:7: needs a mount`."""
    found: Counter[str] = Counter()
    for count, file in re.findall(r"^SKIPPED \[(\d+)\] ([^:\s]+)", output, re.MULTILINE):
        found[file] += int(count)
    return found


def has_ended(process: subprocess.Popen) -> bool:
    return os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None


def say(line: str) -> None:
    print(line, flush=True)
