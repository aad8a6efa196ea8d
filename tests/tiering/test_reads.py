"""Consumers see no difference between records on the volume and records in the bucket."""

from __future__ import annotations

import base64
import json
import os
import re
from pathlib import Path

import pytest

from harness import kinesis as k
from harness.console import Console
from harness.ports import free_port
from harness.server import binary
from harness.service import Service
from tiering.tiered import FIRST, STREAM, Tiered, follow

MANUAL = Path(__file__).parents[2] / "docs/operate/bucket.md"


def subscribe(tiered: Tiered, consumer: str, count: int, **position) -> list[bytes]:
    events = tiered.kinesis.subscribe_to_shard(ConsumerARN=consumer, ShardId=FIRST, StartingPosition=position)["EventStream"]
    found: list[bytes] = []
    for event in events:
        found += [record["Data"] for record in event["SubscribeToShardEvent"]["Records"]]
        if len(found) >= count:
            break
    events.close()
    return found


def search(tiered: Tiered, **query) -> list[bytes]:
    found: list[bytes] = []
    while True:
        page = Console(tiered.server).call("SearchRecords", StreamName=STREAM, **query)
        found += [base64.b64decode(record["Data"]) for record in page["Records"]]
        if page["IsAtEnd"]:
            return found
        query["Cursor"] = page["Cursor"]


@pytest.mark.parametrize(
    "tiered",
    [
        pytest.param("directory", marks=pytest.mark.core),
        "minio",
        pytest.param("garage", marks=pytest.mark.nightly),
        pytest.param("seaweedfs", marks=pytest.mark.nightly),
    ],
    indirect=True,
)
def test_every_reader_crosses_the_boundary_also_after_a_kill(tiered):
    tiered.start()
    kinesis, written = tiered.kinesis, tiered.written
    consumer = kinesis.register_stream_consumer(StreamARN=k.stream_arn(STREAM), ConsumerName="c")["Consumer"]["ConsumerARN"]
    k.eventually(
        lambda: kinesis.describe_stream_consumer(ConsumerARN=consumer)["ConsumerDescription"]["ConsumerStatus"] == "ACTIVE"
    )
    latest = k.iterator(kinesis, STREAM, kind="LATEST")
    numbers = tiered.put(10)
    tiered.offload(at_least=10 * 100)
    numbers += tiered.put(10)
    tiered.offload(at_least=10 * 100)
    numbers += tiered.put(10)
    for _ in range(2):
        assert follow(kinesis, latest) == written
        records = k.read_all(kinesis, STREAM, FIRST)
        assert [(it["SequenceNumber"], it["Data"]) for it in records] == list(zip(numbers, written, strict=True))
        for at in (0, 5, 9, 10, 19, 20):
            for kind, first in (("AT_SEQUENCE_NUMBER", at), ("AFTER_SEQUENCE_NUMBER", at + 1)):
                assert (
                    follow(kinesis, k.iterator(kinesis, STREAM, kind=kind, StartingSequenceNumber=numbers[at])) == written[first:]
                )
        between = records[9]["ApproximateArrivalTimestamp"].timestamp() + 30
        assert follow(kinesis, k.iterator(kinesis, STREAM, kind="AT_TIMESTAMP", Timestamp=between)) == written[10:]
        assert search(tiered) == written
        assert subscribe(tiered, consumer, 30, Type="TRIM_HORIZON") == written
        assert tiered.metric('anabranch_bucket_requests_total{operation="get"}') > 0
        tiered.server.restart()


def test_a_stream_that_existed_is_uploaded_and_a_pipe_reads_it_across_a_reshard(tiered):
    tiered.server.extra_args = []
    tiered.start()
    kinesis = tiered.kinesis
    tiered.put(5, size=1_000)
    kinesis.split_shard(StreamName=STREAM, ShardToSplit=FIRST, NewStartingHashKey=str(2**127))
    k.wait_active(kinesis, STREAM)
    tiered.put(5, size=1_000)
    assert "anabranch_tier_" not in tiered.server.metrics()
    tiered.server.stop()
    tiered.server.extra_args = tiered.flags
    tiered.server.start()
    tiered.offload(at_least=10_000)
    tiered.put(5)
    assert tiered.read() == tiered.written

    kinesis.create_stream(StreamName="copy", ShardCount=1)
    k.wait_active(kinesis, "copy")
    tiered.server.stop()
    spec = {"stream": STREAM, "to": {"stream": {"name": "copy"}}}
    pipe = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": {"name": "copy"}, "spec": spec}
    (tiered.scratch / "manifests").mkdir()
    (tiered.scratch / "manifests/pipe.yaml").write_text(json.dumps(pipe))
    tiered.server.extra_args = [*tiered.flags, "--manifests", str(tiered.scratch / "manifests")]
    tiered.server.start()
    assert [it["Data"] for it in k.read_all(kinesis, "copy", FIRST, at_least=15)] == tiered.written


def test_the_first_commands_of_the_manual_start_a_server_that_writes_to_its_bucket(tmp_path):
    block = re.search(r"```console\n(.*?)```", MANUAL.read_text(), re.DOTALL)[1]
    script = re.sub(r"(?m)^\$ ", "", block).replace("anabranch standalone", f"exec {binary()} standalone")
    port = free_port()
    env = {**os.environ, "ANABRANCH_LISTEN": f"127.0.0.1:{port}", "ANABRANCH_ADMIN_LISTEN": "off"}
    with Service(["bash", "-ec", f"cd {tmp_path}\n{script}"], port=port, env=env):
        k.eventually(lambda: list(tmp_path.glob("bucket/points/*")), what="a restore point")


def test_the_manifest_of_the_manual_sets_the_local_retention_of_its_stream(tiered):
    manifest = re.search(r"```yaml\n(apiVersion.*?)```", MANUAL.read_text(), re.DOTALL)[1]
    (tiered.scratch / "manifests").mkdir()
    (tiered.scratch / "manifests/orders.yaml").write_text(manifest.replace("localRetention: 6h", "localRetention: 1m"))
    tiered.server.extra_args = ["--object-store", tiered.url, "--manifests", str(tiered.scratch / "manifests")]
    tiered.server.start()
    k.wait_active(tiered.kinesis, STREAM)
    tiered.kinesis.create_stream(StreamName="other", ShardCount=1)
    k.wait_active(tiered.kinesis, "other")
    tiered.kinesis.put_record(StreamName="other", PartitionKey="a", Data=bytes(100_000))
    tiered.put(3)
    tiered.offload()
    assert tiered.read() == tiered.written
    # A round counts what it has trimmed at once, and what waits only at its end.
    tiered.wait_for("anabranch_tier_waiting_bytes", 100_001)
    assert tiered.metric("anabranch_tier_offloaded_bytes_total") < 100_000


def test_an_encrypted_stream_stays_encrypted(tiered):
    (key := tiered.scratch / "recovery-key").write_bytes(base64.b64encode(os.urandom(32)))
    tiered.server.extra_args += ["--recovery-key", str(key)]
    tiered.start()
    tiered.kinesis.start_stream_encryption(StreamName=STREAM, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    k.wait_active(tiered.kinesis, STREAM)
    tiered.put(1, size=5_000)
    tiered.offload(at_least=5_000)
    assert tiered.chunks() == []
    assert tiered.read() == tiered.written


@pytest.mark.core
def test_records_in_the_bucket_expire_and_a_closed_shard_stays_until_then(tiered):
    tiered.server.extra_args += ["--retention-interval", "200ms", "--trust-clock"]
    tiered.start()
    tiered.put(3)
    tiered.offload()
    tiered.server.stop()
    tiered.clock.set("+10h")
    tiered.server.start()
    tiered.put(3)
    tiered.kinesis.split_shard(StreamName=STREAM, ShardToSplit=FIRST, NewStartingHashKey=str(2**127))
    k.wait_active(tiered.kinesis, STREAM)
    tiered.minutes = 600
    tiered.offload()
    for offset, expected, shards in (("+23h", tiered.written, 3), ("+25h", tiered.written[3:], 3), ("+35h", [], 2)):
        tiered.server.stop()
        tiered.clock.set(offset)
        tiered.server.start()
        k.eventually(lambda shards=shards: len(k.shards(tiered.kinesis, STREAM)) == shards, what=f"the shards at {offset}")
        k.eventually(lambda expected=expected: tiered.read() == expected, what=f"the records at {offset}")
