"""Consumers that take no bytes stay within the memory of the server, and cost no other consumer a read."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

from harness import kinesis as k
from harness.load import Connection
from harness.server import Server
from harness.stalled import StalledHttp2, stalled_http1, subscriptions

LIMIT_MIB = 512


@pytest.fixture
def capped() -> Iterator[Server]:
    with Server("--memory-limit", f"{LIMIT_MIB}MiB") as server:
        yield server
        assert server.peak_mib() < LIMIT_MIB


def stream_with(server: Server, name: str, shards: int, size: int) -> list[str]:
    """Each shard has one record of `size` bytes."""
    kinesis = k.client(server)
    kinesis.create_stream(StreamName=name, ShardCount=shards, MaxRecordSizeInKiB=10_240)
    k.wait_active(kinesis, name)
    listed, data = k.shards(kinesis, name), os.urandom(size)
    with closing(Connection(server)) as connection:
        for shard in listed:
            key = shard["HashKeyRange"]["StartingHashKey"]
            connection.call("PutRecord", {"StreamName": name, "PartitionKey": "key", "ExplicitHashKey": key, "Data": data})
    return [shard["ShardId"] for shard in listed]


def consumers(kinesis, stream: str, count: int) -> list[str]:
    arn = k.stream_arn(stream)
    names = [f"application-{number}" for number in range(count)]
    arns = [kinesis.register_stream_consumer(StreamARN=arn, ConsumerName=name)["Consumer"]["ConsumerARN"] for name in names]
    k.eventually(lambda: {it["ConsumerStatus"] for it in kinesis.list_stream_consumers(StreamARN=arn)["Consumers"]} == {"ACTIVE"})
    return arns


def poll(kinesis, stream: str, shard: str) -> int:
    (record,) = kinesis.get_records(ShardIterator=k.iterator(kinesis, stream, shard))["Records"]
    return len(record["Data"])


def first_event(kinesis, consumer: str, shard: str) -> int:
    (call,) = subscriptions(consumer, [shard])
    with closing(kinesis.subscribe_to_shard(**call)["EventStream"]) as events:
        (record,) = next(iter(events))["SubscribeToShardEvent"]["Records"]
    return len(record["Data"])


def test_hanging_applications_cost_no_read_in_their_own_stream_or_in_another(capped):
    kinesis = k.client(capped)
    shards = stream_with(capped, "images", 64, 1_000_000)
    (other,) = stream_with(capped, "scans", 1, 10_000_000)
    healthy, *hanging = consumers(kinesis, "images", 20)
    (slow_shard,) = stream_with(capped, "orders", 1, 1_000_000)
    slow_calls = subscriptions(*consumers(kinesis, "orders", 1), [slow_shard])
    with ExitStack() as stack:
        slow = stack.enter_context(closing(StalledHttp2(capped.endpoint, "SubscribeToShard", slow_calls)))
        # Each begins at another shard, so that they share few events.
        calls = [subscriptions(arn, shards[3 * at :] + shards[: 3 * at]) for at, arn in enumerate(hanging)]
        clients = [stack.enter_context(closing(StalledHttp2(capped.endpoint, "SubscribeToShard", it))) for it in calls]
        k.eventually(lambda: any(it.resets for it in clients))
        assert slow.resets == 0, "a client of another stream may pause"
        for shard in shards[::8]:
            assert poll(kinesis, "scans", other) == 10_000_000
            assert poll(kinesis, "images", shard) == 1_000_000
            assert first_event(kinesis, healthy, shard) == 1_000_000
        assert all(client.is_open for client in clients), "only streams are reset"


@pytest.mark.parametrize("protocol", ["HTTP/1.1", "HTTP/2"])
def test_polls_that_nobody_reads_lose_their_memory_to_other_clients(capped, protocol):
    kinesis = k.client(capped)
    (shard,) = stream_with(capped, "scans", 1, 10_000_000)
    call = {"ShardIterator": k.iterator(kinesis, "scans", shard)}
    with ExitStack() as stack:
        if protocol == "HTTP/2":
            stack.enter_context(closing(StalledHttp2(capped.endpoint, "GetRecords", [call] * 5)))
        else:
            for _ in range(5):
                stack.enter_context(stalled_http1(capped.endpoint, "GetRecords", call))
        time.sleep(0.5)
        assert poll(kinesis, "scans", shard) == 10_000_000
        k.eventually(lambda: "whose clients take nothing" in capped.log())


@pytest.mark.nightly
def test_a_subscriber_that_takes_nothing_ends_after_a_minute(capped):
    shards = stream_with(capped, "images", 2, 1_000_000)
    (consumer,) = consumers(k.client(capped), "images", 1)
    with closing(StalledHttp2(capped.endpoint, "SubscribeToShard", subscriptions(consumer, shards))) as client:
        time.sleep(50)
        assert client.resets == 0
        k.eventually(lambda: client.resets == 2, seconds=40, what="the end of the subscriptions")
        assert "anabranch_gateway_subscriptions 0" in capped.metrics() and client.is_open
