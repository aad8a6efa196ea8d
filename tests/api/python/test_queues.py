"""CreateQueue, DescribeQueue, UpdateQueue, ListQueues and DeleteQueue, and what a queue changes for its stream."""

import datetime
import re
import time

import pytest

from api.python.queue_client import Queue, data, dead_after
from harness import kinesis as k
from harness.server import Server

ON_DEMAND = {"StreamModeDetails": {"StreamMode": "ON_DEMAND"}}
NO_DEAD_LETTERS = {"DeadLetterConfiguration": {"TargetType": "NONE"}}


def on(stream: str, **position) -> list[dict]:
    return [{"StreamARN": k.stream_arn(stream)} | ({"StartingPosition": position} if position else {})]


def position_of(description: dict) -> dict:
    return description["StreamConfigurationList"][0]["StartingPosition"]


def test_the_life_of_a_queue(kinesis, on_demand):
    name = k.unique_name("queue")
    created = kinesis.create_queue(QueueName=name, StreamConfigurationList=on(on_demand))["QueueDescription"]
    queue = Queue(kinesis, on_demand, name, created["QueueARN"])
    assert re.fullmatch(rf"arn:aws:kinesis:{k.REGION}:{k.ACCOUNT_ID}:queue/[a-z0-9]{{1,63}}", queue.arn)
    assert (created["QueueName"], created["QueueStatus"]) == (name, "CREATING")
    assert created["StreamConfigurationList"] == on(on_demand, Type="LATEST")
    assert created["QueueAttributes"] == {"VisibilityTimeoutSeconds": 30, **dead_after(6)}
    queue.wait_active()
    assert abs(position_of(queue.describe())["Timestamp"] - created["QueueCreationTimestamp"]).total_seconds() < 30

    for change, expected in [
        ({"VisibilityTimeoutSeconds": 5}, dead_after(6)),
        (NO_DEAD_LETTERS, NO_DEAD_LETTERS),
        (dead_after(2), dead_after(2)),
    ]:
        updated = kinesis.update_queue(QueueARN=queue.arn, QueueAttributes=change)["QueueDescription"]
        assert (updated["QueueStatus"], updated["QueueAttributes"]) == ("UPDATING", {"VisibilityTimeoutSeconds": 5, **expected})
        assert queue.describe() == updated | {"QueueStatus": "ACTIVE"}

    for elsewhere in (queue.arn.replace(k.REGION, "eu-west-1"), queue.arn.replace(k.ACCOUNT_ID, "111122223333", 1)):
        with pytest.raises((kinesis.exceptions.ResourceNotFoundException, kinesis.exceptions.AccessDeniedException)):
            kinesis.delete_queue(QueueARN=elsewhere)
    queue.delete()
    for call in (queue.describe, queue.receive, queue.delete):
        with k.refused("ResourceNotFoundException", f"Queue {queue.arn} not found."):
            call()


def test_each_starting_position(make_queue, queue):
    queue.put(b"first")
    time.sleep(1.1)
    queue.put(b"second")
    first, second = sorted(queue.take(2), key=lambda it: it["Data"])
    # boto3 may send whole seconds.
    between = second["ApproximateArrivalTimestamp"].replace(microsecond=0)
    long_ago = datetime.datetime(2001, 1, 1, tzinfo=datetime.timezone.utc)
    latest, horizon, since_between, since_long_ago = (
        make_queue(queue.stream, position=it)
        for it in (
            {"Type": "LATEST"},
            {"Type": "TRIM_HORIZON"},
            {"Type": "AT_TIMESTAMP", "Timestamp": between},
            {"Type": "AT_TIMESTAMP", "Timestamp": long_ago},
        )
    )
    queue.put(b"third")
    assert data(latest.take(1)) == [b"third"]
    assert data(since_between.take(2)) == [b"second", b"third"]
    assert data(since_long_ago.take(3)) == [b"first", b"second", b"third"]
    assert first["RecordId"] in {it["RecordId"] for it in horizon.take(3)}
    assert position_of(since_between.describe()) == {"Type": "AT_TIMESTAMP", "Timestamp": between}
    assert long_ago < position_of(since_long_ago.describe())["Timestamp"] <= first["ApproximateArrivalTimestamp"]
    assert position_of(horizon.describe())["Timestamp"] <= first["ApproximateArrivalTimestamp"]


def test_invalid_requests_create_nothing(kinesis, queue, stream):
    name, invalid = queue.stream, "ValidationException"
    for code, text, members in [
        (invalid, "Provisioned mode", {"StreamConfigurationList": on(stream)}),
        (invalid, "exactly one", {"StreamConfigurationList": on(name) * 2}),
        (invalid, "Timestamp is required", {"StreamConfigurationList": on(name, Type="AT_TIMESTAMP")}),
        (invalid, "cannot be set", {"StreamConfigurationList": on(name, Type="LATEST", Timestamp=1)}),
        (invalid, "MaxReceiveCount", {"QueueAttributes": {"DeadLetterConfiguration": {"TargetType": "BUILT_IN"}}}),
        ("InvalidArgumentException", "future", {"StreamConfigurationList": on(name, Type="AT_TIMESTAMP", Timestamp=2**32)}),
        ("InvalidArgumentException", "50 tags", {"Tags": {f"k{number}": "v" for number in range(51)}}),
        ("ResourceNotFoundException", "no-such", {"StreamConfigurationList": on("no-such")}),
        ("ResourceNotFoundException", "not found", {"StreamConfigurationList": on("anabranch.internal.queues")}),
        ("ResourceInUseException", "already exists", {"QueueName": queue.name}),
    ]:
        with k.refused(code, contains=text):
            kinesis.create_queue(**{"QueueName": "invalid", "StreamConfigurationList": on(name), **members})
    assert [it["QueueName"] for it in kinesis.list_queues(StreamFilter=on(name) + on(stream))["QueueSummaries"]] == [queue.name]


def test_queues_are_listed_in_pages_and_by_stream(kinesis, make_queue, make_stream, on_demand):
    names = sorted(make_queue(on_demand).name for _ in range(3))
    other = make_queue(make_stream(**ON_DEMAND))

    def pages(**settings) -> list[list[str]]:
        paginated = kinesis.get_paginator("list_queues").paginate(PaginationConfig={"PageSize": 2}, **settings)
        return [[it["QueueName"] for it in page["QueueSummaries"]] for page in paginated]

    assert pages(StreamFilter=on(on_demand)) == [names[:2], names[2:]]
    assert {*names, other.name} <= {name for page in pages() for name in page}
    summary = kinesis.describe_stream_summary(StreamName=other.stream)["StreamDescriptionSummary"]
    identifier = {member: summary[member] for member in ("StreamARN", "StreamCreationTimestamp")}
    described = {member: other.describe()[member] for member in ("QueueName", "QueueARN", "QueueCreationTimestamp")}
    listed = kinesis.list_queues(StreamFilter=[identifier])["QueueSummaries"]
    assert listed == [{**described, "QueueStatus": "ACTIVE", "Streams": [identifier]}]
    assert pages(StreamFilter=[identifier | {"StreamCreationTimestamp": 1}, *on("no-such")]) == [[]]
    with k.refused("InvalidArgumentException", "Invalid NextToken."):
        kinesis.list_queues(NextToken="garbage")


def test_a_stream_with_a_queue_stays_and_stays_on_demand(kinesis, queue):
    summary = kinesis.describe_stream_summary(StreamName=queue.stream)["StreamDescriptionSummary"]
    assert (summary["QueueCount"], summary["ConsumerCount"]) == (1, 0)
    provisioned = {"StreamARN": k.stream_arn(queue.stream), "StreamModeDetails": {"StreamMode": "PROVISIONED"}}
    with k.refused("ResourceInUseException", contains="has queues"):
        kinesis.delete_stream(StreamName=queue.stream, EnforceConsumerDeletion=True)
    with k.refused("ResourceInUseException", contains="has queues"):
        kinesis.update_stream_mode(**provisioned)
    queue.delete()
    kinesis.update_stream_mode(**provisioned)
    k.wait_active(kinesis, queue.stream)


def test_a_queue_has_its_own_tags(kinesis, make_queue, on_demand):
    arn = make_queue(on_demand, Tags={"team": "shop", "old": "1"}).arn
    kinesis.tag_resource(ResourceARN=arn, Tags={"new": "2"})
    kinesis.untag_resource(ResourceARN=arn, TagKeys=["old"])
    assert {it["Key"]: it["Value"] for it in kinesis.list_tags_for_resource(ResourceARN=arn)["Tags"]} == {
        "team": "shop",
        "new": "2",
    }
    assert kinesis.list_tags_for_stream(StreamName=on_demand)["Tags"] == []


def test_queues_and_consumers_share_a_quota_and_only_control_calls_have_a_rate():
    with Server("--consumers-per-stream=2", "--control-plane-limits", limits=True) as server:
        kinesis = k.client(server)
        kinesis.create_stream(StreamName="orders", **ON_DEMAND)
        k.patiently(k.wait_active, kinesis=kinesis, name="orders")
        kinesis.register_stream_consumer(StreamARN=k.stream_arn("orders"), ConsumerName="one")
        queue = Queue.create(kinesis, "orders")
        with k.refused("LimitExceededException", contains="Limit: 2"):
            Queue.create(kinesis, "orders")
        with k.refused("LimitExceededException", contains="Limit: 2"):
            kinesis.register_stream_consumer(StreamARN=k.stream_arn("orders"), ConsumerName="two")
        queue.put(*[b"x"] * 30, key="one shard")
        assert [queue.acknowledge(queue.take(1, Limit=1)) for _ in range(30)] == [(1, [])] * 30
        with k.refused("LimitExceededException", contains="Rate exceeded"):
            for _ in range(200):
                kinesis.list_queues()
