"""Today's `tail --last` reads from a server of the last release."""

from __future__ import annotations

import json
import subprocess

import pytest

from api.python.test_reading_commands import KEYS, numbers, put
from harness import kinesis as k
from harness.server import Server, binary
from releases.archive import LAST, built


@pytest.mark.nightly
@pytest.mark.timeout(3600)
def test_the_last_records_are_whole_and_include_descendants(monkeypatch) -> None:
    new_binary = binary()
    monkeypatch.setenv("ANABRANCH_BIN", str(built(LAST) / "bin/anabranch"))
    with Server() as server:
        monkeypatch.setenv("ANABRANCH_BIN", str(new_binary))
        kinesis = k.client(server)
        kinesis.create_stream(StreamName="orders", ShardCount=1)
        k.wait_active(kinesis, "orders")
        put(server, "orders", range(3))
        kinesis.split_shard(StreamName="orders", ShardToSplit="shardId-000000000000", NewStartingHashKey="10")
        k.wait_active(kinesis, "orders")
        large = json.dumps({"n": 3, "filler": "x" * 70_000})
        kinesis.put_record(StreamName="orders", PartitionKey="a", ExplicitHashKey="0", Data=large)
        assert numbers(server, "tail", "orders", "--shard", "shardId-000000000000", "--last", "2", "--no-follow") == [2, 3]

        command = [new_binary, "tail", "orders", "--last", "2", "-n", "3", "--endpoint-url", server.endpoint]
        with subprocess.Popen(command, env=KEYS, stdout=subprocess.PIPE) as tail:
            try:
                first = tail.stdout.readline()
                put(server, "orders", range(4, 5))
                assert [json.loads(line)["n"] for line in [first, *tail.stdout]] == [2, 3, 4]
            finally:
                tail.kill()
