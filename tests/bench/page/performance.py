"""Fills the performance page with the figures of a run. Pure."""

from __future__ import annotations

import string
from dataclasses import dataclass

from bench.comparison import runs, shard_aims
from bench.comparison.runs import ONLY, Runs
from bench.comparison.shard_aims import CPU, P50, P99, RATE, Quantity
from bench.page import day
from bench.page.run import FERROKINESIS, SHARD_COUNTS, Report, Run, require_clean, require_rate
from bench.page.tables import figure, paragraph, table, two_digits
from bench.replicated.work import BACKLOG_RECORDS, KAFKA, KAFKA_TLS, NATS, PLAIN, ROWS, steady_rate


@dataclass(frozen=True)
class Line:
    """One row of a table, and where a report has its runs."""

    title: str
    quantity: Quantity
    row: str
    shards: int
    load: str = ONLY

    def runs(self, report: Report, system: str = shard_aims.OURS) -> Runs:
        # Kafka has one load in each row.
        return report.runs(self.row, self.shards, ONLY if system == KAFKA else self.load, system)

    def cell(self, report: Report, system: str = shard_aims.OURS) -> str:
        reports = self.runs(report, system)
        what = f"{system}, {self.row}, {self.shards} shards"
        if self.row in ("paced", "fan-out"):
            require_rate(reports, steady_rate(self.shards), what)
        require_clean(reports, what)
        return figure(reports, self.quantity)


def put_records(shards: int) -> Line:
    return Line(f"`PutRecords`, {shards} shards", RATE, "shards", shards)


def put_record(producers: int, quantity: Quantity) -> Line:
    title = f"`PutRecord`, {shard_aims.producers(str(producers))}" + ("" if quantity is RATE else f": {quantity.name}")
    return Line(title, quantity, "put-record", 4, str(producers))


PUT_RECORD = (put_record(1, P50), put_record(1, P99), put_record(32, RATE), put_record(256, RATE), put_record(32, CPU))
PUT_RECORDS = (
    *map(put_records, SHARD_COUNTS),
    *(Line(f"`PutRecords`, {shards} shards: CPU time for a record", CPU, "shards", shards) for shards in SHARD_COUNTS),
)
SINGLE_READS = (
    Line("`GetRecords`, 4 consumers, from memory", RATE, "get-records", 4),
    *(
        Line(f"`SubscribeToShard`, 1 shard, 20 consumers, from put to delivery: {it.name}", it, "subscribe", 1)
        for it in (P50, P99)
    ),
)
BACKLOG = Line("`GetRecords`, a backlog in 80 shards, JSON", RATE, "backlog", 80)
PLAIN_BACKLOG = Line(f"The same in {PLAIN}", RATE, "backlog", 80, PLAIN)
STEADY = tuple(
    Line(f"{steady_rate(shards):,} records/s, {shards} shards, until {end}: {quantity.name}", quantity, row, shards)
    for row, end in (("paced", "the acknowledgement"), ("fan-out", "a consumer has the record"))
    for shards in ROWS[row]
    for quantity in (P50, P99)
)
STEADY_CPU = Line(f"{steady_rate(80):,} records/s, 80 shards: CPU time for a record", CPU, "paced", 80)


def page(template: str, run: Run) -> str:
    single, replicated = run.single, run.replicated
    return string.Template(template).substitute(
        machine=machine(single.at("machine")),
        method=method(run),
        single=beside(single, (*PUT_RECORDS, *PUT_RECORD, *SINGLE_READS), FERROKINESIS),
        resources=resources(single),
        put_record=beside(replicated, PUT_RECORD, NATS),
        batches=beside(replicated, PUT_RECORDS, KAFKA, KAFKA_TLS),
        steady_rates_and_reads=beside(replicated, (STEADY_CPU, *STEADY, BACKLOG, PLAIN_BACKLOG), KAFKA),
        backlog=f"{BACKLOG_RECORDS:,}",
        ordinary_day=day.section(replicated),
        consumers=consumers(replicated),
        failover=failover(replicated.result("failover", 1000)),
    )


def machine(facts: dict) -> str:
    instructions = "with" if facts["hasShaInstructions"] else "without"
    return f"{facts['processors']} cores of {facts['processor']}, {instructions} SHA instructions, and {facts['memoryGib']} GiB"


def method(run: Run) -> str:
    compared = ((run.single, FERROKINESIS), (run.replicated, KAFKA))
    all_runs = [
        put_records(shards).runs(report, system)
        for report, peer in compared
        for system in (shard_aims.OURS, peer)
        for shards in SHARD_COUNTS
    ]
    count = min(map(len, all_runs))
    seconds = put_records(4).runs(run.replicated)[0]["seconds"]
    return f"A figure in a table is the median of {count} runs of {seconds:.0f} s. Any other is from one run"


def beside(report: Report, lines: tuple[Line, ...], *peers: str) -> str:
    rows = [[line.title, line.cell(report), *(line.cell(report, peer) for peer in peers)] for line in lines]
    return table(["Workload", "Anabranch", *(str(report.at("versions", peer)) for peer in peers)], rows)


def resources(single: Report) -> str:
    cold = single.at("cold")
    empty, shards, streams = (
        two_digits(single.at("idle", case)["residentMib"]) for case in ("empty", "1000 shards", "10000 streams")
    )
    return paragraph(
        f"`GetRecords` reads {two_digits(cold['read']['megabytesPerSecond'])} MB/s from disk. "
        f"With `PutRecords`, the server writes {two_digits(cold['writeAmplification'])} bytes to disk for each byte of a record. "
        f"The idle server uses {empty} MiB of memory when it is empty, {shards} MiB with 1,000 shards that have records, "
        f"and {streams} MiB with 10,000 streams."
    )


def consumers(replicated: Report) -> str:
    result = replicated.result("consumers", 800)
    rows = [["None", Line("", RATE, "consumers", 800, "alone").cell(replicated), "100 %", "–"]]
    for how, title in (("poll", "`GetRecords`, once a second"), ("subscribe", "`SubscribeToShard`")):
        rate = Line(title, RATE, "consumers", 800, how).cell(replicated)
        lag = f"{two_digits(runs.median(result[how], shard_aims.largest_lag))} s"
        rows.append([title, rate, percent(shard_aims.kept_share(result, how)), lag])
    return table(["Consumers", "`PutRecords`", "Share", "Largest lag"], rows)


def failover(result: dict) -> str:
    return paragraph(
        "A stream with 1,000 shards on three pods takes 2,000 records/s, and the pod that leads the most shards gets `SIGKILL`. "
        f"Every shard has acknowledged a new record after {two_digits(result['seconds'])} s."
    )


def percent(share: float) -> str:
    return f"{100 * share:.0f} %"
