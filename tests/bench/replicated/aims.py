"""The aims of three replicas with many shards, each beside what was measured. Pure."""

from __future__ import annotations

import dataclasses
import functools

from bench.comparison import runs, shard_aims
from bench.comparison.aims import Row
from bench.comparison.runs import ONLY, troubles
from bench.comparison.shard_aims import CPU, P50, P99, RATE, Aim
from bench.replicated import day_costs, zone_aims
from bench.replicated.work import (
    GROWTH_SECONDS,
    GROWTH_SHARE,
    KAFKA,
    KAFKA_TITLE,
    KAFKA_TLS,
    NATS,
    ORDINARY_DAY,
    PLAIN,
    SINGLE,
    steady_rate,
)

NATS_TITLE = "NATS JetStream with fsync"
#: The CPU time for a record, as a share of that of Kafka with TLS, by shard count.
CPU_SHARES = {4: 0.59, 80: 0.5, 800: 0.25}
#: The numbers of producers for which PutRecord has aims of throughput and CPU time.
MANY_PRODUCERS = ("32", "256")
#: The p99 from put to subscriber with 800 shards.
DELIVERY_MILLIS = 100
#: The share of their throughput that puts keep beside subscribers.
SHARE_BESIDE_SUBSCRIBERS = 0.85
CREATE_SECONDS = 10
RESHARD_SECONDS = 30
WRITES_PER_NEW_SHARD = 3
BURST_SECONDS = 30
BURST_WITH_NODE_OFF_SECONDS = 45
SLOWEST_PUT_SECONDS = 2
THROTTLED = "ProvisionedThroughputExceededException"


def markdown(results: dict) -> str:
    return shard_aims.markdown(results, JUDGES)


def put_record(shards: int, ours: dict, others: dict[str, dict]) -> list[Row]:
    found = []
    for count, reports in ours.items():
        work = f"PutRecord, {shard_aims.producers(count)}, {shards:,} shards"
        nats, single = (others.get(system, {}).get(count) for system in (NATS, SINGLE))
        factor = 3 if count in MANY_PRODUCERS else None
        beside_nats = Aim(P50, 1, NATS_TITLE) if count == "1" else Aim(RATE, factor, NATS_TITLE)
        found += [beside_nats.judge(work, reports, nats), Aim(CPU, factor, f"a {SINGLE}").judge(work, reports, single)]
    return found


def of_kafka(others: dict[str, dict]) -> runs.Runs | None:
    return others.get(KAFKA, {}).get(ONLY)


def throughput(shards: int, ours: dict, others: dict[str, dict]) -> list[Row]:
    warnings = sum(report["warnings"] for report in ours[ONLY])
    work = f"PutRecords, {shards:,} shards"
    return [
        Aim(RATE, None, KAFKA_TITLE).judge(work, ours[ONLY], of_kafka(others)),
        Aim(CPU, CPU_SHARES.get(shards), KAFKA_TLS).judge(work, ours[ONLY], others.get(KAFKA_TLS, {}).get(ONLY)),
        *([Row(f"Log, {shards:,} shards", "no warning", f"{warnings} warnings", False)] if warnings else []),
    ]


def paced(shards: int, ours: dict, others: dict[str, dict]) -> list[Row]:
    work = f"{steady_rate(shards):,} records/s, {shards:,} shards"
    rows = (Aim(it, 0.5, KAFKA_TITLE).judge(work, ours[ONLY], of_kafka(others)) for it in (P50, P99))
    return [at_steady_rate(row, shards, ours[ONLY], of_kafka(others)) for row in rows]


def fan_out(shards: int, ours: dict, others: dict[str, dict]) -> list[Row]:
    work = f"From put to consumer, {steady_rate(shards):,} records/s, {shards:,} shards"
    aims = (Aim(P50, None, KAFKA_TITLE), Aim(P99, 0.5 if shards == 80 else None, KAFKA_TITLE))
    found = [at_steady_rate(aim.judge(work, ours[ONLY], of_kafka(others)), shards, ours[ONLY], of_kafka(others)) for aim in aims]
    if shards == 800:
        p99, problems = runs.Spread.of(ours[ONLY], P99.metric), troubles(ours[ONLY])
        row = Row(
            work, f"p99 < {DELIVERY_MILLIS} ms", p99.text(P99.unit) + problems, p99.median < DELIVERY_MILLIS and not problems
        )
        found.append(at_steady_rate(row, shards, ours[ONLY], None))
    return found


def backlog(shards: int, ours: dict, others: dict[str, dict]) -> list[Row]:
    work = f"Read a backlog, {shards:,} shards"
    peer = "a Kafka consumer group"
    return [
        Aim(RATE, 0.6, peer).judge(f"{work}, {PLAIN}", ours[PLAIN], of_kafka(others)),
        Aim(RATE, None, peer).judge(f"{work}, JSON with TLS", ours[ONLY], of_kafka(others)),
    ]


def at_steady_rate(row: Row, shards: int, ours: runs.Runs, theirs: runs.Runs | None) -> Row:
    """A latency is judged only at the rate that the aim names."""
    for name, reports, verdict in (("Anabranch", ours, False), (KAFKA, theirs, None)):
        if reports and not runs.holds(reports, steady_rate(shards)):
            measured = f"{row.measured}; {name} reached only {runs.median(reports, runs.rate):,.0f} records/s"
            return dataclasses.replace(row, measured=measured, met=verdict)
    return row


def create(shards: int, ours: dict, _: dict[str, dict]) -> list[Row]:
    met = ours["seconds"] <= CREATE_SECONDS if shards == 800 else None
    return [Row(f"Create {shards:,} shards", f"800 in {CREATE_SECONDS} s", f"{ours['seconds']:.1f} s", met)]


def reshard(shards: int, ours: dict, _: dict[str, dict]) -> list[Row]:
    found = []
    for run in (ours["up"], ours["back"]):
        work, load = f"Reshard {run['from']:,} to {run['to']:,} under load", run["load"]
        is_in_time = run["seconds"] <= RESHARD_SECONDS if shards == 800 else None
        each = sum(run["writes"].values()) / run["newShards"]
        found += [
            Row(work, f"{RESHARD_SECONDS} s with 800", f"{run['seconds']:.1f} s", is_in_time),
            Row(work, f"{WRITES_PER_NEW_SHARD} writes for each new shard", f"{each:.2f}", each <= WRITES_PER_NEW_SHARD),
            slowest_put(work, load["latencyMs"]["max"] / 1000, troubles([load])),
        ]
    return found


def burst(shards: int, ours: dict, _: dict[str, dict]) -> list[Row]:
    return throttling(f"Five times the load on {shards:,} busy shards", BURST_SECONDS, ours)


def burst_with_node_off(shards: int, ours: dict, _: dict[str, dict]) -> list[Row]:
    return throttling(f"Five times the load on {shards:,} busy shards, one node off", BURST_WITH_NODE_OFF_SECONDS, ours)


def throttling(work: str, seconds: int, ours: dict) -> list[Row]:
    text = f"{ours['seconds']:.1f} s; then {ours['shardsAfter']:,} shards take {ours['acceptedShare']:.0%} of the load"
    is_in_time = ours["seconds"] <= seconds
    # The producer waits for its responses. With slow ones it offers less than the aim names, which proves nothing.
    verdict = None if is_in_time and ours["acceptedShare"] < 0.9 else is_in_time
    return [
        Row(work, f"throttling ends within {seconds} s", text, verdict),
        slowest_put(work, ours["slowestSeconds"], f"; {ours['failures']:,} failures" if ours["failures"] else ""),
    ]


def slowest_put(work: str, seconds: float, problems: str) -> Row:
    aim = f"no failed put, the slowest in {SLOWEST_PUT_SECONDS} s"
    return Row(work, aim, f"{seconds:.1f} s{problems}", seconds <= SLOWEST_PUT_SECONDS and not problems)


def memory(shards: int, ours: dict, _: dict[str, dict]) -> list[Row]:
    def peak(report: dict) -> float:
        return max(used["peakMib"] for name, used in report["processes"].items() if "-shards-" in name)

    few, many, fill = ours["few"], ours["many"], ours["manyFill"]
    each = 1024 * (peak(many) - peak(few)) / max(1, shards - few["shards"])
    difference = f"{each:.0f} KiB: {peak(many):.0f} MiB, and {peak(few):.0f} MiB with {few['shards']} shards"
    lasted = (
        f"at most {max(peak(fill), peak(many)):.0f} MiB in {many['seconds']:.0f} s at {many['recordsPerSecond']:,.0f} records/s"
    )
    problems = troubles([fill, many])
    return [
        Row("Memory of a busy replica", "≤ 64 KiB", difference, None if problems else each <= 64),
        Row(f"{shards:,} busy shards in pods of 512 MiB", "no restart, no error", lasted + problems, not problems),
    ]


def failover(_: int, ours: dict, __: dict[str, dict]) -> list[Row]:
    text = f"{ours['seconds']:.2f} s ({ours['healthySeconds']:.2f} s without a fault){troubles([ours['load']])}"
    return [Row(f"Kill a pod that leads {ours['led']} busy shards", "all accept writes within 3 s", text, ours["seconds"] <= 3)]


def overload(shards: int, ours: dict, _: dict[str, dict]) -> list[Row]:
    capacity, load = max(ours["capacity"]["recordsPerSecond"], 1), ours["overloaded"]
    share, offered = load["recordsPerSecond"] / capacity, load["offeredRecordsPerSecond"] / capacity
    text = f"{load['recordsPerSecond']:,.0f} / {capacity:,.0f} records/s = {share:.0%}, {offered:.1f} × answered"
    text += troubles([load])
    met = share >= 0.8 and set(load["errors"]) == {THROTTLED} and not load["restarts"]
    # The producers wait for their responses. With slow ones they offer less than the aim names, which proves nothing.
    verdict = None if met and offered < 8 else met
    return [Row(f"Ten times the capacity, {shards:,} shards", "keeps 80 %, throttles the rest", text, verdict)]


def growth(_: int, ours: dict, __: dict[str, dict]) -> list[Row]:
    return new_pods(f"3 pods become 6, {ours['retainedBytes'] / 2**30:.2f} GiB on each", ours)


def growth_with_bucket(_: int, ours: dict, __: dict[str, dict]) -> list[Row]:
    bucket = f"a bucket that lacks {ours['notUploadedBytes'] / 2**30:.2f} GiB"
    return new_pods(f"3 pods become 6, {ours['retainedBytes'] / 2**30:.2f} GiB on each, {bucket}", ours)


def new_pods(work: str, ours: dict) -> list[Row]:
    samples, load = ours["samples"], ours["load"]
    judged = min(samples, key=lambda sample: abs(sample["seconds"] - GROWTH_SECONDS))
    found = []
    for share, verb in (("led", "lead"), ("stored", "store")):
        reached = next((it for it in samples if it[share] >= GROWTH_SHARE), None)
        when = f"reached after {reached['seconds']:.0f} s" if reached else f"not reached in {samples[-1]['seconds']:.0f} s"
        aim = f"the new pods {verb} {GROWTH_SHARE:.0%} of the writes after {GROWTH_SECONDS} s"
        found.append(Row(work, aim, f"{judged[share]:.0%}; {when}", judged[share] >= GROWTH_SHARE))
    return [*found, slowest_put(work, load["latencyMs"]["max"] / 1000, troubles([load]))]


JUDGES: dict[str, shard_aims.Judge] = {
    "put-record": put_record,
    "shards": throughput,
    "paced": paced,
    "fan-out": fan_out,
    "backlog": backlog,
    ORDINARY_DAY: day_costs.judge,
    "consumers": functools.partial(shard_aims.consumers, subscribed_share=SHARE_BESIDE_SUBSCRIBERS),
    "memory": memory,
    "create": create,
    "zones": zone_aims.judge,
    "reshard": reshard,
    "burst": burst,
    "burst-node-off": burst_with_node_off,
    "failover": failover,
    "overload": overload,
    "growth": growth,
    "growth-bucket": growth_with_bucket,
}
