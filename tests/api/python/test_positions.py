"""Stored positions and the order of a key. `dataplane/server/src/standalone/model_test` tries them in random sequences."""

import time

import pytest

from harness import kinesis as k

SHARD = "shardId-000000000000"
KINDS = ("AT_SEQUENCE_NUMBER", "AFTER_SEQUENCE_NUMBER")
#: What a sequence number grows by with one second, and with one ordinal.
SECOND, ORDINAL = 1 << 36, 1 << 80


def put(kinesis, stream, data):
    return kinesis.put_record(StreamName=stream, PartitionKey="a", Data=data)["SequenceNumber"]


def read(kinesis, stream, kind, number):
    iterator = k.iterator(kinesis, stream, kind=kind, StartingSequenceNumber=str(number))
    return [record["Data"] for record in kinesis.get_records(ShardIterator=iterator)["Records"]]


def test_a_continuation_number_repeats_no_record(kinesis, stream, make_consumer):
    put(kinesis, stream, b"old")
    position = {"Type": "TRIM_HORIZON"}
    events = kinesis.subscribe_to_shard(ConsumerARN=make_consumer(stream), ShardId=SHARD, StartingPosition=position)[
        "EventStream"
    ]
    event = next(it["SubscribeToShardEvent"] for it in events if it["SubscribeToShardEvent"]["Records"])
    events.close()
    put(kinesis, stream, b"new")
    for kind in KINDS:
        assert read(kinesis, stream, kind, event["ContinuationSequenceNumber"]) == [b"new"]


def test_a_continuation_number_with_the_time_of_its_event_stays_valid(kinesis, stream):
    """It has the ordinal of the last record and the time of its event."""
    continuation = int(put(kinesis, stream, b"old")) + 5 * SECOND
    put(kinesis, stream, b"new")
    for kind in KINDS:
        assert read(kinesis, stream, kind, continuation) == [b"new"]


@pytest.mark.parametrize("difference", [2 * ORDINAL, -SECOND, 3600 * SECOND], ids=["beyond the end", "older", "newer"])
def test_a_number_that_the_shard_has_not_issued_is_rejected(kinesis, stream, difference):
    number = int(put(kinesis, stream, b"first")) + difference
    put(kinesis, stream, b"second")
    for kind in KINDS:
        with k.refused("InvalidArgumentException", contains="the shard has no such record"):
            read(kinesis, stream, kind, number)


def test_a_stream_that_is_created_again_at_once_rejects_the_old_numbers(kinesis):
    name, old = k.unique_name(), []
    for _ in range(4):
        kinesis.create_stream(StreamName=name, ShardCount=1)
        k.wait_active(kinesis, name)
        newest = put(kinesis, name, b"data")
        for number in old:
            with k.refused("InvalidArgumentException", contains="did not come from this stream"):
                read(kinesis, name, "AFTER_SEQUENCE_NUMBER", number)
        old.append(newest)
        kinesis.delete_stream(StreamName=name)
        k.wait_gone(kinesis, name)


def test_the_present_has_the_open_shards_after_quick_reshards(kinesis, wire, make_stream):
    name = make_stream(2)
    for count in (3, 2, 4):
        kinesis.update_shard_count(StreamName=name, TargetShardCount=count, ScalingType="UNIFORM_SCALING")
        k.wait_active(kinesis, name)
    # A parent is listed in the millisecond in which it closes. boto3 would cut the time to whole seconds.
    time.sleep(0.002)
    request = {"StreamName": name, "ShardFilter": {"Type": "AT_TIMESTAMP", "Timestamp": time.time()}}
    listed = wire.json("ListShards", request).json()["Shards"]
    assert {it["ShardId"] for it in listed} == {it["ShardId"] for it in k.open_shards(kinesis, name)}


def test_the_records_of_a_key_fail_after_a_throttled_one_in_every_shard(limited, make_limited_stream):
    def record(key, hash_key, size):
        return {"PartitionKey": key, "ExplicitHashKey": str(hash_key), "Data": b"x" * size}

    last = 2**128 - 1
    records = [record("a", 0, 600_000), record("a", 0, 600_000), record("a", 0, 1), record("a", last, 1), record("b", 0, 1)]
    answer = limited.put_records(StreamName=make_limited_stream(2), Records=records)
    throttled = "ProvisionedThroughputExceededException"
    assert [it.get("ErrorCode") for it in answer["Records"]] == [None, throttled, throttled, throttled, None]
