"""How far the applications of the Kinesis Client Library are behind, by their leases, and moving a stopped one."""

from __future__ import annotations

import datetime
import json
import subprocess
import time

import pytest

from harness import kinesis as k
from harness.server import Server, binary

SHARD = "shardId-000000000000"


@pytest.fixture(scope="module")
def dynamodb(server):
    return k.client(server, "dynamodb")


def put(kinesis, stream: str, count: int) -> list[str]:
    """Returns the sequence numbers."""
    return [
        kinesis.put_record(StreamName=stream, Data=b"x", PartitionKey=str(number))["SequenceNumber"] for number in range(count)
    ]


def create_leases(dynamodb, application: str, leases: dict[str, str]) -> None:
    dynamodb.create_table(
        TableName=application,
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    for key, checkpoint in leases.items():
        set_lease(dynamodb, application, key, checkpoint)


def set_lease(dynamodb, application: str, key: str, checkpoint: str) -> None:
    lease = {
        "leaseKey": {"S": key},
        "leaseOwner": {"S": "worker-1"},
        "leaseCounter": {"N": "7"},
        "checkpoint": {"S": checkpoint},
    }
    dynamodb.put_item(TableName=application, Item=lease)


def command(server: Server, *arguments: str) -> subprocess.CompletedProcess[str]:
    arguments = ["consumers", *arguments, "--endpoint-url", server.endpoint]
    return subprocess.run([binary(), *arguments], capture_output=True, text=True, timeout=60)


def consumer(server: Server, application: str, stream: str | None = None) -> dict:
    done = command(server, *([stream] if stream else []), "--output", "json")
    assert done.returncode == 0, done.stderr
    return next(it for it in json.loads(done.stdout) if it["ConsumerName"] == application)


def test_records_after_the_checkpoint_are_the_lag():
    """With one stream, even an application without a checkpoint can only read that one."""
    with Server() as server:
        kinesis, dynamodb = k.client(server), k.client(server, "dynamodb")
        kinesis.create_stream(StreamName="orders", ShardCount=1)
        k.wait_active(kinesis, "orders")
        numbers = put(kinesis, "orders", 10)
        create_leases(dynamodb, "billing", {SHARD: "TRIM_HORIZON"})

        def lag() -> tuple[int, int]:
            found = consumer(server, "billing", "orders")
            return found["Lag"]["Records"], len(found["Shards"])

        assert lag() == (10, 1)
        set_lease(dynamodb, "billing", SHARD, numbers[3])
        assert lag() == (6, 1)
        kinesis.split_shard(StreamName="orders", ShardToSplit=SHARD, NewStartingHashKey=str(1 << 127))
        k.wait_active(kinesis, "orders")
        put(kinesis, "orders", 5)
        # The application has no leases for the child shards until it has finished the parent.
        assert lag() == (11, 3)
        set_lease(dynamodb, "billing", SHARD, "SHARD_END")
        assert lag() == (5, 2)

        shown = command(server, "orders")
        assert shown.returncode == 0 and "billing" in shown.stdout, shown
        series = 'anabranch_consumer_lag_records{consumer="billing",shard="",stream="orders"} 5'
        k.eventually(lambda: series in server.metrics(), what="the metric")


def test_a_consumer_without_unread_records_is_not_behind(server, kinesis, dynamodb, stream):
    application = k.unique_name("app")
    create_leases(dynamodb, application, {SHARD: put(kinesis, stream, 3)[-1]})
    time.sleep(1.1)
    assert consumer(server, application)["Lag"] == {"Records": 0, "Seconds": 0}


def test_streams_that_were_created_together_are_told_apart(server, kinesis, dynamodb):
    """Their shards have the same IDs and creation times."""
    streams = [k.unique_name() for _ in range(4)]
    for name in streams:
        kinesis.create_stream(StreamName=name, ShardCount=1)
    for name in streams:
        k.wait_active(kinesis, name)
    for index, name in enumerate(streams):
        put(kinesis, name, index + 1)
        time.sleep(1.0)
    application = k.unique_name("app")
    numbers = put(kinesis, streams[2], 3)
    create_leases(dynamodb, application, {SHARD: numbers[0]})
    found = consumer(server, application)
    assert (found["StreamName"], found["Lag"]["Records"]) == (streams[2], 2)


def test_leases_of_several_streams_name_them(server, kinesis, dynamodb, stream):
    application = k.unique_name("app")
    put(kinesis, stream, 2)
    create_leases(dynamodb, application, {f"000000000000:{stream}:1766000000:{SHARD}": "TRIM_HORIZON"})
    assert consumer(server, application)["StreamName"] == stream


def test_enhanced_fan_out_consumers_are_listed_until_they_are_deregistered(server, kinesis, stream):
    numbers = put(kinesis, stream, 3)
    arn = kinesis.register_stream_consumer(StreamARN=k.stream_arn(stream), ConsumerName="pushed")["Consumer"]["ConsumerARN"]
    k.eventually(lambda: kinesis.describe_stream_consumer(ConsumerARN=arn)["ConsumerDescription"]["ConsumerStatus"] == "ACTIVE")
    position = {"Type": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": numbers[0]}
    events = kinesis.subscribe_to_shard(ConsumerARN=arn, ShardId=SHARD, StartingPosition=position)["EventStream"]
    received = next(event["SubscribeToShardEvent"]["Records"] for event in events)
    assert len(received) == 2
    events.close()
    put(kinesis, stream, 4)

    def lags() -> list[int]:
        done = command(server, stream, "--output", "json")
        return [it["Lag"]["Records"] for it in json.loads(done.stdout) if it["ConsumerName"] == "pushed"]

    k.eventually(lambda: lags() == [4], what="the stored position")
    kinesis.deregister_stream_consumer(ConsumerARN=arn)
    k.eventually(lambda: lags() == [], what="the consumer gone")


def next_records(kinesis, dynamodb, application: str, stream: str) -> int:
    """What the library would process next: records after the checkpoint, which is compared as a number."""
    count = 0
    for lease in dynamodb.scan(TableName=application)["Items"]:
        shard, checkpoint = lease["leaseKey"]["S"], lease["checkpoint"]["S"]
        if checkpoint == "TRIM_HORIZON":
            count += len(k.read_all(kinesis, stream, shard))
            continue
        iterator = k.iterator(kinesis, stream, shard, "AT_SEQUENCE_NUMBER", StartingSequenceNumber=checkpoint)
        records = kinesis.get_records(ShardIterator=iterator)["Records"]
        count += sum(int(record["SequenceNumber"]) > int(checkpoint) for record in records)
    return count


def test_a_stopped_consumer_is_moved(server, kinesis, dynamodb, stream):
    application = k.unique_name("app")
    put(kinesis, stream, 4)
    time.sleep(1.1)
    moment = datetime.datetime.now(datetime.UTC).isoformat()
    numbers = put(kinesis, stream, 3)
    create_leases(dynamodb, application, {SHARD: numbers[-1]})
    assert next_records(kinesis, dynamodb, application, stream) == 0
    for position, records in [(moment, 3), ("trim-horizon", 7), ("latest", 0)]:
        done = command(server, "reset", application, "--to", position, "--watch", "1ms")
        assert done.returncode == 0, done.stderr
        assert next_records(kinesis, dynamodb, application, stream) == records, position
        assert consumer(server, application)["Lag"]["Records"] == records
    # The child shards are leased by the library when it has finished the parent.
    kinesis.split_shard(StreamName=stream, ShardToSplit=SHARD, NewStartingHashKey=str(1 << 127))
    k.wait_active(kinesis, stream)
    put(kinesis, stream, 2)
    for position, leased in [("latest", 2), (moment, 1)]:
        assert command(server, "reset", application, "--to", position, "--watch", "1ms").returncode == 0
        assert dynamodb.scan(TableName=application, Select="COUNT")["Count"] == leased
    assert consumer(server, application)["Lag"]["Records"] == 5


def test_a_consumer_that_has_never_run_gets_its_leases(server, kinesis, dynamodb, stream):
    put(kinesis, stream, 4)
    without_table, with_empty_table = k.unique_name("app"), k.unique_name("app")
    create_leases(dynamodb, with_empty_table, {})
    for application in (without_table, with_empty_table):
        for position, records in [("1h", 4), ("latest", 0)]:
            done = command(server, "reset", application, "--stream", stream, "--to", position, "--create", "--watch", "1ms")
            assert done.returncode == 0, done.stderr
            assert next_records(kinesis, dynamodb, application, stream) == records
    for application, target, reason in [("never-created", "no-such-stream", "does not exist"), ("a b", stream, "tableName")]:
        done = command(server, "reset", application, "--stream", target, "--to", "latest", "--create")
        assert done.returncode == 1 and reason in done.stderr, done.stderr
        assert application not in dynamodb.list_tables()["TableNames"]


def test_the_leases_of_a_consumer_of_several_streams_keep_their_attributes(server, kinesis, dynamodb, stream):
    application, identifier = k.unique_name("app"), f"123456789012:{stream}:1"
    create_leases(dynamodb, application, {f"{identifier}:{SHARD}": put(kinesis, stream, 1)[0]})
    assert command(server, "reset", application, "--to", "trim-horizon", "--watch", "1ms").returncode == 0
    (lease,) = dynamodb.scan(TableName=application)["Items"]
    assert (lease["streamName"]["S"], lease["shardId"]["S"]) == (identifier, SHARD)


def test_a_consumer_of_the_port_to_go_is_moved(server, kinesis, dynamodb, stream):
    application = k.unique_name("app")
    key = {"KeySchema": [{"AttributeName": "ShardID", "KeyType": "HASH"}], "BillingMode": "PAY_PER_REQUEST"}
    dynamodb.create_table(TableName=application, AttributeDefinitions=[{"AttributeName": "ShardID", "AttributeType": "S"}], **key)
    last = put(kinesis, stream, 4)[-1]
    kinesis.split_shard(StreamName=stream, ShardToSplit=SHARD, NewStartingHashKey=str(1 << 127))
    k.wait_active(kinesis, stream)
    put(kinesis, stream, 3)

    def reset(position: str, expires: str | None = None) -> subprocess.CompletedProcess[str]:
        if expires:
            lease = {"ShardID": SHARD, "Checkpoint": last, "AssignedTo": "worker-1", "LeaseTimeout": expires}
            dynamodb.put_item(TableName=application, Item={name: {"S": text} for name, text in lease.items()})
        return command(server, "reset", application, "--to", position, "--watch", "1ms")

    def unread() -> int:
        """The library reads every listed shard after its checkpoint."""
        leases = {it["ShardID"]["S"]: it["Checkpoint"]["S"] for it in dynamodb.scan(TableName=application)["Items"]}
        count = 0
        for shard in (it["ShardId"] for it in kinesis.list_shards(StreamName=stream)["Shards"]):
            if leases[shard] != "SHARD_END":
                iterator = k.iterator(kinesis, stream, shard, "AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=leases[shard])
                count += len(kinesis.get_records(ShardIterator=iterator)["Records"])
        return count

    assert "has a lease until 2200-01-01T00:00:00.5Z" in reset("latest", "2200-01-01T00:00:00.5Z").stderr
    for position, expires, records in [("trim-horizon", "2020-01-01T00:00:00Z", 7), ("latest", None, 0), ("1h", None, 7)]:
        done = reset(position, expires)
        assert done.returncode == 0, done.stderr
        assert (unread(), consumer(server, application)["Lag"]["Records"]) == (records, records), position


@pytest.mark.nightly
def test_a_worker_that_renews_nothing_is_not_counted(server, kinesis, dynamodb, stream):
    killed, running, last = k.unique_name("app"), k.unique_name("app"), put(kinesis, stream, 1)[0]
    for application in (killed, running):
        create_leases(dynamodb, application, {SHARD: last})

    def owners() -> list[str | None]:
        renewal = {"UpdateExpression": "ADD leaseCounter :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
        dynamodb.update_item(TableName=running, Key={"leaseKey": {"S": SHARD}}, **renewal)
        return [consumer(server, application)["Shards"][0].get("Owner") for application in (killed, running)]

    assert owners() == ["worker-1", "worker-1"]
    time.sleep(61)
    assert owners() == [None, "worker-1"]


def test_a_running_consumer_is_not_moved(server, kinesis, dynamodb, stream):
    application = k.unique_name("app")
    create_leases(dynamodb, application, {SHARD: put(kinesis, stream, 1)[0]})
    arguments = ["consumers", "reset", application, "--to", "trim-horizon", "--watch", "3s", "--endpoint-url", server.endpoint]
    reset = subprocess.Popen([binary(), *arguments], stderr=subprocess.PIPE, text=True)
    renewal = {"UpdateExpression": "ADD leaseCounter :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}

    def renew_until_the_end() -> bool:
        dynamodb.update_item(TableName=application, Key={"leaseKey": {"S": SHARD}}, **renewal)
        return reset.poll() is not None

    k.eventually(renew_until_the_end, what="the end of the command")
    assert reset.wait(10) == 1
    assert "is running: stop all its workers" in reset.stderr.read()


def test_wrong_requests_name_the_reason(server, kinesis, dynamodb, stream):
    missing = command(server, "reset", "no-such-app", "--to", "latest", "--watch", "1ms")
    assert missing.returncode == 1 and "Consumer no-such-app has no leases" in missing.stderr
    missing = command(server, "no-such-stream")
    assert missing.returncode == 1 and "no-such-stream does not exist" in missing.stderr
    application = k.unique_name("app")
    create_leases(dynamodb, application, {SHARD: put(kinesis, stream, 1)[0]})
    wrong = command(server, "reset", application, "--to", "4" * 56, "--watch", "1ms")
    assert wrong.returncode == 2 and "a sequence number belongs to one shard" in wrong.stderr
