"""What a record costs in a pipe and in an application with the Kinesis Client Library (KCL): `make bench-pipes`.

Both read the same stream. Only the processor time of the reading process counts, not that of the servers.
"""

from __future__ import annotations

import argparse
import base64
import functools
import json
import statistics
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from pipes.programs import Postgres, Store

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from bench.comparison.warm_up import RULE
from bench.pipes import formats, mirror
from bench.pipes.bad_records import BadRecords
from bench.pipes.consumers import LIMIT_MIB, STREAM, Cost, Kcl, run_pipe, start_pipe, warm_cost
from bench.pipes.records import IN_AVRO, IN_PROTOBUF, JSON, PUT_MAX, TEXT_CHARACTERS, Encoding, batches
from bench.pipes.targets import FunctionTarget, ParquetTarget, PostgresTarget
from e2e.installation import target_dir
from harness import kinesis
from harness.server import REGION, Server

CASES = ("latency", "kcl", "shards", "memory", "mirror", "rejections", "formats", "avro-kcl")
SHARDS = 4
MANY_SHARDS = 400
PIPES = 20
RATIO_AIM = 5
AVRO_RATIO_AIM = 3
#: With this much text, a record of JSON has about 130 bytes.
FEW_CHARACTERS = 20
REPETITIONS = 3
SHARE_AIM = 0.5
LATENCY_AIM = 20
LATENCY_CALLS = 200
MIRROR_LAG_AIM = 2
MIRROR_RATIO_AIM = 3
# Random keys do not fill each shard to its limit.
LOAD_SHARE_MIN = 0.8


def fill(server: Server, stream: str, count: int) -> None:
    put(server, stream, batches(count))


def fill_with(server: Server, stream: str, documents: list[str]) -> None:
    entries = [{"Data": base64.b64encode(it.encode()).decode(), "PartitionKey": "key"} for it in documents]
    put(server, stream, [json.dumps(entries[start : start + PUT_MAX]) for start in range(0, len(entries), PUT_MAX)])


def put(server: Server, stream: str, calls: list[str]) -> None:
    """An SDK would write more slowly than the readers read, so that they would get only small batches."""
    headers = {"content-type": "application/x-amz-json-1.1", "x-amz-target": "Kinesis_20131202.PutRecords"}
    for records in calls:
        body = f'{{"StreamName": "{stream}", "Records": {records}}}'.encode()
        signed = AWSRequest("POST", f"{server.endpoint}/", headers, body)
        SigV4Auth(Credentials("access", "secret"), "kinesis", REGION).add_auth(signed)
        with urllib.request.urlopen(urllib.request.Request(signed.url, body, dict(signed.headers)), timeout=60) as response:
            assert json.load(response)["FailedRecordCount"] == 0


def latencies(server: Server, client, function: FunctionTarget, scratch: Path) -> list[float]:
    """Milliseconds from the call of PutRecord to that of the function, sorted."""
    client.create_stream(StreamName="idle", ShardCount=1)
    kinesis.wait_active(client, "idle")
    pipe = start_pipe(server, "idle", function, scratch)
    found = []
    try:
        # The first call waits until the pipe has started.
        for _ in range(LATENCY_CALLS + 1):
            function.called.clear()
            start = time.monotonic()
            client.put_record(StreamName="idle", Data=b"{}", PartitionKey="key")
            assert function.called.wait(60), pipe.log()
            found.append((function.called_at - start) * 1000)
            time.sleep(0.05)
    finally:
        pipe.kill()
    return sorted(found[1:])


def verdict(is_met: bool) -> str:
    return "met" if is_met else "missed"


class Bench:
    """Each case returns its part of the report."""

    def __init__(self, server: Server, targets: list, chosen: argparse.Namespace, scratch: Path):
        self.server, self.chosen, self.scratch = server, chosen, scratch
        self.client = kinesis.client(server)
        self.by_name = {target.name: target for target in targets}
        self.targets = [self.by_name[name] for name in chosen.only.split(",")]
        self.filled: set[str] = set()
        self.costs: dict[tuple[str, str, int], Cost] = {}

    def pipe(self, target, stream: str, shards: int, records: int, copies: int = 1) -> Cost:
        if stream not in self.filled:
            print(f"bench: writing {records:,} records to {shards} shards", file=sys.stderr)
            self.client.create_stream(StreamName=stream, ShardCount=shards)
            kinesis.wait_active(self.client, stream)
            fill(self.server, stream, records)
            self.filled.add(stream)
        key = (target.name, stream, copies)
        if key not in self.costs:
            self.costs[key] = run_pipe(self.server, stream, target, records, self.scratch, copies)
            print(f"bench: {copies} x {target.name}, {shards} shards: {self.costs[key]}", file=sys.stderr)
        return self.costs[key]

    def warm(self, target, start: Callable, encoding: Encoding = JSON) -> Cost:
        """The cost of the reader that `start` starts on a new stream."""
        stream, records = kinesis.unique_name("rounds"), self.chosen.records
        self.client.create_stream(StreamName=stream, ShardCount=SHARDS)
        kinesis.wait_active(self.client, stream)
        formats.set_format(self.server, stream, encoding)
        target.clear()
        reader = start(stream)
        try:
            return warm_cost(reader, target, records, lambda: put(self.server, stream, batches(records, encoding)))
        finally:
            reader.kill()
            self.client.delete_stream(StreamName=stream, EnforceConsumerDeletion=True)

    def latency(self) -> str:
        idle = latencies(self.server, self.client, self.by_name["function"], self.scratch)
        p50, p99 = statistics.median(idle), idle[len(idle) * 99 // 100]
        return (
            f"From PutRecord to the function of an idle pipe: {p50:.1f} ms (p50), {p99:.1f} ms (p99). "
            f"Aim for p50: {LATENCY_AIM} ms, {verdict(p50 <= LATENCY_AIM)}."
        )

    def kcl(self) -> str:
        kcl, records = Kcl(self.scratch, self.chosen.retrieval), self.chosen.records
        lines = [
            f"| Target | Pipe: µs per record | Pipe: records/s per core | KCL: records/s per core | Ratio | Aim: {RATIO_AIM} "
            "| Memory: pipe / KCL | Warm-up: pipe / KCL |",
            "|---|--:|--:|--:|--:|---|--:|---|",
        ]
        for target in self.targets:
            pipe = self.warm(target, functools.partial(start_pipe, self.server, target=target, scratch=self.scratch))
            application = self.warm(target, functools.partial(kcl.start, self.server, sink=target.name, url=target.url))
            ratio = pipe.records_per_core_second / application.records_per_core_second
            lines.append(
                f"| {target.title} | {pipe.microseconds:.1f} | {pipe.records_per_core_second:,.0f} "
                f"| {application.records_per_core_second:,.0f} | {ratio:.1f} | {verdict(ratio >= RATIO_AIM)} "
                f"| {pipe.peak_mib:,} / {application.peak_mib:,} MiB | {pipe.warm_up} / {application.warm_up} |"
            )
        note = f"{records:,} records in {SHARDS} shards. {RULE}."
        return "\n".join([*lines, "", note])

    def shards(self) -> str:
        lines = [
            f"| Target | µs per record: {SHARDS} shards | {MANY_SHARDS} shards | Share of the rate | Aim: {SHARE_AIM:.0%} "
            f"| Memory with {MANY_SHARDS} shards |",
            "|---|--:|--:|--:|---|--:|",
        ]
        for target in self.targets:
            few = self.pipe(target, STREAM, SHARDS, self.chosen.records)
            many = self.pipe(target, "many-shards", MANY_SHARDS, self.chosen.records)
            share = many.records_per_core_second / few.records_per_core_second
            lines.append(
                f"| {target.title} | {few.microseconds:.1f} | {many.microseconds:.1f} | {share:.0%} "
                f"| {verdict(share >= SHARE_AIM)} | {many.peak_mib:,} MiB |"
            )
        return "\n".join([*lines, "", f"{self.chosen.records:,} records in all. The start of the pipe counts."])

    def memory(self) -> str:
        records = self.chosen.backlog
        peak = self.pipe(self.by_name["parquet"], "backlog", SHARDS, records, PIPES).peak_mib
        return (
            f"{PIPES} Parquet pipes in one process, each with a backlog of {records:,} records in {SHARDS} shards: "
            f"at most {peak:,} MiB are resident. Aim: {LIMIT_MIB:,} MiB, {verdict(peak <= LIMIT_MIB)}."
        )

    def mirror(self) -> str:
        load = mirror.Load(self.chosen.shard_rate, self.chosen.seconds)
        pipe, application = mirror.by_mirror(load, self.scratch), mirror.by_kcl(load, Kcl(self.scratch, "fan-out"))
        ratio = pipe.cost.records_per_core_second / application.cost.records_per_core_second
        rate_min = LOAD_SHARE_MIN * mirror.SHARDS * load.shard_rate
        is_current = pipe.records_per_second >= rate_min and max(pipe.lags) < MIRROR_LAG_AIM
        is_comparable = application.records_per_second >= rate_min
        ratio_verdict = verdict(ratio >= MIRROR_RATIO_AIM) if is_comparable else "unknown, because the KCL has not kept up"
        lines = [
            "| Copy by fan-out | Records/s | Lag: p50 | Lag: maximum | Records/s per core | Memory | Warm-up |",
            "|---|--:|--:|--:|--:|--:|---|",
            pipe.row("Mirror"),
            application.row("KCL"),
            "",
            f"{mirror.SHARDS} shards are written at a limit of {load.shard_rate} records/s each, with records of 1 KiB. "
            f"The measurement takes {load.seconds:g} s, after a warm-up. "
            f"Aim for the mirror's lag: below {MIRROR_LAG_AIM} s with at least {LOAD_SHARE_MIN:.0%} of that load, "
            f"{verdict(is_current)}. "
            f"It copies {ratio:.1f} times as many records per core. "
            f"Aim: {MIRROR_RATIO_AIM}, {ratio_verdict}.",
        ]
        return "\n".join(lines)

    def formats(self) -> str:
        records, parquet = self.chosen.records, self.by_name["parquet"]
        lines = [f"| Text | Format | Pipe to Parquet | {' | '.join(formats.SEARCHES)} |", "|--:|---|--:|--:|--:|"]
        for characters in (FEW_CHARACTERS, TEXT_CHARACTERS):
            streams = {encoding: f"{encoding.name.lower()}-{characters}" for encoding in (JSON, IN_AVRO, IN_PROTOBUF)}
            for encoding, stream in streams.items():
                self.client.create_stream(StreamName=stream, ShardCount=SHARDS)
                kinesis.wait_active(self.client, stream)
                formats.set_format(self.server, stream, encoding)
                put(self.server, stream, batches(records, encoding, characters))
            turns: dict[Encoding, list[list[float]]] = {encoding: [] for encoding in streams}
            for turn in range(REPETITIONS):
                for encoding, stream in streams.items():
                    pipe = run_pipe(self.server, stream, parquet, records, self.scratch, turn=turn)
                    searches = [formats.search_micros(self.server, stream, flag, records) for flag in formats.SEARCHES]
                    turns[encoding].append([pipe.microseconds, *searches])
            for encoding, figures in turns.items():
                medians = " | ".join(f"{statistics.median(column):.2f}" for column in zip(*figures, strict=True))
                lines.append(f"| {characters} characters | {encoding.name} | {medians} |")
        note = f"CPU time for a record in µs, of the pipe or the server: medians of {REPETITIONS} turns with {records:,} records."
        return "\n".join([*lines, "", note])

    def avro_kcl(self) -> str:
        kcl, parquet = Kcl(self.scratch, self.chosen.retrieval), self.by_name["parquet"]
        pipe = self.warm(parquet, functools.partial(start_pipe, self.server, target=parquet, scratch=self.scratch), IN_AVRO)
        application = self.warm(parquet, functools.partial(kcl.start, self.server, sink="avro", url=parquet.url), IN_AVRO)
        ratio = pipe.records_per_core_second / application.records_per_core_second
        return (
            f"From Avro to Parquet, a pipe takes {pipe.records_per_core_second:,.0f} records/s per core, and the KCL with Avro's "
            f"library {application.records_per_core_second:,.0f}. The ratio is {ratio:.1f}. "
            f"Aim: {AVRO_RATIO_AIM}, {verdict(ratio >= AVRO_RATIO_AIM)}. Warm-up: {pipe.warm_up} / {application.warm_up}."
        )

    def rejections(self) -> str:
        postgres, store = self.by_name["postgres"].postgres, self.by_name["parquet"].store
        bench = BadRecords(self.server, postgres, store, functools.partial(fill_with, self.server), self.scratch)
        return bench.report(self.chosen.rows.split(",") if self.chosen.rows else [], self.chosen.mixed)


def main() -> int:
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("--records", type=int, default=300_000)
    arguments.add_argument("--backlog", type=int, default=100_000, help=f"records for each of the {PIPES} pipes")
    arguments.add_argument("--cases", default=",".join(CASES), help="some of these cases")
    arguments.add_argument("--only", default="postgres,parquet,function", help="some of these targets")
    arguments.add_argument("--mixed", type=int, default=60_000, help="records in the case `rejections`")
    arguments.add_argument("--rows", help="some rows of the case `rejections`, such as check,constraint")
    arguments.add_argument("--retrieval", choices=["polling", "fan-out"], default="polling", help="how the KCL reads")
    arguments.add_argument(
        "--shard-rate", type=int, default=10, help="the limit of each shard of the mirror's source, in records/s"
    )
    arguments.add_argument("--seconds", type=float, default=60, help="how long the case `mirror` measures")
    chosen = arguments.parse_args()
    if unknown := set(chosen.cases.split(",")) - set(CASES):
        arguments.error(f"no such case: {', '.join(unknown)}")
    target_dir().mkdir(parents=True, exist_ok=True)
    with (
        tempfile.TemporaryDirectory(dir=target_dir(), prefix="bench-pipes-") as folder,
        Server() as server,
        Postgres() as postgres,
        Store() as store,
        FunctionTarget() as function,
    ):
        bench = Bench(server, [PostgresTarget(postgres), ParquetTarget(store), function], chosen, Path(folder))
        parts = [getattr(bench, case.replace("-", "_"))() for case in CASES if case in chosen.cases.split(",")]
    note = "By default, records are JSON of about 1 KiB, and the CPU time of PostgreSQL and the other servers does not count."
    report = "\n\n".join([note, *parts]) + "\n"
    path = target_dir() / "bench/pipes.md"
    path.parent.mkdir(exist_ok=True)
    path.write_text(report)
    print(report)
    return 0


if __name__ == "__main__":
    sys.exit(main())
