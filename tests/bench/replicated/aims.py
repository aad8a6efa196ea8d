"""The aims of three replicas with many shards, each beside what was measured. Pure."""

from __future__ import annotations

from bench.comparison import shard_aims
from bench.comparison.aims import Row
from bench.comparison.shard_aims import beside, troubles
from bench.replicated.work import PACE

PEER = "Kafka without fsync"
FACTORS = {4: 2, 80: 2, 800: 3}
CREATE_SECONDS = 10
RESHARD_SECONDS = 30
WRITES_PER_NEW_SHARD = 3
BURST_SECONDS = 30
BURST_WITH_NODE_OFF_SECONDS = 45
SLOWEST_PUT_SECONDS = 2
THROTTLED = "ProvisionedThroughputExceededException"


def markdown(results: dict) -> str:
    return shard_aims.markdown(results, shard_aims.rows(results, "Kafka", JUDGES))


def throughput(shards: int, ours: dict, theirs: dict | None) -> list[Row]:
    return [
        beside(f"PutRecords, {shards:,} shards", PEER, FACTORS.get(shards), ours, theirs),
        *([Row(f"Log, {shards:,} shards", "no warning", f"{ours['warnings']} warnings", False)] if ours["warnings"] else []),
    ]


def paced(shards: int, ours: dict, theirs: dict | None) -> list[Row]:
    found = []
    for quantile in ("p50", "p99"):
        latency, limit = ours["latencyMs"][quantile], theirs and theirs["latencyMs"][quantile]
        text = f"{latency:.1f} / {limit:.1f} ms = {latency / limit:.2f} ×" if limit else f"{latency:.1f} ms"
        text += f" at {ours['recordsPerSecond']:,.0f} records/s{troubles(ours)}"
        keeps_pace = ours["recordsPerSecond"] >= 0.95 * PACE and not troubles(ours)
        met = keeps_pace and latency <= limit / 2 if limit else None
        found.append(Row(f"{PACE:,} records/s, {shards:,} shards", f"{quantile} ≤ half of {PEER}", text, met))
    return found


def create(shards: int, ours: dict, _: dict | None) -> list[Row]:
    met = ours["seconds"] <= CREATE_SECONDS if shards == 800 else None
    return [Row(f"Create {shards:,} shards", f"800 in {CREATE_SECONDS} s", f"{ours['seconds']:.1f} s", met)]


def reshard(shards: int, ours: dict, _: dict | None) -> list[Row]:
    found = []
    for run in (ours["up"], ours["back"]):
        work, load = f"Reshard {run['from']:,} to {run['to']:,} under load", run["load"]
        is_in_time = run["seconds"] <= RESHARD_SECONDS if shards == 800 else None
        each = sum(run["writes"].values()) / run["newShards"]
        found += [
            Row(work, f"{RESHARD_SECONDS} s with 800", f"{run['seconds']:.1f} s", is_in_time),
            Row(work, f"{WRITES_PER_NEW_SHARD} writes for each new shard", f"{each:.2f}", each <= WRITES_PER_NEW_SHARD),
            slowest_put(work, load["latencyMs"]["max"] / 1000, troubles(load) if load["records"] else "; no records"),
        ]
    return found


def burst(shards: int, ours: dict, _: dict | None) -> list[Row]:
    return throttling(f"Five times the load on {shards:,} busy shards", BURST_SECONDS, ours)


def burst_with_node_off(shards: int, ours: dict, _: dict | None) -> list[Row]:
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


def memory(shards: int, ours: dict, _: dict | None) -> list[Row]:
    def peak(report: dict) -> float:
        return max(used["peakMib"] for name, used in report["processes"].items() if "-shards-" in name)

    few, many, fill = ours["few"], ours["many"], ours["manyFill"]
    each = 1024 * (peak(many) - peak(few)) / max(1, shards - few["shards"])
    difference = f"{each:.0f} KiB: {peak(many):.0f} MiB, and {peak(few):.0f} MiB with {few['shards']} shards"
    lasted = (
        f"at most {max(peak(fill), peak(many)):.0f} MiB in {many['seconds']:.0f} s at {many['recordsPerSecond']:,.0f} records/s"
    )
    problems = troubles(fill) + troubles(many)
    return [
        Row("Memory of a busy replica", "≤ 64 KiB", difference, None if problems else each <= 64),
        Row(f"{shards:,} busy shards in pods of 512 MiB", "no restart, no error", lasted + problems, not problems),
    ]


def failover(_: int, ours: dict, __: dict | None) -> list[Row]:
    text = f"{ours['seconds']:.2f} s ({ours['healthySeconds']:.2f} s without a fault){troubles(ours['load'])}"
    return [Row(f"Kill a pod that leads {ours['led']} busy shards", "all accept writes within 3 s", text, ours["seconds"] <= 3)]


def overload(shards: int, ours: dict, _: dict | None) -> list[Row]:
    capacity, load = max(ours["capacity"]["recordsPerSecond"], 1), ours["overloaded"]
    share, offered = load["recordsPerSecond"] / capacity, load["offeredRecordsPerSecond"] / capacity
    text = f"{load['recordsPerSecond']:,.0f} / {capacity:,.0f} records/s = {share:.0%}, {offered:.1f} × answered{troubles(load)}"
    met = share >= 0.8 and set(load["errors"]) == {THROTTLED} and not load["restarts"]
    # The producers wait for their responses. With slow ones they offer less than the aim names, which proves nothing.
    verdict = None if met and offered < 8 else met
    return [Row(f"Ten times the capacity, {shards:,} shards", "keeps 80 %, throttles the rest", text, verdict)]


JUDGES: dict[str, shard_aims.Judge] = {
    "shards": throughput,
    "paced": paced,
    "consumers": shard_aims.consumers,
    "memory": memory,
    "create": create,
    "reshard": reshard,
    "burst": burst,
    "burst-node-off": burst_with_node_off,
    "failover": failover,
    "overload": overload,
}
