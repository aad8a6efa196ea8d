"""CPU time, memory, packets and context switches of several processes during a measurement."""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import time
from collections.abc import Iterable, Mapping
from pathlib import Path

from bench.comparison.runs import Runs, take_turns
from bench.comparison.warm_up import Load, WarmLoad
from bench.replicated.work import Plan

INTERVAL_SECONDS = 0.2


def cpu_seconds(pid: int) -> float:
    """The CPU time of all threads of a process, to the nanosecond. /proc rounds it down to 10 ms."""
    # Python lacks clock_getcpuclockid(3). This is the number that it returns on Linux.
    return time.clock_gettime((~pid << 3) | 2)


def sent_packets(pid: int) -> int:
    """Of the whole network namespace of a process, which is its pod. A large TCP segment counts once, before it is divided."""
    return parse_sent_packets(Path(f"/proc/{pid}/net/dev").read_text())


def parse_sent_packets(devices: str) -> int:
    interfaces = (line.partition(":") for line in devices.splitlines()[2:])
    # Eight counters of received traffic and the sent bytes come first.
    return sum(int(counters.split()[9]) for name, _, counters in interfaces if name.strip() != "lo")


def context_switches(pids: Iterable[int]) -> dict[Path, int]:
    """By thread, because a sum would fall when a thread ends."""
    found = {}
    for pid in pids:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(OSError):
                found[thread] = parse_context_switches((thread / "status").read_text(errors="replace"))
    return found


def parse_context_switches(status: str) -> int:
    return sum(int(line.split()[1]) for line in status.splitlines() if "voluntary_ctxt_switches:" in line)


class Usage:
    """Samples the processes between `with` and its end. A process that ends keeps its last values."""

    def __init__(self, pids: dict[str, int]) -> None:
        self._pids = pids
        self._cpu: dict[str, list[tuple[float, float]]] = {name: [] for name in pids}
        self._peak_mib = dict.fromkeys(pids, 0.0)
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._watch)

    def __enter__(self) -> Usage:
        self._sample()
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self._thread.join()
        self._sample()

    def of_last(self, seconds: float) -> dict[str, dict]:
        """For each process: the cores that it used in the last `seconds`, which leaves out a warm-up, and its peak memory."""
        found = {}
        for name, samples in self._cpu.items():
            recent = [sample for sample in samples if sample[0] >= samples[-1][0] - seconds]
            cores = (recent[-1][1] - recent[0][1]) / (recent[-1][0] - recent[0][0]) if len(recent) > 1 else 0.0
            found[name] = {"pid": self._pids[name], "cores": cores, "peakMib": self._peak_mib[name]}
        return found

    def _watch(self) -> None:
        while not self._ended.wait(INTERVAL_SECONDS):
            self._sample()

    def _sample(self) -> None:
        for name, pid in self._pids.items():
            try:
                fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
                seconds = cpu_seconds(pid)
            except OSError:
                continue
            self._cpu[name].append((time.monotonic(), seconds))
            self._peak_mib[name] = max(self._peak_mib[name], int(fields[21]) * os.sysconf("SC_PAGE_SIZE") / (1 << 20))


def told(report: dict) -> dict:
    print(f"bench: {describe(report)}", file=sys.stderr)
    return report


def repeat(loads: Mapping[str, Load], plan: Plan) -> dict[str, Runs]:
    """Warms each load up, and prints and returns its measured runs."""
    warm = {name: WarmLoad(load, plan.seconds) for name, load in loads.items()}
    return take_turns({name: lambda run=run: told(run()) for name, run in warm.items()}, plan.repetitions)


def describe(report: dict) -> str:
    """A report of a load and of its `processes`, for a terminal."""
    rate, latency = report["recordsPerSecond"], report["latencyMs"]
    lines = [f"{rate:,.0f} records/s, p50 {latency['p50']:.2f} ms, p99 {latency['p99']:.1f} ms"]
    lines += [f"producers: {report['producers']}"] if "producers" in report else []
    lines += [f"{count:,} × {kind}" for kind, count in report.get("errors", {}).items()]
    lines += [f"{report[kind]} {kind}" for kind in ("restarts", "warnings") if report.get(kind)]
    lines = ["; ".join(lines)]
    for name, used in report["processes"].items():
        each = f"{1e6 * used['cores'] / rate:8.1f} µs a record" if rate else ""
        lines.append(f"  {name:24} pid {used.get('pid', '–'):<8} {used['cores']:.2f} cores {used['peakMib']:6.0f} MiB {each}")
    if client := report.get("client"):
        lines.append(f"  {'generator':37} {client['cpuSeconds'] / max(report['seconds'], 1e-3):.2f} cores")
    return "\n".join(lines)
