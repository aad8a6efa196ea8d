"""What each case gets: a folder, MinIO behind a proxy that adds 30 ms, servers and a load generator. Its end deletes all data."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from e2e.installation import target_dir
from harness import kinesis as k
from harness.bucket_proxy import BucketProxy
from harness.buckets import Minio
from harness.clock import Clock
from harness.server import Server, binary

STREAM = "bench"
LATENCY = 0.03
MIB, GIB = 1 << 20, 1 << 30
#: Of one call of the load generator.
CALL_BYTES = 500 * 1_024

#: The measure, the result and the aim.
Row = tuple[str, str, str]


def scaled(count: int, scale: float) -> int:
    return max(1, round(count * scale))


def generator(server: Server, workload: str, *flags: object, stream: str = STREAM) -> list[str]:
    command = ["env", "AWS_ACCESS_KEY_ID=any", "AWS_SECRET_ACCESS_KEY=any", f"{binary()}-bench", workload, "--output=json"]
    return [*command, "--endpoint-url", server.endpoint, "--stream", stream, "--keep", *map(str, flags)]


def generate(server: Server, workload: str, *flags: object, stream: str = STREAM) -> Any:
    """The report of a run without errors."""
    command = generator(server, workload, *flags, stream=stream)
    done = subprocess.run(command, capture_output=True, text=True, timeout=3_600, check=False)
    assert done.stdout, done.stderr
    report = json.loads(done.stdout)
    assert not report["errors"], report["errors"]
    return report


def create(server: Server, shards: int) -> Any:
    kinesis = k.client(server)
    kinesis.create_stream(StreamName=STREAM, ShardCount=shards)
    k.wait_active(kinesis, STREAM, 600)
    return kinesis


def metric(server: Server, name: str, labels: str = r"\S*") -> int:
    return sum(int(float(it)) for it in re.findall(rf"(?m)^anabranch_{name}{labels} (.*)$", server.metrics()))


def idle_thread() -> ThreadPoolExecutor:
    """Its threads and processes get only the CPU time that nobody else wants, like work on another machine."""
    return ThreadPoolExecutor(1, initializer=lambda: os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0)))


@contextlib.contextmanager
def scratch(needs_bytes: float = 0) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir=target_dir(), prefix="bench-tiered-") as folder:
        if min(shutil.disk_usage(it).free for it in (folder, tempfile.gettempdir())) < needs_bytes + 2 * GIB:
            raise SystemExit(f"this case needs {needs_bytes / GIB + 2:.0f} GiB of free disk space: free some, or lower --scale")
        yield Path(folder)


@dataclass
class Testbed:
    minio: Minio
    proxy: BucketProxy
    folder: Path

    @classmethod
    @contextlib.contextmanager
    def open(cls, needs_bytes: float = 0, *, has_idle_bucket: bool = False) -> Iterator[Testbed]:
        with scratch(needs_bytes) as folder, contextlib.ExitStack() as stack:
            starter = stack.enter_context(idle_thread() if has_idle_bucket else ThreadPoolExecutor(1))
            minio = starter.submit(stack.enter_context, Minio()).result()
            proxy = starter.submit(stack.enter_context, BucketProxy(minio.endpoint, LATENCY)).result()
            yield cls(minio, proxy, folder)

    @property
    def url(self) -> str:
        return self.minio.url("bench")

    @property
    def env(self) -> dict[str, str]:
        return self.minio.env(self.proxy.endpoint)

    def server(self, *flags: str, url: str | None = None, data_dir: Path | None = None) -> Server:
        data_dir = data_dir or self.folder / k.unique_name("data")
        return Server("--object-store", url or self.url, *flags, data_dir=data_dir, env=self.env)

    def run(self, *arguments: str | Path, env: dict[str, str] | None = None) -> None:
        subprocess.run([binary(), *arguments], env=os.environ | (env or self.env), check=True, stdout=sys.stderr, timeout=3_600)

    @contextlib.contextmanager
    def restored(self, env: dict[str, str] | None = None) -> Iterator[tuple[Server, float]]:
        """A new server, and the seconds from the start of the restore until it had acknowledged 500 records with random keys."""
        server, started = self.server(), time.monotonic()
        server.env = env or self.env
        self.run("restore", self.url, "--data-dir", server.data_dir, "--take-over", env=env)
        try:
            server.spawn().wait_ready(600)
            records = [{"PartitionKey": str(it), "Data": b"-1:"} for it in range(500)]
            assert k.client(server).put_records(StreamName=STREAM, Records=records)["FailedRecordCount"] == 0
            yield server, time.monotonic() - started
        finally:
            server.discard()

    @contextlib.contextmanager
    def with_cold_shard(self, calls: int, url: str | None = None) -> Iterator[tuple[Server, int]]:
        """A server that has just started, and the number of its records. All are in the bucket, and none on the volume."""
        server, clock = self.server("--local-retention=1m", url=url), Clock(self.folder / "clock")
        # Saves the wait for the local trim. S3 accepts the signatures of such a clock.
        clock.set("-5m")
        server.env = self.env | clock.environment()
        with server:
            create(server, 1)
            written = generate(server, "put-records", "--shards=1", "--count", calls, "--warmup=0s")
            clock.set("+0")
            k.eventually(lambda: metric(server, "tier_offloaded_bytes_total") >= written["bytes"], seconds=600, what="the trim")
            server.stop()
            server.env = self.env
            yield server.start(), written["records"]
