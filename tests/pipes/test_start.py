"""A pipe that starts at a sequence number starts the other shards when that record arrived."""

from __future__ import annotations

import json
import subprocess

from harness import kinesis as k
from harness.server import binary


def test_a_start_just_after_a_reshard_skips_nothing_in_the_other_shards(server, kinesis, make_stream, start_pipe, tmp_path):
    def anabranch(*arguments: str) -> str:
        command = [binary(), *arguments, "--endpoint-url", server.endpoint]
        return subprocess.run(command, capture_output=True, text=True, timeout=60).stdout

    def manifest(name: str, target: str) -> str:
        spec = f"{{stream: {stream}, from: '{first}', to: {target}}}"
        return f"apiVersion: anabranch.dev/v1alpha1\nkind: Pipe\nmetadata: {{name: {name}}}\nspec: {spec}\n"

    def copied() -> list[bytes]:
        return sorted(record["Data"] for record in k.read_all(kinesis, copy, "shardId-000000000000"))

    def lag() -> int | None:
        consumers = json.loads(anabranch("consumers", stream, "--output", "json"))
        return next((it.get("Lag", {}).get("Records") for it in consumers if it["ConsumerName"] == "waiting"), None)

    stream, copy = make_stream(), make_stream()
    # Each reshard moves the time in the sequence numbers a second ahead.
    for count in (2, *[1, 2] * 5):
        kinesis.update_shard_count(StreamName=stream, TargetShardCount=count, ScalingType="UNIFORM_SCALING")
        k.wait_active(kinesis, stream)
    first = kinesis.put_record(StreamName=stream, PartitionKey="a", ExplicitHashKey="0", Data=b"first")["SequenceNumber"]
    kinesis.put_record(StreamName=stream, PartitionKey="b", ExplicitHashKey=str(k.MAX_HASH_KEY), Data=b"second")

    copying = manifest("copying", f"{{stream: {{name: {copy}}}}}")
    (tmp_path / "tried.yaml").write_text(copying)
    assert "second" in anabranch("pipe", "try", "--file", str(tmp_path / "tried.yaml"))
    start_pipe(copying)
    k.eventually(lambda: copied() == [b"first", b"second"], seconds=20, what="both records in the copy")
    # No function connects, so both records wait.
    start_pipe(manifest("waiting", "{function: {timeout: 2s}}"))
    k.eventually(lambda: lag() == 2, seconds=30, what="a lag of two records")
