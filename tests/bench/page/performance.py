"""Fills the performance page with the figures of a run. Pure."""

from __future__ import annotations

import string
from dataclasses import dataclass

from bench.comparison import runs, shard_aims
from bench.comparison.runs import ONLY, Runs
from bench.comparison.shard_aims import CPU, P50, P99, RATE, Quantity
from bench.page.run import FERROKINESIS, SHARD_COUNTS, IncompleteRunError, Report, Run
from bench.page.tables import Cell, figures, paragraph, two_digits
from bench.replicated import day_costs
from bench.replicated.work import BACKLOG_RECORDS, KAFKA, KAFKA_TLS, NATS, ORDINARY_DAY, PLAIN, ROWS, steady_rate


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

    def cell(self, report: Report, system: str = shard_aims.OURS) -> Cell:
        reports = self.runs(report, system)
        if self.row in ("paced", "fan-out"):
            require_rate(reports, steady_rate(self.shards), f"{system}, {self.row}, {self.shards} shards")
        return Cell.median(reports, self.quantity)


def require_rate(reports: Runs, records_per_second: int, what: str) -> None:
    """A figure at a rate that the system did not hold is no result."""
    if not runs.holds(reports, records_per_second):
        reached = runs.median(reports, runs.rate)
        raise IncompleteRunError(f"{what} reached only {reached:,.0f} of {records_per_second:,} records/s")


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


def page(template: str, run: Run) -> str:
    single, replicated = run.single, run.replicated
    return string.Template(template).substitute(
        machine=machine(single.at("machine")),
        method=method(run),
        single=beside(single, (*PUT_RECORDS, *PUT_RECORD, *SINGLE_READS), FERROKINESIS),
        resources=resources(single),
        put_record=beside(replicated, PUT_RECORD, NATS),
        batches=beside(replicated, PUT_RECORDS, KAFKA, KAFKA_TLS),
        steady_rates_and_reads=beside(replicated, (*STEADY, BACKLOG, PLAIN_BACKLOG), KAFKA),
        backlog=f"{BACKLOG_RECORDS:,}",
        ordinary_day=ordinary_day(replicated),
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
    deviation = max(abs(runs.rate(it) / runs.median(reports, runs.rate) - 1) for reports in all_runs for it in reports)
    return (
        f"A figure in a table is the median of {count} runs of {seconds:.0f} s. "
        f"A run of `PutRecords` differed from its median by up to {percent(deviation)}"
    )


def beside(report: Report, lines: tuple[Line, ...], *peers: str) -> str:
    rows = {line.title: [line.cell(report), *(line.cell(report, peer) for peer in peers)] for line in lines}
    return figures(["Workload", "Anabranch", *(str(report.at("versions", peer)) for peer in peers)], rows)


def resources(single: Report) -> str:
    cold = single.at("cold")
    empty, shards, streams = (single.at("idle", case)["residentMib"] for case in ("empty", "1000 shards", "10000 streams"))
    megabytes = two_digits(cold["read"]["megabytesPerSecond"])
    return paragraph(
        f"These figures are from one run each. `GetRecords` reads {megabytes} MB/s from disk. "
        f"With `PutRecords`, the server writes {cold['writeAmplification']:.2f} bytes to disk for each byte of a record. "
        f"The idle server uses {empty:.0f} MiB of memory when it is empty, {shards:.0f} MiB with 1,000 shards that have records, "
        f"and {streams:.0f} MiB with 10,000 streams."
    )


def ordinary_day(replicated: Report) -> str:
    (shards,) = ROWS[ORDINARY_DAY]

    def packets(reports: Runs) -> Cell:
        return Cell(two_digits(runs.median(reports, day_costs.PACKETS.metric)))

    rows = {}
    for calls in day_costs.LOADS:
        for pods in day_costs.POD_COUNTS:
            title = calls.title(pods)
            ours = replicated.runs(ORDINARY_DAY, shards, title)
            theirs = replicated.runs(ORDINARY_DAY, shards, title, KAFKA)
            require_rate(ours, calls.records_per_second, f"{shard_aims.OURS}, {title}")
            require_rate(theirs, calls.records_per_second, f"{KAFKA}, {title}")
            rows[f"A record in {title}"] = [Cell.median(ours, day_costs.CPU), packets(ours), Cell.median(theirs, day_costs.CPU)]
    for reads in day_costs.READS:
        # A run of reads with problems fails its row, and that of the empty polls rightly has no records.
        reports = replicated.runs(ORDINARY_DAY, shards, reads.title(shards))
        cpu_time = Cell(Cell.median(reports, day_costs.CPU).text)
        rows[f"{reads.title(shards)}, {day_costs.READ_PODS} pods"] = [cpu_time, packets(reports), Cell("–")]
    text = (
        f"The stream has {shards} shards, and its load is far below what it could take. The figures are what the gateway and the "
        "shard pods use in addition for one record or one read. A consumer polls each shard once a second, or subscribes to it. "
        f"Kafka always has three brokers, and takes turns with Anabranch in runs of {ours[0]['plannedSeconds']} s."
    )
    header = ["Work", "CPU time", "Packets sent", f"{replicated.at('versions', KAFKA)}: CPU time"]
    return f"{paragraph(text)}\n\n{figures(header, rows)}"


def consumers(replicated: Report) -> str:
    result = replicated.result("consumers", 800)
    rows = {"None": [Line("", RATE, "consumers", 800, "alone").cell(replicated), Cell("100 %"), Cell("–")]}
    for how, title in (("poll", "`GetRecords`, once a second"), ("subscribe", "`SubscribeToShard`")):
        rate = Line(title, RATE, "consumers", 800, how).cell(replicated)
        lag = Cell(f"{two_digits(runs.median(result[how], shard_aims.largest_lag))} s")
        rows[title] = [rate, Cell(percent(shard_aims.kept_share(result, how))), lag]
    return figures(["Consumers", "`PutRecords`", "Share", "Largest lag"], rows)


def failover(result: dict) -> str:
    return paragraph(
        f"A stream with 1,000 shards takes 2,000 records/s, and the pod that leads {result['led']} of the shards gets `SIGKILL`. "
        f"In one run, every shard had acknowledged a new record after {result['seconds']:.1f} s. "
        f"Without a crash, the same puts take {result['healthySeconds']:.2f} s."
    )


def percent(share: float) -> str:
    return f"{100 * share:.0f} %"
