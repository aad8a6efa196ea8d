"""The one rule by which every system and its client are warmed before a measurement.

A load runs in steps until it stops getting faster. That alone ends too early for a JVM: on busy cores its compilers need
minutes, and the rate can stay level for a while before it jumps. So the compilers must have become quiet too.
"""

from __future__ import annotations

import contextlib
import os
import statistics
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from bench.comparison import runs

#: A smaller gain in the rate or the latency counts as none.
GAIN_MIN = 0.05
#: Of the CPU time of all JVMs.
COMPILER_SHARE_MAX = 0.05
SECONDS_MAX = 600
#: The rule compares two windows of steps, which grow with the warm-up.
WINDOW_STEPS_MIN = 2
WINDOW_STEPS_MAX = 5
RULE = (
    f"Each load first runs until its rate and its median latency improve by less than {100 * GAIN_MIN:.0f} %, and JIT "
    f"compilation takes less than {100 * COMPILER_SHARE_MAX:.0f} % of the CPU time of any JVMs, but for at most {SECONDS_MAX} s. "
    "The rule is the same for all systems, and includes their clients"
)


@dataclass(frozen=True)
class Timing:
    """The length of one run."""

    seconds: int
    #: Load before the measured time, during which the generator opens its connections.
    lead_seconds: int = 1

    def flags(self) -> tuple[str, ...]:
        return ("--duration", f"{self.seconds}s", "--warmup", f"{self.lead_seconds}s")


STEP = Timing(seconds=2, lead_seconds=0)
#: Runs once, and returns the report of the generator.
Load = Callable[[Timing], dict]


@dataclass(frozen=True)
class Speed:
    rate: float
    #: At a fixed rate, only the latency can improve.
    latency: float = 0.0


@dataclass(frozen=True)
class Step:
    speed: Speed
    jvm_ticks: int = 0
    compiler_ticks: int = 0


@dataclass(frozen=True)
class WarmUp:
    seconds: float
    #: False if the time ran out.
    is_complete: bool

    def __str__(self) -> str:
        return f"{self.seconds:.0f} s" + ("" if self.is_complete else ", and still not warm")


def is_warm(steps: list[Step]) -> bool:
    count = min(len(steps) // 2, WINDOW_STEPS_MAX)
    if count < WINDOW_STEPS_MIN:
        return False
    before = median_speed(steps[-2 * count : -count])
    now = median_speed(steps[-count:])
    is_faster = now.rate > (1 + GAIN_MIN) * before.rate or now.latency < (1 - GAIN_MIN) * before.latency
    return not is_faster and compiler_share(steps[-count:]) < COMPILER_SHARE_MAX


def median_speed(steps: list[Step]) -> Speed:
    return Speed(statistics.median(it.speed.rate for it in steps), statistics.median(it.speed.latency for it in steps))


def compiler_share(steps: list[Step]) -> float:
    return sum(it.compiler_ticks for it in steps) / max(1, sum(it.jvm_ticks for it in steps))


def all_jvms() -> JvmTicks:
    return JvmTicks.now()


def no_jvms() -> JvmTicks:
    """For a load in which no JVM takes part, while those of another system are running."""
    return JvmTicks({}, {})


def until_warm(run_step: Callable[[], Speed], jvms: Callable[[], JvmTicks] = all_jvms) -> WarmUp:
    begun = time.monotonic()
    steps: list[Step] = []
    while not is_warm(steps) and time.monotonic() - begun < SECONDS_MAX:
        before = jvms()
        speed = run_step()
        after = jvms()
        steps.append(Step(speed, growth(before.processes, after.processes), growth(before.compilers, after.compilers)))
    warm_up = WarmUp(time.monotonic() - begun, is_warm(steps))
    rates = (f"{it.speed.rate:,.0f}" + (f" ({compiler_share([it]):.0%} JIT)" if it.jvm_ticks else "") for it in steps)
    print(f"bench: warm-up of {warm_up}: {'; '.join(rates)}", file=sys.stderr)
    return warm_up


class WarmLoad:
    """Each call is one measured run. The first call warms the load up, and each report says how that ended."""

    def __init__(self, load: Load, seconds: int, jvms: Callable[[], JvmTicks] = all_jvms) -> None:
        self._load = load
        self._jvms = jvms
        self._timing = Timing(seconds)
        self._warm_up: WarmUp | None = None

    def warm_up(self) -> WarmUp:
        """Runs the load only the first time."""
        if self._warm_up is None:
            # The first run can install and start a server, so its time does not count.
            self._load(STEP)
            self._warm_up = until_warm(self._step, self._jvms)
        return self._warm_up

    def __call__(self) -> dict:
        warm_up = self.warm_up()
        return self._load(self._timing) | {"warmUpSeconds": warm_up.seconds, "isWarm": warm_up.is_complete}

    def _step(self) -> Speed:
        report = self._load(STEP)
        return Speed(runs.rate(report), runs.p50(report))


@dataclass(frozen=True)
class JvmTicks:
    """The CPU time of the JVMs that this process has started, and of their compiler threads, by folder in /proc."""

    processes: dict[Path, int]
    compilers: dict[Path, int]

    @classmethod
    def now(cls) -> JvmTicks:
        processes = ticks_of_children(Path("/proc"), "java")
        compilers: dict[Path, int] = {}
        for process in processes:
            # The kernel cuts the name "C2 CompilerThread0" to 15 characters.
            compilers |= ticks_of_children(process / "task", "CompilerThre")
        return cls(processes, compilers)


def ticks_of_children(folder: Path, end_of_name: str) -> dict[Path, int]:
    found = {}
    for task in folder.glob("[0-9]*"):
        with contextlib.suppress(OSError):
            name, _, rest = (task / "stat").read_text(errors="replace").rpartition(")")
            fields = rest.split()
            if name.endswith(end_of_name) and int(fields[1]) == os.getpid():
                found[task] = int(fields[11]) + int(fields[12])
    return found


def growth(before: Mapping[Path, int], after: Mapping[Path, int]) -> int:
    return sum(ticks - before.get(task, 0) for task, ticks in after.items())
