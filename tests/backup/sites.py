"""A prefix in a bucket, the servers that write to it, and the commands that read it."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from harness import kinesis as k
from harness.server import Server, binary

STREAM = "orders"
FIRST = "shardId-000000000000"
on_both = pytest.mark.parametrize("site", ["directory", pytest.param("minio", marks=pytest.mark.nightly)], indirect=True)


class Site:
    def __init__(self, scratch: Path, url: str, env: dict[str, str]):
        self.scratch, self.url, self.env = scratch, url, env
        self.servers: list[Server] = []

    @property
    def server(self) -> Server:
        """The newest one."""
        return self.servers[-1]

    def new_server(self, *flags: str, data_dir: Path | None = None) -> Server:
        flags = ("--object-store", self.url, "--backup-interval", "200ms", *flags)
        self.servers.append(Server(*flags, data_dir=data_dir, env=dict(self.env)))
        return self.server

    def start(self, *flags: str, shards: int = 1) -> Any:
        """Starts a server with one stream, and returns its client."""
        kinesis = k.client(self.new_server(*flags).start())
        create(kinesis, STREAM, shards)
        return kinesis

    def run(self, *arguments: str | Path, code: int = 0) -> subprocess.CompletedProcess[str]:
        command = [binary(), *map(str, arguments)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, env={**os.environ, **self.env})
        assert done.returncode == code, f"{done.stdout}{done.stderr}"
        return done

    def back_up(self) -> dict[str, Any]:
        """Waits for a point with everything that is acknowledged."""
        return dict(json.loads(self.run("backup", "now", self.url, "-o", "json").stdout))

    def lose_server(self) -> None:
        self.server.kill()
        shutil.rmtree(self.server.data_dir)

    def restore(self, *flags: str | Path, code: int = 0) -> tuple[Path, subprocess.CompletedProcess[str]]:
        """Does not wait to see whether the owner has stopped."""
        target = self.scratch / k.unique_name("restored")
        return target, self.run("restore", self.url, "--data-dir", target, "--take-over", *flags, code=code)

    def recover(self, *flags: str | Path, server_flags: tuple[str, ...] = ()) -> Any:
        """Restores, starts a server, and returns its client."""
        target, _ = self.restore(*flags)
        return k.client(self.new_server(*server_flags, data_dir=target).start())

    def objects(self, folder: str = "") -> list[Path]:
        """Only for a directory."""
        # Unlike `rglob`, it skips a folder that the collector deletes meanwhile.
        folders = os.walk(self.scratch / "bucket" / folder)
        return sorted(Path(parent, name) for parent, _, names in folders for name in names)

    def discard(self) -> None:
        for server in self.servers:
            server.discard()


def create(kinesis: Any, stream: str, shards: int = 1) -> None:
    kinesis.create_stream(StreamName=stream, ShardCount=shards)
    k.wait_active(kinesis, stream)


def put(kinesis: Any, *data: bytes, stream: str = STREAM) -> str:
    """Returns the sequence number of the last record."""
    answer = kinesis.put_records(StreamName=stream, Records=[{"PartitionKey": "a", "Data": it} for it in data])
    assert answer["FailedRecordCount"] == 0
    return str(answer["Records"][-1]["SequenceNumber"])


def read(kinesis: Any, stream: str = STREAM) -> list[bytes]:
    """Parents come first."""
    return [record["Data"] for records in k.read_stream(kinesis, stream).values() for record in records]


def follow(kinesis: Any, position: str | None) -> list[bytes]:
    """Reads from an iterator of the first shard, and then all descendants."""
    found: list[bytes] = []
    shards = [FIRST]
    for shard in shards:
        position = position or k.iterator(kinesis, STREAM, shard)
        while position:
            page = kinesis.get_records(ShardIterator=position)
            found += [record["Data"] for record in page["Records"]]
            shards += [it["ShardId"] for it in page.get("ChildShards", []) if it["ShardId"] not in shards]
            is_at_tip = not page["Records"] and page["MillisBehindLatest"] == 0
            position = None if is_at_tip else page.get("NextShardIterator")
    return found
