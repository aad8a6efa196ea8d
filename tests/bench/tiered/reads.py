"""Reads of records that only the bucket has."""

from __future__ import annotations

import functools
import os
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from bench.comparison.warm_up import Speed, until_warm
from bench.tiered import kafka
from bench.tiered.testbed import CALL_BYTES, GIB, STREAM, Row, Testbed, generate, scaled
from harness import kinesis as k
from harness.buckets import Garage
from harness.server import Server, binary

#: About 1 GB: thirty times the memory for downloads.
CALLS = 2_000
CODECS = ("json", "cbor")
READS = 3


def read_shard(server: Server, records: int, codec: str) -> float:
    """In MB/s."""
    report = generate(server, "get-records", "--shards=1", "--fill=0", "--consumers=1", "--rounds=1", "--codec", codec)
    assert report["records"] == records, report
    return report["megabytesPerSecond"]


def warm_rate(read: Callable[[], float]) -> str:
    warm_up = until_warm(lambda: Speed(read()))
    return f"{statistics.median(read() for _ in range(READS)):.0f} MB/s (warm-up: {warm_up})"


def cold(scale: float) -> Iterator[Row]:
    calls = scaled(CALLS, scale)
    with Testbed.open(3 * calls * CALL_BYTES) as bed, bed.with_cold_shard(calls) as (server, records):
        kinesis = k.client(server)
        k.wait_active(kinesis, STREAM)
        bed.proxy.requests.clear()
        started, position = time.monotonic(), k.iterator(kinesis, STREAM)
        k.eventually(lambda: kinesis.get_records(ShardIterator=position, Limit=1)["Records"])
        result = f"{bed.proxy.counts('/shards/').total()} requests, {(time.monotonic() - started) * 1e3:.0f} ms"
        yield "First cold record after a start", result, "3 requests"
        rates = ", ".join(f"{read_shard(server, records, it):.0f} MB/s with {it.upper()}" for it in CODECS)
        yield "Cold read of one shard", rates, "100 MB/s"


def directory(scale: float) -> Iterator[Row]:
    """Both systems find the files in the page cache."""
    calls = scaled(CALLS, scale)
    with Testbed.open(3 * calls * CALL_BYTES) as bed:
        (bed.folder / "bucket").mkdir()
        with bed.with_cold_shard(calls, f"file://{bed.folder}/bucket") as (server, records):
            own = ", ".join(f"{it.upper()}: {warm_rate(functools.partial(read_shard, server, records, it))}" for it in CODECS)
    yield "Cold read of one shard from a directory", own, "ahead of Kafka"
    with kafka.cold_reader(records) as read:
        yield f"The same with {kafka.TITLE}", warm_rate(read), ""


def listing(scale: float) -> Iterator[Row]:
    def measure(name: str, url: str, count: int, env: dict[str, str]) -> Row:
        command = [str(Path(binary()).parent / "examples/listing"), url, str(scaled(count, scale)), "--fill"]
        result = subprocess.run(command, env=os.environ | env, check=True, stdout=subprocess.PIPE, text=True).stdout
        return f"Look-up by time in {name}, without added latency", result.strip(), ""

    with Testbed.open(4 * GIB * scale) as bed, Garage() as garage:
        yield measure("a directory", f"file://{bed.folder}", 1_000_000, {})
        yield measure("MinIO", bed.url, 100_000, bed.minio.env())
        yield measure("Garage", garage.url("listing"), 100_000, garage.env())
