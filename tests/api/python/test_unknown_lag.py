"""A lag is true or unknown: before the first checkpoint, with equal names, and after a stream was created again."""

from __future__ import annotations

import datetime

import pytest

from harness import kinesis as k
from harness.console import Console
from harness.server import ACCOUNT_ID, Server

SHARDS = ("shardId-000000000000", "shardId-000000000001")


@pytest.fixture(scope="module")
def console(server):
    return Console(server)


@pytest.fixture
def stream(kinesis) -> str:
    name = k.unique_name()
    kinesis.create_stream(StreamName=name, ShardCount=2)
    k.wait_active(kinesis, name)
    return name


def put(kinesis, stream: str, shard: int, count: int) -> list[str]:
    records = [{"Data": b"x", "PartitionKey": "a", "ExplicitHashKey": str(shard << 127)}] * count
    return [it["SequenceNumber"] for it in kinesis.put_records(StreamName=stream, Records=records)["Records"]]


def store_leases(console: Console, stream: str, checkpoints: dict[str, str]) -> None:
    """Those of an application with the name of the stream."""
    dynamodb = k.client(console.server, "dynamodb")
    dynamodb.create_table(
        TableName=stream,
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    for shard, checkpoint in checkpoints.items():
        dynamodb.put_item(
            TableName=stream, Item={"leaseKey": {"S": f"{ACCOUNT_ID}:{stream}:1:{shard}"}, "checkpoint": {"S": checkpoint}}
        )


def store_pipe(console: Console, stream: str, start: str, checkpoints: dict[str, str], age: int = 0) -> None:
    """What a worker stores for a pipe with the name of the stream. With `age`, for a stream that was created earlier."""
    created = console.call("DescribeStreamStatus", StreamName=stream)["CreatedAt"] // 1000 - age
    entries = {f"lease/{stream}": {"owner": "w", "epoch": 1, "from": "Latest", "start": start}}
    for shard, checkpoint in checkpoints.items():
        key = f"{ACCOUNT_ID}:{stream}:{created}:{shard}"
        position = {"application": stream, "key": key, "owner": "w", "checkpoint": checkpoint, "renewal": checkpoint}
        entries[f"position/{stream}/{key}"] = position
    console.call("WritePipeState", Entries=entries)


def lags(console: Console, stream: str) -> dict[str, int | None]:
    consumers = console.call("ListConsumers", StreamName=stream)["Consumers"]
    return {it["Kind"]: it["Lag"] and it["Lag"]["Records"] for it in consumers}


@pytest.mark.parametrize("lease", [{SHARDS[1]: "LATEST"}, {SHARDS[1]: "AT_TIMESTAMP"}, {}])
def test_a_shard_without_a_checkpoint_makes_the_lag_unknown_once_it_has_records(console, kinesis, stream, lease):
    store_leases(console, stream, {SHARDS[0]: put(kinesis, stream, 0, 1)[0], **lease})
    assert lags(console, stream) == {"Application": 0}
    put(kinesis, stream, 1, 500)
    assert lags(console, stream) == {"Application": None}


def test_the_status_claims_nothing_about_an_unknown_lag(console, kinesis, stream):
    put(kinesis, stream, 1, 500)
    store_leases(console, stream, {SHARDS[0]: put(kinesis, stream, 0, 1)[0], SHARDS[1]: "LATEST"})
    k.eventually(lambda: console.call("DescribeStreamStatus", StreamName=stream)["HasUnknownLag"], what="the consumer")
    status = console.call("DescribeStreamStatus", StreamName=stream)
    assert (status["Health"]["Text"], status["WorstConsumer"]) == (f"The lag of {stream} is unknown.", None)


def test_an_application_that_fits_two_streams_leaves_the_lag_of_both_unknown():
    with Server() as server:
        console, kinesis = Console(server), k.client(server)
        for name in ("orders", "clicks"):
            kinesis.create_stream(StreamName=name, ShardCount=1)
            k.wait_active(kinesis, name)
        store_leases(console, "orders", {SHARDS[0]: put(kinesis, "orders", 0, 500)[-1]})

        def health() -> str:
            return console.call("DescribeStreamStatus", StreamName="orders")["Health"]["Text"]

        k.eventually(lambda: health() == "Healthy. No consumer is behind.", what="the consumer")
        store_leases(console, "billing", {})
        lease = {"leaseKey": {"S": SHARDS[0]}, "checkpoint": {"S": "TRIM_HORIZON"}}
        k.client(server, "dynamodb").put_item(TableName="billing", Item=lease)
        k.eventually(lambda: health() == "An application with an unknown lag may read this stream.", what="the doubt")


def test_a_pipe_without_a_checkpoint_is_behind_from_its_start(console, kinesis, stream):
    before = put(kinesis, stream, 1, 3)
    arrival = console.call("SearchRecords", StreamName=stream)["Records"][-1]["ArrivedAt"]
    k.eventually(lambda: console.call("ListStreamStatus")["Now"] > arrival + 1, what="a later time")
    put(kinesis, stream, 1, 500)
    after = datetime.datetime.fromtimestamp((arrival + 1) / 1000, datetime.UTC).isoformat()
    for start, expected in ((after, 500), (before[1], 502), ("TrimHorizon", 503), ("2100-01-01T00:00:00Z", 0), ("10m", None)):
        store_pipe(console, stream, start, dict.fromkeys(SHARDS, "AT_TIMESTAMP"))
        assert lags(console, stream) == {"Pipe": expected}, start


def test_a_pipe_and_an_application_of_one_name_have_their_own_lags(console, kinesis, stream):
    store_leases(console, stream, {SHARDS[0]: put(kinesis, stream, 0, 50)[-1]})
    store_pipe(console, stream, "TrimHorizon", dict.fromkeys(SHARDS, "TRIM_HORIZON"))
    assert lags(console, stream) == {"Application": 0, "Pipe": 50}


def test_positions_in_an_earlier_stream_of_the_name_do_not_count(console, kinesis, stream):
    numbers = put(kinesis, stream, 0, 5)
    store_pipe(console, stream, "TrimHorizon", {SHARDS[0]: numbers[-1], "shardId-000000000007": "TRIM_HORIZON"}, age=60)
    assert lags(console, stream) == {"Pipe": 5}
    # An earlier stream of the same second had more shards.
    store_pipe(console, stream, "TrimHorizon", {SHARDS[0]: numbers[1], "shardId-000000000007": "TRIM_HORIZON"})
    assert lags(console, stream) == {"Pipe": 3}
