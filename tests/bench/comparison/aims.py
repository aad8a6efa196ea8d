"""The aims, each beside what was measured. Pure: the results of a run in, rows out."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Row:
    work: str
    aim: str
    measured: str
    met: bool | None

    def verdict(self) -> str:
        return {True: "met", False: "**missed**", None: "not judged"}[self.met]


def rows(results: dict) -> list[Row]:
    return [
        *put_records(results),
        *one_producer(results),
        *reads(results),
        *fan_out(results),
        *idle(results),
        *write_amplification(results),
    ]


def figure(results: dict, server: str, workload: str, *path: str) -> float | None:
    found = results["servers"].get(server, {}).get(workload)
    for name in path:
        if not isinstance(found, dict) or name not in found:
            return None
        found = found[name]
    return found


def row(work: str, aim: str, parts: tuple[float | None, ...], text, is_met) -> Row:
    if any(part is None for part in parts):
        return Row(work, aim, "–", None)
    return Row(work, aim, text(*parts), is_met(*parts))


def synced(results: dict, work: str, member: str) -> float | None:
    """What the disk does without a server, with synced writes over blocks that exist."""
    return ((results.get("disk") or {}).get("synced") or {}).get(f"{work} over existing blocks", {}).get(member)


def put_records(results: dict) -> list[Row]:
    speed = figure(results, "anabranch", "put-records", "megabytesPerSecond")
    p50 = figure(results, "anabranch", "put-records", "latencyMs", "p50")
    p99 = figure(results, "anabranch", "put-records", "latencyMs", "p99")
    disk = synced(results, "512 KiB", "megabytesPerSecond")
    work = "PutRecords, 500 × 1 KiB, 4 producers, durable"
    return [
        row(
            work,
            "≥ 70 % of the disk's synced writes",
            (speed, disk),
            lambda a, b: f"{a:.0f} / {b:.0f} MB/s = {a / b:.0%}",
            lambda a, b: a >= 0.7 * b,
        ),
        row(work, "p99 ≤ 5 × p50", (p99, p50), lambda a, b: f"{a:.1f} ms = {a / b:.1f} ×", lambda a, b: a <= 5 * b),
        *(processor(results, workload, codec, most) for workload, codec, most in CODECS),
    ]


#: Processor time of the server for a record of 1 KiB, in microseconds.
CODECS = (("put-records", "JSON", 4), ("put-records-cbor", "CBOR", 3))


def processor(results: dict, workload: str, codec: str, most: float) -> Row:
    spent = figure(results, "anabranch", workload, "server", "cpuMicrosPerKib")
    work = f"PutRecords by {codec}, processor time a record"
    return row(work, f"≤ {most} µs", (spent,), lambda a: f"{a:.1f} µs", lambda a: a <= most)


def one_producer(results: dict) -> list[Row]:
    p50 = figure(results, "anabranch", "put-record-1", "latencyMs", "p50")
    p99 = figure(results, "anabranch", "put-record-1", "latencyMs", "p99")
    disk = synced(results, "4 KiB", "p50Ms")
    work = "PutRecord 1 KiB, one producer"
    return [
        row(
            work,
            "p50 ≤ synced write + 0.25 ms",
            (p50, disk),
            lambda a, b: f"{a:.3f} ms (synced write {b:.3f} ms)",
            lambda a, b: a <= b + 0.25,
        ),
        row(work, "p99 ≤ 5 × p50", (p99, p50), lambda a, b: f"{a:.3f} ms = {a / b:.1f} ×", lambda a, b: a <= 5 * b),
    ]


def reads(results: dict) -> list[Row]:
    cold = ((results.get("cold") or {}).get("read") or {}).get("megabytesPerSecond")
    disk = (results.get("disk") or {}).get("readMegabytesPerSecond")
    return [
        row(
            "GetRecords, 4 consumers, cold",
            "≥ 70 % of the disk's sequential read",
            (cold, disk),
            lambda a, b: f"{a:.0f} / {b:.0f} MB/s = {a / b:.0%}",
            lambda a, b: a >= 0.7 * b,
        ),
    ]


def fan_out(results: dict) -> list[Row]:
    p50 = figure(results, "anabranch", "subscribe", "latencyMs", "p50")
    p99 = figure(results, "anabranch", "subscribe", "latencyMs", "p99")
    disk = synced(results, "4 KiB", "p50Ms")
    work = "SubscribeToShard, put to delivery, 20 consumers"
    return [
        row(work, "p50 ≤ 3 ms + synced write", (p50, disk), lambda a, b: f"{a:.2f} ms", lambda a, b: a <= 3 + b),
        row(work, "p99 ≤ 20 ms", (p99,), lambda a: f"{a:.2f} ms", lambda a: a <= 20),
    ]


def idle(results: dict) -> list[Row]:
    measured = results.get("idle") or {}
    bounds = {"empty": 40, "1000 shards": 200}
    missing = [name for name in bounds if name not in measured]
    found = [Row(f"Idle, {name}", f"≤ {bounds[name]} MiB, processor ≈ 0", "–", None) for name in missing]
    for name, facts in measured.items():
        bound = bounds.get(name)
        memory, cpu = facts["residentMib"], facts["cpuPercent"]
        text = f"{memory:.0f} MiB, {cpu:.1f} % of a processor"
        if bound is not None:
            met = memory <= bound and cpu <= 1
            found.append(Row(f"Idle, {name}", f"≤ {bound} MiB, processor ≈ 0", text, met))
        else:
            text += f", starts in {facts['restartSeconds']:.2f} s"
            found.append(Row(f"Idle, {name}", "starts and lists, processor ≈ 0", text, cpu <= 1))
    return found


def write_amplification(results: dict) -> list[Row]:
    amplification = (results.get("cold") or {}).get("writeAmplification")
    return [
        row(
            "Bytes written to the disk a byte of record",
            "≤ 1.1",
            (amplification,),
            lambda a: f"{a:.2f}",
            lambda a: a <= 1.1,
        )
    ]
