"""The figures of the row `zones`, and their aims. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from bench.comparison import runs, shard_aims
from bench.comparison.aims import Row
from bench.comparison.runs import Runs, Spread

RANDOM, JSON, POLL, SUBSCRIBE, BOTH, PACED = "random", "json", "poll", "subscribe", "both", "paced"
PACE = 2_000
TINY = "tiny"
#: Hardly more than the place of a record in an object. So this load shows what puts through a bucket would still send.
TINY_RECORD_BYTES = 16
#: Consumers that read less than this share of the records would make the traffic look too low.
READ_SHARE_MIN = 0.8


@dataclass(frozen=True)
class Aim:
    title: str
    bytes_max: float


AIMS = {
    RANDOM: Aim("Put, random bytes", 2.9),
    JSON: Aim("Put, JSON", 0.8),
    POLL: Aim("Read, for each polling consumer", 0.05),
    SUBSCRIBE: Aim("Read, for each subscriber", 0.05),
    BOTH: Aim("Put, a polling consumer and a subscriber, JSON", 0.9),
}


@dataclass(frozen=True)
class Price:
    title: str
    aim: shard_aims.Aim


BASELINE = "without zones"
PRICES = {
    RANDOM: Price("Three zones, random bytes", shard_aims.Aim(shard_aims.RATE, 0.95, BASELINE)),
    JSON: Price("Three zones, a JSON record", shard_aims.Aim(shard_aims.CPU, 1.3, BASELINE)),
    PACED: Price(f"Three zones, put to subscriber at {PACE:,} records/s", shard_aims.Aim(shard_aims.P99, None, BASELINE)),
}
ADDED_P99_MS_MAX = 20


def baseline(load: str) -> str:
    """The name of the same load on nodes that claim one zone."""
    return f"{load}, {BASELINE}"


def per_byte_put(report: dict) -> float:
    return report["bytesBetweenZones"] / sum(it["bytes"] for it in report["generators"])


def per_record(report: dict) -> float:
    return report["bytesBetweenZones"] / sum(it["records"] for it in report["generators"])


def read_shares(report: dict) -> list[float]:
    """For each consumer beside the puts, the share of the records that it has read."""
    consumers = (it["consumers"] for it in report["generators"] if isinstance(it.get("consumers"), dict))
    return [it["recordsPerSecond"] / runs.rate(report) for it in consumers]


def traffic(result: dict[str, Runs], load: str) -> Spread:
    """Bytes between zones for each byte of a record. A read costs what it adds to the puts, so noise can make it negative."""
    if load not in (POLL, SUBSCRIBE):
        return Spread.of(result[load], per_byte_put)
    puts = runs.median(result[JSON], per_byte_put)
    return Spread.of(result[load], lambda report: (per_byte_put(report) - puts) / (sum(read_shares(report)) or 1))


def troubles(reports: Runs) -> str:
    share = min((share for report in reports for share in read_shares(report)), default=1)
    behind = f"; a consumer read only {share:.0%}" if share < READ_SHARE_MIN else ""
    return runs.troubles(it for report in reports for it in report["generators"]) + behind


def judge(shards: int, ours: dict[str, Runs], _others: dict[str, dict]) -> list[Row]:
    rows = []
    for load, aim in AIMS.items():
        figure, problems = traffic(ours, load), troubles(ours[load])
        measured = figure.text("bytes between zones for a byte") + problems
        is_met = figure.median <= aim.bytes_max and not problems
        rows.append(Row(f"{aim.title}, {shards:,} shards", f"at most {aim.bytes_max}", measured, is_met))
    tiny = Spread.of(ours[TINY], per_record).text("bytes between zones") + troubles(ours[TINY])
    rows.append(Row(f"Put, a record of {TINY_RECORD_BYTES} bytes", "–", tiny, None))
    for load, price in PRICES.items():
        rows.append(price.aim.judge(price.title, ours[load], ours.get(baseline(load))))
    if before := ours.get(baseline(PACED)):
        added = runs.median(ours[PACED], runs.p99) - runs.median(before, runs.p99)
        is_met = added <= ADDED_P99_MS_MAX and not troubles(ours[PACED] + before)
        rows.append(Row(PRICES[PACED].title, f"p99 at most {ADDED_P99_MS_MAX} ms more", f"{added:+.1f} ms", is_met))
    for load in (RANDOM, JSON):
        if before := ours.get(baseline(load)):
            measured = Spread.of(before, per_byte_put).text("bytes between zones for a byte")
            rows.append(Row(f"{AIMS[load].title}, {BASELINE}", "–", measured, None))
    return rows
