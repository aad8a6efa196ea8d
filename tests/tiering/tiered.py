"""A server with a bucket and a clock that the test moves."""

from __future__ import annotations

import random
import re
from pathlib import Path
from typing import Any

import pytest

from harness import kinesis as k
from harness.bucket_proxy import BucketProxy
from harness.buckets import S3Server
from harness.clock import Clock
from harness.console import Console
from harness.server import Server

STREAM = "orders"
FIRST = "shardId-000000000000"
on_both = pytest.mark.parametrize("tiered", ["directory", "minio"], indirect=True)
on_minio = pytest.mark.parametrize("tiered", ["minio"], indirect=True)


class Tiered:
    def __init__(self, scratch: Path, s3: S3Server | None = None, proxy: BucketProxy | None = None):
        self.scratch, self.s3, self.proxy, self.prefix = scratch, s3, proxy, k.unique_name("tiering")
        self.clock, self.minutes = Clock(scratch / "clock"), 0
        env = self.clock.environment()
        if s3 and proxy:
            self.url = s3.url(self.prefix)
            env |= s3.env(proxy.endpoint)
        else:
            self.url = f"file://{scratch}/bucket"
            (scratch / "bucket").mkdir()
        self.flags = ["--object-store", self.url, "--local-retention", "1m"]
        self.server = Server(*self.flags, env=env)
        self.kinesis = k.client(self.server)
        #: The data of the records of `STREAM`.
        self.written: list[bytes] = []

    def start(self) -> None:
        self.server.start()
        self.kinesis.create_stream(StreamName=STREAM, ShardCount=1)
        k.wait_active(self.kinesis, STREAM)

    def put(self, count: int, size: int = 20) -> list[str]:
        """Returns the sequence numbers. The data cannot be compressed."""
        numbers: list[str] = []
        for _ in range(count):
            data = b"record %d " % len(self.written) + random.randbytes(size)
            numbers.append(self.kinesis.put_record(StreamName=STREAM, PartitionKey="a", Data=data)["SequenceNumber"])
            self.written.append(data)
        return numbers

    def pass_local_retention(self) -> None:
        """S3 accepts signatures from a clock that is up to 15 minutes ahead."""
        self.minutes += 2
        self.clock.set(f"+{self.minutes}m")

    def offload(self, *, at_least: int = 1) -> None:
        """Waits until so many bytes of new records have left the volume."""
        before = self.metric("anabranch_tier_offloaded_bytes_total")
        self.pass_local_retention()
        self.wait_for("anabranch_tier_offloaded_bytes_total", before + at_least)

    def metric(self, name: str) -> float:
        found = re.search(rf"^{re.escape(name)} (\S+)$", self.server.metrics(), re.MULTILINE)
        assert found, name
        return float(found[1])

    def wait_for(self, name: str, value: float) -> None:
        k.eventually(lambda: self.metric(name) >= value, what=f"{name} >= {value}")

    def problems(self) -> str:
        return str(Console(self.server).call("ListStreamStatus"))

    def read(self) -> list[bytes]:
        """Parents come first."""
        return [record["Data"] for records in k.read_stream(self.kinesis, STREAM).values() for record in records]

    def chunks(self) -> list[str]:
        """The keys or paths of those with records of `STREAM`."""
        if self.s3:
            names = self.s3.keys(f"{self.prefix}/shards/")
        else:
            names = sorted(str(it) for it in (self.scratch / "bucket/shards").rglob("*") if it.is_file())
        return [it for it in names if b"record " in self.get(it)]

    def get(self, name: str) -> bytes:
        return self.s3.get(name) if self.s3 else Path(name).read_bytes()

    def replace(self, name: str, data: bytes | None) -> None:
        if data is None:
            self.s3.delete(name) if self.s3 else Path(name).unlink()
        elif self.s3:
            self.s3.put(name, data)
        else:
            Path(name).write_bytes(data)


def follow(kinesis: Any, position: str) -> list[bytes]:
    """Reads to the tip."""
    found: list[bytes] = []
    while True:
        page = kinesis.get_records(ShardIterator=position)
        found += [record["Data"] for record in page["Records"]]
        position = page["NextShardIterator"]
        if page["MillisBehindLatest"] == 0:
            return found
