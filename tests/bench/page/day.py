"""The CPU time of each kind of work on an ordinary day. Pure."""

from __future__ import annotations

import functools
from dataclasses import dataclass

from bench.comparison import runs
from bench.comparison.shard_aims import OURS
from bench.page.run import Report, require_clean, require_rate
from bench.page.tables import paragraph, table, two_digits
from bench.replicated.day_costs import CPU, GATEWAY_CPU, LOADS, POD_COUNTS, POD_CPU, POLL, Calls
from bench.replicated.work import KAFKA, ORDINARY_DAY, ROWS

(SHARDS,) = ROWS[ORDINARY_DAY]


@dataclass(frozen=True)
class Micros:
    """The CPU time of one record or one read."""

    pods: float
    gateways: float

    @classmethod
    def of(cls, reports: runs.Runs) -> Micros:
        return cls(runs.median(reports, POD_CPU.metric), runs.median(reports, GATEWAY_CPU.metric))

    def cells(self) -> list[str]:
        return [f"{two_digits(self.pods)} µs", f"{two_digits(self.gateways)} µs"]


def put_runs(report: Report, calls: Calls, pods: int, system: str) -> runs.Runs:
    title = calls.title(pods)
    reports = report.runs(ORDINARY_DAY, SHARDS, title, system)
    require_rate(reports, calls.records_per_second, f"{system}, {title}")
    require_clean(reports, f"{system}, {title}")
    return reports


def of_put(report: Report, calls: Calls, pods: int) -> Micros:
    return Micros.of(put_runs(report, calls, pods, OURS))


def of_poll(report: Report) -> Micros:
    return Micros.of(report.runs(ORDINARY_DAY, SHARDS, POLL.title(SHARDS)))


def of_read_record(report: Report) -> Micros:
    (shards,) = ROWS["backlog"]
    metrics = (functools.partial(runs.cpu_micros, part_of_name=name) for name in ("-shards-", "gateway"))
    return Micros(*(runs.median(report.runs("backlog", shards), metric) for metric in metrics))


def of_kafka(report: Report, calls: Calls) -> float:
    """Kafka is measured beside each pool, and can still warm up in between."""
    return min(runs.median(put_runs(report, calls, pods, KAFKA), CPU.metric) for pods in POD_COUNTS)


def put_rows(report: Report, calls: Calls) -> list[list[str]]:
    fewest, *more = POD_COUNTS
    figures = [*of_put(report, calls, fewest).cells(), f"{two_digits(of_kafka(report, calls))} µs"]
    if calls.records == 1:
        # One record reaches three pods, however many there are.
        return [["A single put", *figures]]
    larger_pools = [[f"The same on {pods} pods", *of_put(report, calls, pods).cells(), "–"] for pods in more]
    return [[f"A record in a call of {calls.records}", *figures], *larger_pools]


def rate_title(calls: Calls) -> str:
    return f"{calls.per_second} single puts" if calls.records == 1 else f"{calls.per_second} calls of {calls.records}"


def section(report: Report) -> str:
    # Events have no row: their CPU time is smaller than the variation of the puts beside them.
    body = [row for calls in LOADS for row in put_rows(report, calls)]
    body.append(["A poll", *of_poll(report).cells(), "–"])
    body.append(["Each record that a consumer reads from a backlog", *of_read_record(report).cells(), "–"])
    rates = ", or ".join(map(rate_title, LOADS))
    text = (
        f"The stream has {SHARDS} shards on {POD_COUNTS[0]} pods, and gets {rates} a second. A consumer polls each shard once a "
        "second. The figures are the CPU time that this work adds to that of idle processes."
    )
    header = ["Work", "Shard pods", "Gateway", str(report.at("versions", KAFKA))]
    return f"{paragraph(text)}\n\n{table(header, body)}"
