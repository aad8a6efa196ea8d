"""The aims of tiered storage and backup, on a single server with MinIO behind 30 ms of latency: `make bench-tiered`."""

from __future__ import annotations

import argparse
import contextlib
import itertools
import json
import os
import re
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
from harness.bucket_proxy import BucketProxy, Fault
from harness.buckets import Garage, Minio, S3Server
from harness.server import Server, binary
from harness.traffic import Producer

CASES = ("listing", "loss", "restore", "cold", "latency", "volume", "cost")
STREAM = "bench"
MIB = 1 << 20
MONTH = 30 * 86_400
#: Dollars for each request to Amazon S3 Standard.
PRICES = {"PUT": 5e-6, "LIST": 5e-6, "GET": 4e-7}
#: A slow shard makes four chunks a day, and each is listed and downloaded once. The audit and the collector list once a day each.
DAILY_PER_SHARD = {"PUT": 4, "LIST": 6, "GET": 4}

#: The measure, the result and the aim.
Row = tuple[str, str, str]


def generate(server: Server, workload: str, *flags: object, stream: str = STREAM) -> Any:
    command = [f"{binary()}-bench", workload, "--output=json", "--endpoint-url", server.endpoint, "--stream", stream, "--keep"]
    env = os.environ | {"AWS_ACCESS_KEY_ID": "any", "AWS_SECRET_ACCESS_KEY": "any"}
    done = subprocess.run([*command, *map(str, flags)], env=env, capture_output=True, text=True, timeout=7_200, check=False)
    assert done.stdout, done.stderr
    return json.loads(done.stdout)


def create(server: Server, shards: int) -> Any:
    kinesis = k.client(server)
    kinesis.create_stream(StreamName=STREAM, ShardCount=shards)
    k.wait_active(kinesis, STREAM, 600)
    return kinesis


def counter(server: Server, name: str) -> int:
    return sum(int(float(it)) for it in re.findall(rf"(?m)^anabranch_{name}_total\S* (.*)$", server.metrics()))


@dataclass
class Bench:
    minio: S3Server
    proxy: BucketProxy
    folder: Path
    #: Of the sizes and counts in the aims.
    scale: float

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.scale))

    def server(self, url: str, data_dir: Path | None = None) -> Server:
        flags = ("--object-store", url, "--local-retention", "1m")
        data_dir = data_dir or self.folder / k.unique_name("data")
        return Server(*flags, data_dir=data_dir, env=self.minio.env(self.proxy.endpoint))

    def run(self, *arguments: str | Path) -> None:
        subprocess.run(
            [binary(), *arguments], env=os.environ | self.minio.env(self.proxy.endpoint), check=True, stdout=sys.stderr
        )

    def restored(self, url: str) -> Server:
        target = self.folder / k.unique_name("restored")
        self.run("restore", url, "--data-dir", target)
        return self.server(url, target)

    def listing(self) -> Iterator[Row]:
        def measure(name: str, url: str, count: int, env: dict[str, str]) -> Row:
            command = [str(Path(binary()).parent / "examples/listing"), url, str(self.scaled(count)), "--fill"]
            result = subprocess.run(command, env=os.environ | env, check=True, stdout=subprocess.PIPE, text=True).stdout
            return f"Look-up by time in {name}, without added latency", result.strip(), ""

        with tempfile.TemporaryDirectory(dir=self.folder) as directory, Garage() as garage:
            yield measure("a directory", f"file://{directory}", 1_000_000, {})
            yield measure("MinIO", self.minio.url("listing"), 100_000, self.minio.env())
            yield measure("Garage", garage.url("listing"), 100_000, garage.env())

    def loss(self) -> Iterator[Row]:
        def points() -> int:
            return self.proxy.counts("loss/points/")["PUT"]

        url = self.minio.url("loss")
        with self.server(url) as server, Producer(create(server, 4), STREAM, 1_000, size=1_024) as producer:
            # Just before the third point is written.
            self.proxy.fault = lambda it: Fault.FAIL if "loss/points/" in it.key and points() >= 3 else None
            k.eventually(lambda: points() >= 3, what="three points")
            server.kill()
        self.proxy.fault = lambda _: None
        with self.restored(url) as server:
            shards = k.read_stream(k.client(server), STREAM).values()
        found = {int(record["Data"].partition(b":")[0]) for records in shards for record in records}
        lost = [it.at for number, it in producer.acknowledged.items() if number not in found] or [0]
        yield "Loss with the disk", f"{max(lost) - min(lost):.1f} s", "at most 15 s"

    def restore(self) -> Iterator[Row]:
        url, shards = self.minio.url("restore"), self.scaled(1_000)
        with self.server(url) as server:
            create(server, shards)
            written = generate(server, "put-records", "--shards", shards, "--count", 2 * shards, "--warmup=0s")
            self.run("backup", "now", url)
        started = time.monotonic()
        with self.restored(url) as server:
            k.client(server).put_record(StreamName=STREAM, PartitionKey="a", Data=b"first")
            result = f"first put after {time.monotonic() - started:.1f} s"
        yield f"Restore of {shards:,} shards, {written['bytes'] / 1e6:,.0f} MB in tails", result, "60 s for 1,000 shards"

    @contextlib.contextmanager
    def with_cold_shard(self, url: str) -> Iterator[Server]:
        """After a restart, so that nothing is cached."""
        with self.server(url) as server:
            create(server, 1)
            written = generate(server, "put-records", "--shards=1", "--count", self.scaled(2_000), "--warmup=0s")
            k.eventually(lambda: counter(server, "tier_offloaded_bytes") >= written["bytes"], seconds=600, what="the local trim")
            yield server.restart()

    def cold(self) -> Iterator[Row]:
        (self.folder / "cold").mkdir()
        for name, url in (("MinIO", self.minio.url("cold")), ("a directory", f"file://{self.folder}/cold")):
            with self.with_cold_shard(url) as server:
                if name == "MinIO":
                    kinesis, started = k.client(server), time.monotonic()
                    self.proxy.requests.clear()
                    position = k.iterator(kinesis, STREAM)
                    k.eventually(lambda at=position, client=kinesis: client.get_records(ShardIterator=at, Limit=1)["Records"])
                    result = f"{(time.monotonic() - started) * 1e3:.0f} ms, {self.proxy.counts('cold/shards/').total()} requests"
                    yield "First cold record, with the requests that read ahead", result, "3 requests in a row"
                read = generate(server, "get-records", "--shards=1", "--fill=0", "--consumers=1", "--rounds=1", "--warmup=0s")
                yield f"Cold read of one shard from {name}", f"{read['megabytesPerSecond']:.0f} MB/s", "100 MB/s"

    def latency(self) -> Iterator[Row]:
        duration = f"--duration={self.scaled(30) + 3}s"

        def put(server: Server, *flags: object) -> Any:
            return generate(server, "put-records", duration, *flags, stream=k.unique_name())

        with Server(data_dir=self.folder / "plain") as server:
            rate = int(put(server)["recordsPerSecond"] / 2)
            without = put(server, "--rate", rate)["latencyMs"]["p99"]
        with self.with_cold_shard(self.minio.url("latency")) as server, ThreadPoolExecutor() as pool:
            replay = pool.submit(generate, server, "get-records", "--shards=1", "--fill=0", "--consumers=1", duration)
            during = put(server, "--rate", rate)["latencyMs"]["p99"]
            replay.result()
        measure = f"Put p99 at {rate:,} records/s, with uploads and a replay"
        yield measure, f"{during} ms, and {without} ms without a bucket: {during / without:.2f} ×", "at most 1.1 ×"

    def volume(self) -> Iterator[Row]:
        """The volume must hold the last minute above its reserve, which limits the rate."""
        volume, calls = self.folder / "volume", self.scaled(20 * 2_048)
        volume.mkdir()
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", volume], check=False).returncode != 0:
            yield "A small volume", "not measured: it needs root", ""
            return
        try:
            with self.server(self.minio.url("volume"), volume / "data") as server:
                create(server, 4)
                half, sizes = ("--rate=12000", f"--duration={calls * 512 // 24_000 + 1}s", "--warmup=0s"), []
                written = 0
                for _ in range(2):
                    generate(server, "put-records", *half)
                    written += counter(server, "stream_incoming_records")
                    memory, started = server.resident_mib(), time.monotonic()
                    server.restart()
                    sizes.append(f"{memory:.0f} MiB and a start in {time.monotonic() - started:.1f} s")
                read = generate(server, "get-records", "--fill=0", "--rounds=1", "--divide", "--warmup=0s")["records"]
        finally:
            subprocess.run(["umount", volume], check=True)
        result = f"{read:,} of {written:,} records read back; {sizes[0]} after one half, {sizes[1]} after both"
        yield f"{written / MIB:.1f} GiB through 2 GiB", result, "all read back, no growth"

    def cost(self) -> Iterator[Row]:
        shards, seconds = self.scaled(10_000), 40
        env = self.minio.env(self.proxy.endpoint)
        with Server("--object-store", self.minio.url("cost"), data_dir=self.folder / "cost", env=env) as server:
            create(server, shards)
            load = ("put-records", "--shards", shards, "--record-size=100", "--rate", max(shards // 5, 1), "--warmup=0s")
            generate(server, *load, "--duration=30s")
            self.proxy.requests.clear()
            generate(server, *load, f"--duration={seconds}s")
            counts = self.proxy.counts()
        rounds = sum(counts[kind] * price for kind, price in PRICES.items()) * MONTH / seconds
        chunks = sum(DAILY_PER_SHARD[kind] * price for kind, price in PRICES.items()) * 30 * shards
        result = f"${rounds:.0f} from {dict(counts)} in {seconds} s, and ${chunks:.0f} calculated for chunks"
        yield f"Requests of {shards:,} slow shards in a month", result, "below $50 for 10,000"


def main() -> int:
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument("--cases", default=",".join(CASES), help="separated by commas (default: %(default)s)")
    arguments.add_argument("--scale", type=float, default=1, help="share of the sizes and counts, such as 0.01")
    chosen = arguments.parse_args()
    if unknown := set(chosen.cases.split(",")) - set(CASES):
        arguments.error(f"no such case: {', '.join(unknown)}")
    path = target_dir() / "bench/tiered.md"
    path.parent.mkdir(parents=True, exist_ok=True)
    with (
        tempfile.TemporaryDirectory(dir=target_dir(), prefix="bench-tiered-") as folder,
        Minio() as minio,
        BucketProxy(minio.endpoint, latency=0.03) as proxy,
        path.open("w") as report,
    ):
        bench = Bench(minio, proxy, Path(folder), chosen.scale)
        rows = (row for case in chosen.cases.split(",") for row in getattr(bench, case)())
        for row in itertools.chain([("Measure", "Result", "Aim"), ("---",) * 3], rows):
            for output in (report, sys.stdout):
                print(f"| {' | '.join(row)} |", file=output, flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
