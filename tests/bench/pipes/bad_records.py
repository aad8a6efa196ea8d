"""What bad records cost: the rate of a pipe that reads a backlog with some of them, as a share of its rate without any.

The rate counts good and bad records in wall-clock time, from the first delivery until nine tenths of the good records have
arrived. So the work of the target and of the server counts, and the start of the pipe does not.
"""

from __future__ import annotations

import contextlib
import functools
import json
import random
import statistics
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from pipes.programs import OpenSearch, PipeProcess, Postgres, Store
from pipes.stand_ins import manifests

from bench.pipes.consumers import TIMEOUT
from bench.pipes.targets import ParquetTarget, WebhookTarget
from harness import kinesis
from harness.server import Server

#: For each share of bad records, the share of the rate that must remain.
AIMS = {0.01: 0.8, 0.5: 0.3}
ATTEMPTS = 3
ROUNDS = 3
TABLE = "id int, country text CHECK (country <> 'xx'), price real, text text"
UNFIT, FORBIDDEN, UNPARSED = (("id", 1.5),), (("country", "xx"),), (("price", "high"),)


@dataclass
class Row:
    title: str
    #: The fields that make a record bad.
    fault: tuple
    #: Prepares an empty target. Returns its part of the manifest, and a function that counts its records.
    open: Callable[[], tuple[dict, Callable[[], int]]]
    attempts: int = 0
    #: `stream`, `s3`, or nothing for discards.
    on_failure: str = "stream"
    #: The share of the usual number of records. The list of discards has a bound, and some targets are slow.
    size: float = 1


class BadRecords:
    def __init__(self, server: Server, postgres: Postgres, store: Store, fill: Callable, scratch: Path):
        self.server, self.postgres, self.store, self.fill, self.scratch = server, postgres, store, fill, scratch
        self.client = kinesis.client(server)
        self.services = contextlib.ExitStack()
        self.streams: dict[tuple, tuple[str, int]] = {}
        self.rows = {
            "check": Row("PostgreSQL, a value that does not fit", UNFIT, self.table),
            "constraint": Row("PostgreSQL, a constraint", FORBIDDEN, self.table),
            "attempts": Row(f"The same with `attempts: {ATTEMPTS}`", FORBIDDEN, self.table, attempts=ATTEMPTS),
            "bucket": Row("The same with dead letters in a bucket", FORBIDDEN, self.table, on_failure="s3"),
            "discards": Row("The same without `onFailure`", FORBIDDEN, self.table, on_failure="", size=0.3),
            "parquet": Row("Parquet in S3", UNFIT, self.files),
            "opensearch": Row("OpenSearch", UNPARSED, self.index),
            "webhook": Row("Webhook", FORBIDDEN, self.webhook, size=0.05),
        }

    def table(self):
        self.postgres.query(f"DROP TABLE IF EXISTS mixed; CREATE TABLE mixed ({TABLE})")
        spec = {"to": {"postgresql": {"url": self.postgres.url, "table": "mixed"}}}
        return spec, lambda: self.postgres.query("SELECT count(*) FROM mixed")[0][0]

    def files(self):
        target = ParquetTarget(self.store)
        target.clear()
        columns = {"id": "int", "country": "string", "price": "double", "text": "string"}
        spec = {"to": {"s3": self.bucket("records") | {"format": "Parquet", "columns": columns}}, "batch": {"records": 2_000}}
        return spec, target.stored

    @functools.cached_property
    def opensearch(self) -> OpenSearch:
        return self.services.enter_context(OpenSearch())

    def index(self):
        name = kinesis.unique_name("mixed")
        self.opensearch.request(name, "PUT", {"mappings": {"properties": {"price": {"type": "float"}}}})

        def stored() -> int:
            totals = self.opensearch.request(f"{name}/_stats/indexing")["_all"]["primaries"]["indexing"]
            return totals["index_total"]

        return {"to": {"opensearch": {"url": self.opensearch.url, "index": name}}}, stored

    def webhook(self):
        target = self.services.enter_context(WebhookTarget(rejected=b'"xx"'))
        return {"to": {"webhook": {"url": target.url}}}, target.stored

    def bucket(self, name: str) -> dict:
        (self.store.folder / name).mkdir(exist_ok=True)
        return {"bucket": name, "endpoint": f"http://127.0.0.1:{self.store.port}", "credentials": "store"}

    def new_stream(self) -> str:
        name = kinesis.unique_name("mixed")
        self.client.create_stream(StreamName=name, ShardCount=1)
        kinesis.wait_active(self.client, name)
        return name

    def backlog(self, fault: tuple, share: float, count: int) -> tuple[str, int]:
        """A stream with one shard, and the number of its good records."""
        key = (fault if share else (), share, count)
        if key not in self.streams:
            bad = set(random.Random(1).sample(range(count), round(count * share)))
            good = {"country": "at", "price": 19.5, "text": "lorem ipsum " * 15}
            self.streams[key] = self.new_stream(), count - len(bad)
            self.fill(self.streams[key][0], [json.dumps({"id": it} | good | dict(fault * (it in bad))) for it in range(count)])
        return self.streams[key]

    def rate(self, row: Row, share: float, count: int) -> float:
        stream, good = self.backlog(row.fault, share, count)
        spec, stored = row.open()
        spec |= {"stream": stream, "retry": {"attempts": row.attempts}}
        if row.on_failure:
            spec["onFailure"] = {row.on_failure: self.new_stream() if row.on_failure == "stream" else self.bucket("failed")}
        name = kinesis.unique_name("mixed")
        manifest = self.scratch / f"{name}.yaml"
        manifest.write_text(manifests({name: spec}, store=ParquetTarget.secret))
        pipe = PipeProcess(self.server, self.scratch / f"{name}.log", ("--file", str(manifest)))
        try:
            first = kinesis.eventually(stored, seconds=TIMEOUT, what="the first record", pause=0.02, details=pipe.log)
            start = time.monotonic()
            enough = lambda: (found := stored()) >= 0.9 * good and found  # noqa: E731
            last = kinesis.eventually(enough, seconds=TIMEOUT, what="most records", pause=0.05, details=pipe.log)
            return (last - first) * count / good / (time.monotonic() - start)
        finally:
            pipe.kill()

    def report(self, names: list[str], records: int) -> str:
        heads = " | ".join(f"With {share:.0%} bad (aim: {aim:.0%})" for share, aim in AIMS.items())
        lines = [f"| Target and fault | Records/s without bad ones | {heads} |", "|---|--:|--:|--:|"]
        with self.services:
            for row in (self.rows[name] for name in names or self.rows):
                count = round(records * row.size)
                # The first run warms the target up. The shares take turns, so a slow moment of the machine hits all of them.
                self.rate(row, 0, count)
                rounds = [[self.rate(row, share, count) for share in (0, *AIMS)] for _ in range(ROUNDS)]
                baseline, *others = (statistics.median(rates) for rates in zip(*rounds, strict=True))
                shares = " | ".join(f"{rate / baseline:.0%}" for rate in others)
                lines.append(f"| {row.title} | {baseline:,.0f} | {shares} |")
                print(f"bench: {lines[-1]}", file=sys.stderr)
        note = f"{records:,} records of 240 bytes in one shard. Each rate is the median of {ROUNDS} runs."
        return "\n".join([*lines, "", note])
