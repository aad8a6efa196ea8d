"""The autoscaler splits a shard into 16 at once. Our own readers keep the order of each key through it."""

from __future__ import annotations

import subprocess

from harness import kinesis as k
from harness.server import Server, binary

PARENT = "shardId-000000000000"
KEYS = 64
PIPE = """
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: copying}
spec: {stream: wide, from: TrimHorizon, to: {stream: {name: copy}}}
"""


def rounds_by_key(lines: list[bytes]) -> dict[int, list[int]]:
    found: dict[int, list[int]] = {}
    for line in lines:
        key, number = map(int, line.split(b":"))
        found.setdefault(key, []).append(number)
    return found


def test_tail_and_a_pipe_follow_a_split_into_sixteen(tmp_path):
    rounds = 0

    def put_round() -> None:
        nonlocal rounds
        records = [{"PartitionKey": f"key-{key}", "Data": f"{key}:{rounds}"} for key in range(KEYS)]
        assert kinesis.put_records(StreamName="wide", Records=records)["FailedRecordCount"] == 0
        rounds += 1

    def is_split() -> bool:
        put_round()
        return len(k.open_shards(kinesis, "wide")) == 16

    def tail(*flags: str) -> list[bytes]:
        command = [binary(), "tail", "wide", "--from", "trim-horizon", "-n", str(KEYS * rounds), *flags]
        return subprocess.run(
            [*command, "--endpoint-url", server.endpoint], capture_output=True, timeout=60, check=True
        ).stdout.split()

    streams = [("wide", "{shards: 1, shardLimits: {writeBytesPerSecond: 512Ki}}"), ("copy", "{shards: 1}")]
    header = "apiVersion: anabranch.dev/v1alpha1\nkind: DataStream\n"
    documents = [f"{header}metadata: {{name: {name}}}\nspec: {spec}\n" for name, spec in streams]
    (tmp_path / "manifests.yaml").write_text("---\n".join([*documents, PIPE]))
    with Server("--manifests", str(tmp_path / "manifests.yaml")) as server:
        kinesis = k.client(server)
        k.wait_active(kinesis, "wide")
        put_round()
        kinesis.update_account_settings(MinimumThroughputBillingCommitment={"Status": "ENABLED"})
        kinesis.update_stream_mode(
            StreamARN=k.stream_arn("wide"), StreamModeDetails={"StreamMode": "ON_DEMAND"}, WarmThroughputMiBps=8
        )
        k.eventually(is_split, seconds=20, what="the split")
        put_round()

        end = kinesis.get_records(ShardIterator=k.iterator(kinesis, "wide", PARENT, "LATEST"))
        expected_children = [(it["ShardId"], [PARENT], it["HashKeyRange"]) for it in k.open_shards(kinesis, "wide")]
        assert [(it["ShardId"], it["ParentShards"], it["HashKeyRange"]) for it in end["ChildShards"]] == expected_children

        expected = {key: list(range(rounds)) for key in range(KEYS)}
        assert rounds_by_key(tail()) == expected
        assert rounds_by_key(tail("--fan-out", "audit")) == expected
        copied = k.read_all(kinesis, "copy", PARENT, at_least=KEYS * rounds)
        assert rounds_by_key([record["Data"] for record in copied]) == expected
