"""Runs parts side by side: each as soon as its lane has room and what it needs has passed."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from runner.parts import SKIPPED, Lane, Part

POLL_SECONDS = 0.2
HEARTBEAT_SECONDS = 60
#: Of compilers, so that the servers of other parts get the CPU when they need it.
NICENESS = 10
#: A part that is interrupted takes its servers and its cluster away.
GOODBYE_SECONDS = 90
#: A part that takes longer hangs: it ends here, so that its log says where. Not for `make nightly`.
PART_SECONDS_MAX = 70 * 60


@dataclass
class Result:
    part: Part
    passed: bool
    seconds: float
    #: Of processor time, without processes that outlive the part's own, such as a cluster's.
    busy_seconds: float
    #: What pytest said about the tests that it skipped.
    skipped_tests: list[str]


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
        for part in list(self.waiting):
            needs = [done.get(name) for name in part.needs]
            if False in needs or any(it.name in part.needs for it in self.blocked):
                self.waiting.remove(part)
                self.blocked.append(part)
            elif reason := self._reason_to_skip(part):
                self.waiting.remove(part)
                self._skip(part, reason)
            elif all(needs) and self._has_room(part.lane):
                self.waiting.remove(part)
                self._start(part)

    def _reason_to_skip(self, part: Part) -> str | None:
        if part.needs_root and os.geteuid() != 0:
            return "needs root"
        return next((self.skipped[name] for name in part.needs if name in self.skipped), None)

    def _skip(self, part: Part, reason: str) -> None:
        self.skipped[part.name] = reason
        say(f"--- {part.name}: skipped: {reason}")

    def _has_room(self, lane: Lane) -> bool:
        lanes = [it.part.lane for it in self.running]
        if lane is Lane.ALONE or Lane.ALONE in lanes:
            return not lanes
        return lanes.count(lane) < lane.width

    def _start(self, part: Part) -> None:
        log = self.logs / f"{part.name}.log"
        low = ["nice", "-n", str(NICENESS)] if part.lane is Lane.CPU else []
        command = [*low, "bash", "-euo", "pipefail", "-c", part.command]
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
        if low:
            lower_priority_of_session(process.pid)
        self.running.append(Running(part, log, process, time.monotonic()))
        say(f"--- {part.name}: started")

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
            skipped_tests = re.findall(r"^SKIPPED (.+)$", output, re.MULTILINE)
            result = Result(it.part, it.process.returncode == 0, seconds, usage.ru_utime + usage.ru_stime, skipped_tests)
            self.results.append(result)
            if result.passed:
                say(f"--- {it.part.name}: passed in {seconds:.0f} s")
                self.passed(it.part)
            else:
                say(f"=== {it.part.name}: FAILED after {seconds:.0f} s, status {it.process.returncode}: {it.part.command}")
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


def lower_priority_of_session(pid: int) -> None:
    """With autogroups, Linux shares the CPU equally between sessions, and `nice` counts only within one (sched(7))."""
    with contextlib.suppress(OSError):
        Path(f"/proc/{pid}/autogroup").write_text(str(NICENESS))


def has_ended(process: subprocess.Popen) -> bool:
    return os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None


def say(line: str) -> None:
    print(line, flush=True)
