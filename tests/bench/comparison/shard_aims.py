"""The aims with many shards that a single server and three replicas share, and the tables of both. Pure."""

from __future__ import annotations

from collections.abc import Callable

from .aims import Row

OURS = "anabranch"
#: Makes the rows of one result of ours, given its shard count and the peer's result, if there is one.
Judge = Callable[[int, dict, dict | None], list[Row]]


def rows(results: dict, peer: str, judges: dict[str, Judge]) -> list[Row]:
    """`results` are by system, row and shard count."""
    found = []
    for name, judge in judges.items():
        for shards, ours in results.get(OURS, {}).get(name, {}).items():
            theirs = results.get(peer, {}).get(name, {}).get(shards)
            if "failed" in ours:
                found.append(Row(f"{name}, {shards} shards", "", f"failed: {ours['failed']}", False))
            else:
                found += judge(int(shards), ours, theirs if theirs and "failed" not in theirs else None)
    return found


def troubles(report: dict) -> str:
    """Errors and restarts during a load, to append to its figures. Empty if there were none."""
    found = [f"{count:,} × {kind}" for kind, count in report.get("errors", {}).items()]
    found += [f"{report['restarts']} restarts"] if report.get("restarts") else []
    return "".join(f"; {it}" for it in found)


def beside(work: str, peer: str, factor: float | None, ours: dict, theirs: dict | None) -> Row:
    """The aim of `factor` times the rate of the peer, without errors."""
    aim, rate = f"≥ {factor} × {peer}" if factor else "–", ours["recordsPerSecond"]
    if not theirs or not theirs["recordsPerSecond"]:
        return Row(work, aim, f"{rate:,.0f} records/s{troubles(ours)}", None)
    ratio = rate / theirs["recordsPerSecond"]
    text = f"{rate:,.0f} / {theirs['recordsPerSecond']:,.0f} records/s = {ratio:.2f} ×{troubles(ours)}"
    return Row(work, aim, text, ratio >= factor and not troubles(ours) if factor else None)


def consumers(shards: int, ours: dict, theirs: dict | None) -> list[Row]:
    found = []
    for how, title in (("poll", "polled once a second"), ("subscribe", "subscribed to")):
        text, met = with_consumers(ours["alone"], ours[how])
        if theirs:
            text += f" (peer: {with_consumers(theirs['alone'], theirs[how])[0]})"
        found.append(Row(f"{shards:,} shards, each {title}", "puts keep 70 %, lag < 2 s", text, met))
    return found


def with_consumers(alone: dict, loaded: dict) -> tuple[str, bool]:
    if failure := alone.get("failed") or loaded.get("failed"):
        return f"failed: {failure}", False
    read, rate = loaded["consumers"], loaded["recordsPerSecond"]
    share, lag = rate / max(alone["recordsPerSecond"], 1), read["lagMs"]
    text = f"{rate:,.0f} records/s = {share:.0%}; {read['recordsPerSecond']:,.0f} read a second"
    text += f", lag p99 {lag['p99'] / 1000:.2f} s, max {lag['max'] / 1000:.2f} s{troubles(loaded)}{troubles(read)}"
    return text, share >= 0.7 and lag["max"] < 2000 and not troubles(loaded) and not troubles(read)


def markdown(results: dict, judged: list[Row]) -> str:
    """The aims, and the cost of a record for each system and shard count."""
    if not results:
        return ""
    lines = ["## Many shards", "", "| work | aim | measured | |", "|---|---|---|---|"]
    lines += [f"| {row.work} | {row.aim} | {row.measured} | {row.verdict()} |" for row in judged]
    lines += [
        "",
        "| system | work | shards | records/s | p50 ms | p99 ms | CPU of the servers, µs a record | largest server, MiB |",
    ]
    lines += ["|---|---|--:|--:|--:|--:|--:|--:|"]
    for system, found in results.items():
        if "failed" in found:
            lines.append(f"| {system} | failed: {found['failed']} | | | | | | |")
        for name in ("shards", "paced", "put-record"):
            for shards, report in found.get(name, {}).items():
                lines.append(f"| {system} | {name} | {shards} | {' | '.join(costs(report))} |")
    return "\n".join(lines)


def costs(report: dict) -> list[str]:
    if "failed" in report:
        return [f"failed: {report['failed']}", "", "", "", ""]
    rate, latency = report["recordsPerSecond"], report["latencyMs"]
    servers = [used for name, used in report["processes"].items() if name != "client"]
    cpu = f"{1e6 * sum(it['cores'] for it in servers) / rate:.1f}" if rate else "–"
    peak = max(it["peakMib"] for it in servers)
    return [f"{rate:,.0f}{troubles(report)}", f"{latency['p50']:.1f}", f"{latency['p99']:.1f}", cpu, f"{peak:,.0f}"]
