"""The aims of queues, each beside what was measured. Pure: the results of a run in, rows out."""

from __future__ import annotations

from bench.comparison.aims import Row, synced
from bench.comparison.queues import DEAD_LETTERS
from bench.comparison.runs import troubles
from bench.comparison.shard_aims import OURS, RATE, Aim

#: Times the rate of the fastest SQS server.
FACTOR = 5
IN_FLIGHT_BYTES_MAX = 100
STATE_MIB_MAX = 128
COLUMNS = ["server", "workers", "records/s", "receive p50 ms", "p99", "acknowledge p50 ms", "p99", "CPU, µs a record"]


def rows(results: dict) -> list[Row]:
    found = results["queues"]
    by_server = found.get("queues", {})
    return [
        *rates(by_server),
        *one_worker(by_server.get(OURS, {}).get("1"), synced(results, "4 KiB", "p50Ms")),
        *many_shards(found.get("queue-shards", {})),
        *memory(found.get("queue-memory")),
        *dead_letters(found.get("queue-dead-letters")),
    ]


def failed(work: str, aim: str, *reports: dict) -> list[Row]:
    return [Row(work, aim, f"failed: {it['failed']}", False) for it in reports if "failed" in it][:1]


def rates(by_server: dict) -> list[Row]:
    found = []
    for workers in sorted(by_server.get(OURS, {}), key=int):
        work, ours = f"Receive and acknowledge, workers: {workers}", by_server[OURS][workers]
        others = {name: it[workers] for name, it in by_server.items() if name != OURS and "failed" not in it[workers]}
        best = max(others, key=lambda name: others[name]["recordsPerSecond"], default="the best SQS server")
        found += failed(work, "", ours) or [Aim(RATE, FACTOR, best).judge(work, [ours], [others[best]] if others else None)]
    return found


def one_worker(ours: dict | None, fsync_ms: float | None) -> list[Row]:
    if not ours or "failed" in ours or not fsync_ms:
        return []
    found = []
    for call in ("receive", "acknowledge"):
        if p50 := ours.get(f"{call}LatencyMs", {}).get("p50"):
            text = f"{p50:.3f} / {fsync_ms:.3f} ms = {p50 / fsync_ms:.1f} ×"
            found.append(Row(f"One worker, {call}", "p50 < 2 × fsync", text, p50 < 2 * fsync_ms))
    return found


def many_shards(by_shards: dict) -> list[Row]:
    found = []
    counts = sorted(by_shards, key=int)
    for shards in counts[1:]:
        work, few, many = f"32 workers, {shards} shards", by_shards[counts[0]], by_shards[shards]
        row = failed(work, "", few, many) or [Aim(RATE, 0.5, f"{counts[0]} shards").judge(work, [many], [few])]
        if "failed" not in many and many["shards"] != int(shards):
            row = [Row(work, row[0].aim, f"{row[0].measured}; resharded to {many['shards']}", None)]
        found += row
    return found


def memory(reports: dict | None) -> list[Row]:
    """The growth is an upper bound. It decides nothing if the server grows as much when no record stays in flight."""
    if not reports:
        return []
    work, aim = "Memory of a record in flight", f"≤ {IN_FLIGHT_BYTES_MAX} bytes"
    held, control = reports["inFlight"], reports["acknowledged"]
    if rows := failed(work, aim, held, control):
        return rows
    errors = troubles([held, control])
    text = f"{growth(held):,.0f} bytes with {held['records']:,} in flight"
    text += f"; {growth(control):,.0f} if they are acknowledged{errors}"
    if errors or growth(held) - max(growth(control), 0) > IN_FLIGHT_BYTES_MAX:
        return [Row(work, aim, text, False)]
    return [Row(work, aim, text, True if growth(held) <= IN_FLIGHT_BYTES_MAX else None)]


def dead_letters(report: dict | None) -> list[Row]:
    if not report:
        return []
    work, aim = "10 million dead letters", f"state < {STATE_MIB_MAX} MiB"
    if rows := failed(work, aim, report):
        return rows
    backlog, restart = report["backlog"], report["restart"]
    state_mib = backlog["StateBytes"] / (1 << 20)
    text = f"{state_mib:.0f} MiB for {backlog['DeadLetters']:,}; the server grows by {growth(report):.0f} bytes for each. "
    text += f"A restart reads them in {restart['seconds']:.1f} s, and grows from {restart['emptyMib']:.0f} "
    text += f"to {restart['residentMib']:.0f} MiB, peak {restart['peakMib']:.0f}{troubles([report])}"
    # Only a later receive makes a returned record a dead letter, so the last ones stay visible.
    are_all_there = backlog["DeadLetters"] + backlog["Visible"] == DEAD_LETTERS and backlog["Visible"] < DEAD_LETTERS // 1000
    return [Row(work, aim, text, are_all_there and state_mib < STATE_MIB_MAX and not troubles([report]))]


def growth(report: dict) -> float:
    """Of the server's resident memory, in bytes for each received record."""
    return (report["server"]["residentMib"] * (1 << 20) - report["serverResidentBytesBefore"]) / max(report["records"], 1)


def figures(report: dict) -> list[str]:
    """The cells below the last six `COLUMNS`."""
    if "failed" in report:
        return [f"failed: {report['failed']}", *[""] * 5]
    calls = (report.get(f"{call}LatencyMs") for call in ("receive", "acknowledge"))
    latencies = [f"{it[quantile]:.2f}" if it else "–" for it in calls for quantile in ("p50", "p99")]
    cpu = 1e6 * report["server"]["cpuSeconds"] / max(report["records"], 1) if report["server"] else 0
    return [f"{report['recordsPerSecond']:,.0f}{troubles([report])}", *latencies, f"{cpu:.0f}"]
