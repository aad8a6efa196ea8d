"""The loads of the row `ordinary-day`, what a record costs in them, and their aims. Pure."""

from __future__ import annotations

import statistics
from collections.abc import Sequence
from dataclasses import dataclass

from bench.comparison.aims import Row
from bench.comparison.runs import Runs, Spread, troubles
from bench.comparison.shard_aims import Aim, Quantity
from bench.replicated.work import KAFKA, KAFKA_TITLE

POD_COUNTS = (3, 12)
PACKETS_OF_A_SINGLE_PUT = 9
#: The member of a report that has the costs of one record.
COSTS = "forEachRecord"
CPU = Quantity("CPU time", lambda report: report[COSTS]["cpuMicros"], "µs")
PACKETS = Quantity("packets", lambda report: report[COSTS]["packets"], "packets")
SWITCHES = Quantity("context switches", lambda report: report[COSTS]["switches"], "context switches")


@dataclass(frozen=True)
class Calls:
    """Calls of a fixed size at a fixed rate, from four producers."""

    per_second: int
    records: int

    @property
    def records_per_second(self) -> int:
        return self.per_second * self.records

    @property
    def workload(self) -> str:
        return "put-record" if self.records == 1 else "put-records"

    def flags(self, seconds: int) -> list[str]:
        """Of `anabranch-bench`. A number of calls ends the run, so that its report counts every record that was sent."""
        batch = [] if self.records == 1 else [f"--batch={self.records}"]
        return [*batch, "--producers=4", f"--calls-per-second={self.per_second}", f"--count={self.per_second * seconds}"]

    def title(self, pods: int) -> str:
        """Also the name of the runs in the results. Kafka's runs have the name of those with which they took turns."""
        calls = "single puts" if self.records == 1 else f"calls of {self.records}"
        return f"{self.per_second} {calls} a second, {pods} pods"


LOADS = (Calls(per_second=4, records=500), Calls(per_second=20, records=50), Calls(per_second=100, records=1))


def less_idle(report: dict, idle: Sequence[dict]) -> dict:
    """Adds the costs of a record. The report and each idle period have `used`: its `seconds`, and what the servers used in them.

    The median of the idle periods counts, because one of them can contain work that an earlier load has caused.
    """
    used = report["used"]
    costs = {}
    for name in sorted(used.keys() - {"seconds"}):
        idle_rate = statistics.median(period["used"][name] / period["used"]["seconds"] for period in idle)
        costs[name] = (used[name] - idle_rate * used["seconds"]) / max(report["records"], 1)
    return report | {COSTS: costs}


def judge(shards: int, ours: dict, others: dict[str, dict]) -> list[Row]:
    found = []
    for pods in POD_COUNTS:
        for calls in LOADS:
            title = calls.title(pods)
            work = f"A record in {title}, {shards:,} shards"
            found.append(Aim(CPU, None, KAFKA_TITLE).judge(work, ours[title], others.get(KAFKA, {}).get(title)))
            found.append(counts(work, calls, ours[title]))
    return found


def counts(work: str, calls: Calls, reports: Runs) -> Row:
    packets = Spread.of(reports, PACKETS.metric)
    text = f"{packets.text(PACKETS.unit)}, {Spread.of(reports, SWITCHES.metric).text(SWITCHES.unit)}"
    if calls.records > 1:
        return Row(work, "packets and context switches", text, None)
    is_met = packets.median <= PACKETS_OF_A_SINGLE_PUT and not troubles(reports)
    return Row(work, f"≤ {PACKETS_OF_A_SINGLE_PUT} packets", text, is_met)
