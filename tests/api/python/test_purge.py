"""Emptying a stream: with a purge, or by deleting it and creating it again. And a retention below that of AWS."""

from __future__ import annotations

import json
from contextlib import suppress

from api.python.test_consumers import SHARD, create_leases, next_records, put
from api.python.test_manage_commands import manifest, run
from harness import kinesis as k
from harness.server import Server

ADDRESS = b"forget-me@example.com"


def is_on_disk(server: Server, data: bytes) -> bool:
    for segment in server.data_dir.rglob("*.segment"):
        with suppress(FileNotFoundError):
            if data in segment.read_bytes():
                return True
    return False


def count(kinesis, stream: str) -> int:
    return sum(map(len, k.read_stream(kinesis, stream).values()))


def test_a_purge_keeps_shards_and_positions_and_outlasts_a_crash():
    with Server() as server:
        kinesis, dynamodb = k.client(server), k.client(server, "dynamodb")
        run(server, "apply", "-f", "-", text=manifest("DataStream", "orders"))
        k.wait_active(kinesis, "orders")
        create_leases(dynamodb, "billing", {SHARD: put(kinesis, "orders", 3)[0]})
        kinesis.split_shard(StreamName="orders", ShardToSplit=SHARD, NewStartingHashKey=str(1 << 127))
        k.wait_active(kinesis, "orders")
        put(kinesis, "orders", 9)
        kinesis.put_record(StreamName="orders", PartitionKey="key", Data=ADDRESS)
        shards = k.shards(kinesis, "orders")
        iterators = [k.iterator(kinesis, "orders", it["ShardId"]) for it in shards]

        assert "--yes" in run(server, "streams", "purge", "orders", code=2).stderr
        assert count(kinesis, "orders") == 13 and is_on_disk(server, ADDRESS)
        run(server, "streams", "purge", "orders", "--yes")
        assert count(kinesis, "orders") == 0 and k.shards(kinesis, "orders") == shards
        assert next_records(kinesis, dynamodb, "billing", "orders") == 0
        (billing,) = json.loads(run(server, "consumers", "orders", "-o", "json").stdout)
        assert billing["Lag"]["Records"] == 0
        k.eventually(lambda: any("anabranch::audit" in it and "PurgeStream" in it for it in server.log().splitlines()))

        put(kinesis, "orders", 4)
        assert sum(len(kinesis.get_records(ShardIterator=it)["Records"]) for it in iterators) == 4
        run(server, "apply", "-f", "-", text=manifest("DataStream", "orders"))
        server.kill()
        server.start()
        assert count(k.client(server), "orders") == 4
        k.eventually(lambda: not is_on_disk(server, ADDRESS), what="the erasure")


def test_a_deletion_names_the_applications_and_a_reset_gives_them_the_new_stream():
    with Server() as server:
        kinesis, dynamodb = k.client(server), k.client(server, "dynamodb")
        run(server, "streams", "create", "orders")
        create_leases(dynamodb, "billing", {SHARD: put(kinesis, "orders", 3)[-1]})
        dry_run = run(server, "delete", "-f", "-", "--dry-run", text=manifest("DataStream", "orders"))
        assert "application billing" in dry_run.stdout + dry_run.stderr
        assert "consumers reset billing --stream orders" in run(server, "streams", "delete", "orders").stderr

        run(server, "streams", "create", "orders")
        put(kinesis, "orders", 2)
        k.eventually(lambda: "fit no stream: billing." in run(server, "status").stdout, what="the warning")
        reset = ("consumers", "reset", "billing", "--to", "trim-horizon", "--watch", "1ms")
        assert "--stream" in run(server, *reset, code=1).stderr
        run(server, *reset, "--stream", "orders")
        assert next_records(kinesis, dynamodb, "billing", "orders") == 2
        k.eventually(lambda: "fit no stream" not in run(server, "status").stdout, what="the end of the warning")

        # An application that has its stream is not moved to another one.
        run(server, "streams", "create", "clicks")
        run(server, *reset, "--stream", "clicks", code=1)


def test_only_a_manifest_sets_a_retention_below_a_day(server, kinesis, stream):
    def hours() -> int:
        return kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["RetentionPeriodHours"]

    with k.refused("InvalidArgumentException", contains="24"):
        kinesis.decrease_stream_retention_period(StreamName=stream, RetentionPeriodHours=23)
    run(server, "apply", "-f", "-", text=manifest("DataStream", "short", streamName=stream, retention="1h"))
    assert hours() == 1
    with k.refused("InvalidArgumentException", contains="24"):
        kinesis.increase_stream_retention_period(StreamName=stream, RetentionPeriodHours=2)
    kinesis.increase_stream_retention_period(StreamName=stream, RetentionPeriodHours=24)
    assert hours() == 24
