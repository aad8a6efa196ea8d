"""Two thousand pipes on ten streams, in one process."""

from __future__ import annotations

import re
import time
from pathlib import Path

import pytest

from harness import kinesis as k
from harness.server import Server

STREAMS, PIPES = 10, 2000


def manifests() -> str:
    header = "apiVersion: anabranch.dev/v1alpha1"
    documents = []
    for number in range(STREAMS):
        for name, shards in ((f"in-{number}", 2), (f"out-{number}", 1)):
            documents.append(f"{header}\nkind: DataStream\nmetadata: {{name: {name}}}\nspec: {{shards: {shards}}}")
    for number in range(PIPES):
        spec = f"{{stream: in-{number % STREAMS}, to: {{stream: {{name: out-{number % STREAMS}}}}}}}"
        documents.append(f"{header}\nkind: Pipe\nmetadata: {{name: pipe-{number}}}\nspec: {spec}")
    return "\n---\n".join(documents)


def writes(server: Server) -> int:
    """How often the process has written to the state of pipes."""
    found = re.findall(r'anabranch_gateway_requests_total\{[^}]*"WritePipeState"[^}]*\} (\d+)', server.metrics())
    return sum(map(int, found))


def records(kinesis, stream: str) -> int:
    shard = {"StreamName": stream, "ShardId": "shardId-000000000000"}
    iterator, found = kinesis.get_shard_iterator(**shard, ShardIteratorType="TRIM_HORIZON")["ShardIterator"], 0
    while page := kinesis.get_records(ShardIterator=iterator):
        if not page["Records"]:
            return found
        iterator, found = page["NextShardIterator"], found + len(page["Records"])
    return found


# It keeps a processor busy for up to two minutes, and takes several times as long beside other tests.
@pytest.mark.nightly
def test_all_pipes_deliver_and_idle_ones_write_nothing(tmp_path: Path):
    (tmp_path / "all.yaml").write_text(manifests())
    with Server("--manifests", str(tmp_path)) as server:
        kinesis = k.client(server)
        for number in range(STREAMS):
            kinesis.put_record(StreamName=f"in-{number}", PartitionKey="k", Data=b"x")
        copies = lambda: sum(records(kinesis, f"out-{number}") for number in range(STREAMS))  # noqa: E731
        k.eventually(lambda: copies() >= PIPES, seconds=900, what="a copy of each pipe")
        time.sleep(5)
        before, start = writes(server), time.monotonic()
        time.sleep(15)
        # The worker shows every three seconds that it runs.
        assert writes(server) - before <= (time.monotonic() - start) / 3 + 1
