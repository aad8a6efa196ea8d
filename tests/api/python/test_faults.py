"""The rules with which a test makes a single server fail."""

from __future__ import annotations

import contextlib
import json
import signal
import time
from collections.abc import Iterator

import pytest
from botocore.exceptions import ClientError

from api.python.test_command_line import start
from api.python.test_queue_commands import output, run
from harness import kinesis as k
from harness.server import Server

SHARD = "shardId-000000000000"
THROTTLED = "ProvisionedThroughputExceededException"


@pytest.fixture(scope="module")
def faulty() -> Iterator[Server]:
    with Server("--allow-faults") as server:
        yield server


@pytest.fixture
def client(faulty):
    return k.client(faulty)


def create(client) -> str:
    name = k.unique_name()
    client.create_stream(StreamName=name, ShardCount=1)
    k.wait_active(client, name)
    return name


def stored(client, name: str) -> list[bytes]:
    return [it["Data"] for it in k.read_stream(client, name)[SHARD]]


def put_batch(client, name: str, keys) -> list[bool]:
    """Whether each record has failed."""
    result = client.put_records(StreamName=name, Records=[{"PartitionKey": key, "Data": key} for key in keys])
    failed = [it.get("ErrorCode") == THROTTLED for it in result["Records"]]
    assert result["FailedRecordCount"] == sum(failed)
    return failed


@pytest.mark.parametrize(
    ("fault", "error", "kept"),
    [("throttle", THROTTLED, []), ("error", "InternalFailure", []), ("error-after-store", "InternalFailure", [b"hit"] * 2)],
)
def test_a_rule_fails_its_count_of_calls_on_its_stream(faulty, client, fault, error, kept):
    name, other = create(client), create(client)
    output(faulty, "faults", "add", name, fault, "--operation=PutRecord", "--count=2")
    client.put_record(StreamName=other, PartitionKey="a", Data=b"other")
    assert stored(client, name) == []
    assert "0 of 2 injected" in output(faulty, "status", name)
    for _ in range(2):
        with k.refused(error):
            client.put_record(StreamName=name, PartitionKey="a", Data=b"hit")
    client.put_record(StreamName=name, PartitionKey="a", Data=b"later")
    assert stored(client, name) == [*kept, b"later"]
    assert "injected" not in output(faulty, "status", name)
    assert "2 of 2 injected" in output(faulty, "faults")


def test_the_retry_of_an_sdk_after_a_stored_put_makes_a_duplicate(faulty, client):
    name = create(client)
    output(faulty, "faults", "add", name, "error-after-store", "--count=1")
    retrying = k.client(faulty, retries={"mode": "standard", "total_max_attempts": 2})
    retrying.put_record(StreamName=name, PartitionKey="a", Data=b"x")
    assert stored(client, name) == [b"x", b"x"]


def test_a_put_that_stores_nothing_leaves_the_error_after_the_store_to_the_next(faulty, client):
    name = create(client)
    output(faulty, "faults", "add", name, "error-after-store", "--count=1")
    with k.refused("InvalidArgumentException"):
        client.put_record(StreamName=name, PartitionKey="a", Data=b"x", ExplicitHashKey="9" * 39)
    with k.refused("InternalFailure"):
        client.put_record(StreamName=name, PartitionKey="a", Data=b"y")
    assert stored(client, name) == [b"y"]


def test_rules_with_the_same_share_meet_different_calls(faulty, client):
    name = create(client)
    output(faulty, "faults", "add", name, "delay", "--delay=1ms", "--share=0.5")
    output(faulty, "faults", "add", name, "error", "--share=0.5")
    for _ in range(40):
        with contextlib.suppress(ClientError):
            put_batch(client, name, "a")
    delays, errors = (it["Injected"] for it in json.loads(output(faulty, "faults", "clear", name, "-o", "json")))
    assert delays != errors


def test_tail_skips_no_record_when_its_first_iterator_expires(faulty, client):
    name = create(client)
    output(faulty, "faults", "add", name, "throttle", "--operation=ListShards", "--count=1")
    output(faulty, "faults", "add", name, "throttle", "--operation=GetRecords")
    with start(faulty.endpoint, "tail", name, "--count=1") as tail:
        try:
            k.eventually(lambda: json.loads(output(faulty, "faults", "list", "-o", "json"))[-1]["Injected"], what="a read")
            client.put_record(StreamName=name, PartitionKey="a", Data=b"first")
            # No read may succeed between the rules.
            tail.send_signal(signal.SIGSTOP)
            output(faulty, "faults", "clear", name)
            output(faulty, "faults", "add", name, "expire-iterator", "--count=1")
            tail.send_signal(signal.SIGCONT)
            assert tail.communicate(timeout=30)[0] == b"first\n"
        finally:
            tail.kill()


@pytest.mark.parametrize("flags", [(), ("--fan-out=audit",)])
def test_tail_reads_to_the_end_after_an_internal_error(faulty, client, flags):
    name = create(client)
    client.put_record(StreamName=name, PartitionKey="a", Data=b"first")
    output(faulty, "faults", "add", name, "error", "--operation=GetRecords", "--operation=SubscribeToShard", "--count=2")
    assert output(faulty, "tail", name, "--from=trim-horizon", "--no-follow", *flags) == "first\n"
    assert json.loads(output(faulty, "faults", "list", "-o", "json"))[-1]["Injected"] == 2


def test_a_seed_decides_which_records_are_throttled(faulty, client):
    keys, outcomes = [str(number) for number in range(400)], []
    for seed in (1, 1, 2):
        name = create(client)
        output(faulty, "faults", "add", name, "throttle-records", "--share=0.25", f"--seed={seed}")
        outcomes.append(put_batch(client, name, keys))
        assert 60 < sum(outcomes[-1]) < 140
        assert stored(client, name) == [key.encode() for key, failed in zip(keys, outcomes[-1], strict=True) if not failed]
    assert outcomes[0] == outcomes[1] != outcomes[2]


def test_throttled_records_keep_the_order_of_their_key_and_a_rule_ends_when_it_is_cleared(faulty, client):
    name = create(client)
    output(faulty, "faults", "add", name, "throttle-records", "--count=1")
    assert put_batch(client, name, "aba") == [True, False, True]
    output(faulty, "faults", "add", name, "throttle-records")
    assert put_batch(client, name, "cd") == [True, True]
    output(faulty, "faults", "clear", name)
    assert put_batch(client, name, "e") == [False]
    assert stored(client, name) == [b"b", b"e"]


def test_an_expired_iterator_stays_expired_and_a_delayed_call_succeeds(faulty, client):
    name = create(client)
    output(faulty, "faults", "add", name, "expire-iterator", "--count=1")
    iterator = k.iterator(client, name)
    for _ in range(2):
        with k.refused("ExpiredIteratorException"):
            client.get_records(ShardIterator=iterator)
    output(faulty, "faults", "add", name, "delay", "--delay=300ms", "--operation=GetRecords")
    began = time.monotonic()
    assert client.get_records(ShardIterator=k.iterator(client, name))["Records"] == []
    assert time.monotonic() - began >= 0.3


def test_an_open_subscription_ends_after_its_next_event(faulty, client):
    name = create(client)
    arn = client.register_stream_consumer(StreamARN=k.stream_arn(name), ConsumerName="app")["Consumer"]["ConsumerARN"]
    k.eventually(lambda: client.describe_stream_consumer(ConsumerARN=arn)["ConsumerDescription"]["ConsumerStatus"] == "ACTIVE")
    events = client.subscribe_to_shard(ConsumerARN=arn, ShardId=SHARD, StartingPosition={"Type": "LATEST"})["EventStream"]
    output(faulty, "faults", "add", name, "end-subscription", "--count=1")
    client.put_record(StreamName=name, PartitionKey="a", Data=b"last")
    assert list(events)[-1]["SubscribeToShardEvent"]["ContinuationSequenceNumber"]
    assert [it["Injected"] for it in json.loads(output(faulty, "faults", "clear", name, "-o", "json"))] == [1]


def test_a_new_stream_of_the_same_name_has_no_rules(faulty, client):
    name = create(client)
    output(faulty, "faults", "add", name, "error")
    client.delete_stream(StreamName=name)
    k.wait_gone(client, name)
    client.create_stream(StreamName=name, ShardCount=1)
    k.wait_active(client, name)
    assert put_batch(client, name, "a") == [False]
    assert name not in output(faulty, "faults")


def test_a_rule_that_would_do_nothing_is_rejected(faulty, client, server):
    name = create(client)
    for arguments, error in (
        (("missing", "error"), "missing does not exist"),
        ((name, "expire-iterator", "--operation=PutRecord"), "not for PutRecord, but for GetRecords"),
        ((name, "error", "--count=0"), "at least 1"),
        ((name, "error", "--share=10"), "at most 1"),
        ((name, "error", "--share=NaN"), "a number such as"),
        ((name, "error", "--delay=1s"), "Only the fault"),
        ((name, "delay"), "--delay"),
    ):
        done = run(faulty, "faults", "add", *arguments)
        assert done.returncode != 0 and error in done.stderr, done.stderr
    assert name not in output(faulty, "faults")
    assert "--allow-faults" in run(server, "faults", "add", name, "error").stderr
