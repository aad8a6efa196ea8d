"""What a single server stores for an archive, and the answers by which a later release is compared with it."""

from __future__ import annotations

import contextlib
import datetime
import hashlib
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import kinesis as k
from harness.process import Process
from harness.server import ACCOUNT_ID, Server, binary
from releases.archive import HOUR, START, FixedClock, pack, unpack

#: Below and above the sizes from which format 1 uses blob files and copies of headers.
SIZES = (0, 1, 100, 600, 9_000)
PIPE = """
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: copy}
spec: {stream: source, to: {stream: {name: copy}}}
"""
#: Only a manifest can set a retention below 24 hours.
BRIEF_STREAM = """
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: brief}
spec: {shards: 1, retention: 2h}
"""


def data_format(directory: Path) -> str:
    return (directory / "FORMAT").read_text().splitlines()[0].removeprefix("anabranch data ")


@contextlib.contextmanager
def stored(release: str, folder: Path) -> Iterator[tuple[Server, dict[str, Any]]]:
    """A server on the archive of `release`, not yet started, and the facts of the archive."""
    facts, clock = unpack(release, "server", folder)
    server = Server("--no-autoscaling", data_dir=folder / "data", env=clock.environment())
    try:
        yield server, facts
    finally:
        server.discard()


def put(kinesis: Any, stream: str, label: str, sizes: tuple[int, ...] = SIZES) -> None:
    """One log entry for each size, and a batch. The data compresses well, which keeps the archive small."""
    for size in sizes:
        kinesis.put_record(StreamName=stream, PartitionKey=f"{label}-{size}", Data=(f"{label} {size} ".encode() * size)[:size])
    records = [{"PartitionKey": f"schlüssel-{n}", "Data": f"{label} {n}".encode()} for n in range(8)]
    assert kinesis.put_records(StreamName=stream, Records=records)["FailedRecordCount"] == 0


def plain(answer: Any) -> Any:
    """An answer as JSON, with digests in place of data."""

    def convert(value: bytes | datetime.datetime) -> str | float:
        return hashlib.sha256(value).hexdigest()[:16] if isinstance(value, bytes) else value.timestamp()

    if isinstance(answer, dict):
        answer = {key: value for key, value in answer.items() if key != "ResponseMetadata"}
    return json.loads(json.dumps(answer, default=convert))


def answers(server: Server, *, has_tables: bool) -> dict[str, Any]:
    kinesis = k.client(server)
    names = kinesis.list_streams()["StreamNames"]
    found = {"streams": names, "account": plain(kinesis.describe_account_settings())}
    for name in names:
        arn = k.stream_arn(name)
        found[name] = {
            "summary": plain(kinesis.describe_stream_summary(StreamName=name)),
            "shards": k.shards(kinesis, name),
            "tags": kinesis.list_tags_for_stream(StreamName=name)["Tags"],
            "policy": kinesis.get_resource_policy(ResourceARN=arn)["Policy"],
            "consumers": plain(kinesis.list_stream_consumers(StreamARN=arn)["Consumers"]),
            "records": plain(k.read_stream(kinesis, name)),
        }
    if has_tables:
        tables = k.client(server, "dynamodb")
        found["tables"] = {name: tables.scan(TableName=name)["Items"] for name in tables.list_tables()["TableNames"]}
    return found


def data_of(kinesis: Any, stream: str) -> list[bytes]:
    return [record["Data"] for records in k.read_stream(kinesis, stream).values() for record in records]


@contextlib.contextmanager
def pipe(server: Server) -> Iterator[None]:
    """Copies the stream `source` to `copy`. Stops gracefully, which stores its position."""
    (server.scratch / "pipe.yaml").write_text(PIPE)
    command = [binary(), "pipe", "--file", str(server.scratch / "pipe.yaml"), "--endpoint-url", server.endpoint]
    worker = Process(command, server.log_path, env=server.env).spawn()
    try:
        yield
        worker.stop()
    finally:
        worker.kill()


def change(kinesis: Any, action: str, stream: str, **arguments: Any) -> None:
    getattr(kinesis, action)(StreamName=stream, **arguments)
    k.wait_active(kinesis, stream)


def run_command(server: Server, *words: str, text: str = "") -> None:
    command = [binary(), *words, "--endpoint-url", server.endpoint]
    keys = {"AWS_ACCESS_KEY_ID": "any", "AWS_SECRET_ACCESS_KEY": "any"}
    subprocess.run(command, input=text, env=os.environ | server.env | keys, text=True, check=True, timeout=120)


def create_streams(kinesis: Any) -> None:
    for name, shards in (("orders", 2), ("secret", 1), ("expiring", 1), ("deleted", 1)):
        change(kinesis, "create_stream", name, ShardCount=shards, Tags={"team": name})
        # More than one batch of a migration, and enough for a trim to release space.
        put(kinesis, name, "first", (*SIZES, *[1_000_000] * (0 if name == "secret" else 6)))
    change(kinesis, "create_stream", "on-demand", StreamModeDetails={"StreamMode": "ON_DEMAND"})
    for name in ("orders", "secret"):
        change(kinesis, "increase_stream_retention_period", name, RetentionPeriodHours=168)
        kinesis.register_stream_consumer(StreamARN=k.stream_arn(name), ConsumerName="billing")
    arn = k.stream_arn("orders")
    statement = {"Effect": "Allow", "Principal": {"AWS": ACCOUNT_ID}, "Action": "kinesis:GetRecords", "Resource": arn}
    kinesis.put_resource_policy(ResourceARN=arn, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    change(kinesis, "enable_enhanced_monitoring", "orders", ShardLevelMetrics=["IncomingBytes"])
    kinesis.update_max_record_size(StreamARN=arn, MaxRecordSizeInKiB=4096)
    k.wait_active(kinesis, "orders")
    change(kinesis, "start_stream_encryption", "secret", EncryptionType="KMS", KeyId="alias/aws/kinesis")


def reshard(kinesis: Any) -> None:
    change(kinesis, "split_shard", "orders", ShardToSplit="shardId-000000000000", NewStartingHashKey=str(1 << 126))
    put(kinesis, "orders", "split", (*SIZES, 3_000_000))
    change(kinesis, "merge_shards", "orders", ShardToMerge="shardId-000000000003", AdjacentShardToMerge="shardId-000000000001")
    change(kinesis, "update_shard_count", "secret", TargetShardCount=2, ScalingType="UNIFORM_SCALING")


def fill_for_purge(kinesis: Any) -> None:
    """A purge removes a closed shard as a whole, and an open one up to a position."""
    change(kinesis, "create_stream", "purged", ShardCount=1)
    change(kinesis, "increase_stream_retention_period", "purged", RetentionPeriodHours=168)
    put(kinesis, "purged", "parent")
    change(kinesis, "split_shard", "purged", ShardToSplit="shardId-000000000000", NewStartingHashKey=str(1 << 127))
    put(kinesis, "purged", "child")


def purge(server: Server) -> None:
    kinesis = k.client(server)
    run_command(server, "streams", "purge", "purged", "--yes")
    put(kinesis, "purged", "kept", ())
    assert sorted(data_of(kinesis, "purged")) == [f"kept {n}".encode() for n in range(8)]


def fill_brief_stream(server: Server) -> None:
    kinesis = k.client(server)
    run_command(server, "apply", "-f", "-", text=BRIEF_STREAM)
    k.wait_active(kinesis, "brief")
    put(kinesis, "brief", "brief", ())


def scatter(kinesis: Any) -> None:
    """So many small entries of several shards, in a segment so large, that the next stop regroups it."""
    change(kinesis, "create_stream", "scattered", ShardCount=4)
    put(kinesis, "scattered", "large", (1_000_000,) * 5)
    for n in range(80):
        records = [{"PartitionKey": "key", "ExplicitHashKey": str(shard << 126), "Data": f"{n}"} for shard in range(4)]
        assert kinesis.put_records(StreamName="scattered", Records=records)["FailedRecordCount"] == 0


def fill_tables_and_pipe(server: Server) -> None:
    """Leaves the pipe behind its source."""
    kinesis, tables = k.client(server), k.client(server, "dynamodb")
    tables.create_table(
        TableName="leases",
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
    )
    for n in range(3):
        lease = {"leaseKey": {"S": f"shardId-{n:012}"}, "leaseCounter": {"N": str(n)}, "parentShardId": {"SS": ["a"]}}
        tables.put_item(TableName="leases", Item=lease)
    tables.delete_item(TableName="leases", Key={"leaseKey": {"S": "shardId-000000000001"}})
    for name in ("source", "copy"):
        change(kinesis, "create_stream", name, ShardCount=1)
    put(kinesis, "source", "delivered", ())
    with pipe(server):
        k.eventually(lambda: data_of(kinesis, "copy") == data_of(kinesis, "source"), what="the copy")
    put(kinesis, "source", "pending", ())


def write(release: str, folder: Path, scratch: Path) -> None:
    """Runs the binary of `release` four times in 35 hours. The last run is killed, so its writes are not flushed."""
    clock = FixedClock(scratch / "clock", START)
    env = clock.environment() | {"ANABRANCH_TRUST_CLOCK": "true", "ANABRANCH_LOG": "info,anabranch_store_rocksdb::regroup=debug"}
    server = Server("--no-autoscaling", "--retention-interval=1s", data_dir=folder / "data", env=env)
    kinesis = k.client(server)

    def run_at(hour: int, trims: int) -> None:
        assert server.stop() == 0
        clock.move_to(START + hour * HOUR)
        server.start()
        k.eventually(lambda: server.log().count("trimmed expired records") >= trims, what="a trim")
        for name in ("orders", "secret", "expiring", "on-demand"):
            put(kinesis, name, f"hour-{hour}")

    with server:
        create_streams(kinesis)
        run_at(10, trims=0)
        reshard(kinesis)
        fill_for_purge(kinesis)
        run_at(25, trims=1)
        scatter(kinesis)
        run_at(35, trims=2)
        assert "regrouped segments" in server.log()
        # Trimmed records that came back would now be visible.
        change(kinesis, "increase_stream_retention_period", "expiring", RetentionPeriodHours=168)
        kinesis.delete_stream(StreamName="deleted")
        k.wait_gone(kinesis, "deleted")
        fill_tables_and_pipe(server)
        fill_brief_stream(server)
        purge(server)
        put(kinesis, "orders", "last", (*SIZES, 100_000))
        facts = {
            "format": data_format(server.data_dir),
            "hasTables": True,
            "answers": answers(server, has_tables=True),
            "iterator": k.iterator(kinesis, "expiring"),
        }
        server.kill()
    # With it, a server would take the unpacked directory for a copy, and replace its shards.
    (server.data_dir / "BIRTH").unlink(missing_ok=True)
    pack(release, "server", folder, facts, clock)
