"""Receiving and acknowledging: visibility, dead letters, receipt handles, large records and CBOR."""

import re
import time

from api.python.queue_client import data, dead_after, entries
from harness import kinesis as k

INVALID = "InvalidArgumentException"
MIB = 1 << 20


def test_acknowledged_records_leave_the_queue_but_not_the_stream(kinesis, queue):
    values = [b"%02d" % number for number in range(25)]
    queue.put(*values)
    records = queue.take(25, Limit=7)
    assert data(records) == values
    assert len({it["RecordId"] for it in records}) == 25
    for record in records:
        assert re.fullmatch("[a-z0-9]{1,64}", record["RecordId"])
        assert (record["PartitionKey"], record["ReceiveCount"]) == (f"key-{int(record['Data'])}", 1)
        assert record["ApproximateArrivalTimestamp"] <= record["FirstReceiveTimestamp"]
    for start in range(0, 25, 10):
        batch = records[start : start + 10]
        response = kinesis.acknowledge_queue_records(QueueARN=queue.arn, Entries=entries(batch))
        assert (response["Successful"], response["Failed"]) == (entries(batch), [])
    assert queue.set_visibility(records[:2], 0) == (0, [INVALID] * 2)
    assert queue.receive() == []
    assert data([it for shard in k.read_stream(kinesis, queue.stream).values() for it in shard]) == values


def test_a_record_returns_when_its_visibility_ends(make_queue, on_demand):
    queue = make_queue(on_demand, QueueAttributes={"VisibilityTimeoutSeconds": 1})
    queue.put(b"a")
    began = time.monotonic()
    [first] = queue.take(1)
    [second] = queue.receive(WaitTimeSeconds=20, VisibilityTimeoutSeconds=600)
    assert 0.9 < time.monotonic() - began < 15
    assert second["ReceiptHandle"] != first["ReceiptHandle"]
    assert second == first | {"ReceiveCount": 2, "ReceiptHandle": second["ReceiptHandle"]}
    assert queue.set_visibility([second], 43_200) == (0, [INVALID]), "more than 12 hours from the receive"
    assert queue.receive(WaitTimeSeconds=2) == []
    assert queue.set_visibility([second], 0) == (1, [])
    assert queue.take(1)[0]["ReceiveCount"] == 3


def test_dead_letters_are_received_restored_and_acknowledged(server, make_queue, on_demand):
    queue = make_queue(on_demand, QueueAttributes=dead_after(2))
    queue.put(b"discard", b"restore", key="one shard")
    for count in (1, 2):
        # A receive that ended before the server has found the records would count as an empty one.
        records = queue.take(2, WaitTimeSeconds=20)
        assert [it["ReceiveCount"] for it in records] == [count] * 2
        assert queue.restore(records) == (0, [INVALID] * 2)
        assert queue.set_visibility(records, 0) == (2, [])
    assert queue.receive() == []
    letters = queue.take(2, dead=True)
    assert [it["ReceiveCount"] for it in letters] == [3, 3]
    assert queue.acknowledge(letters) == (0, [INVALID] * 2)
    assert queue.set_visibility(letters, 0, dead=True) == (2, [])
    discard, restore = sorted(queue.take(2, dead=True), key=lambda it: it["Data"])
    assert queue.acknowledge([discard], dead=True) == (1, [])
    assert queue.restore([restore, restore]) == (2, [])
    [again] = queue.take(1)
    assert (again["Data"], again["RecordId"], again["ReceiveCount"]) == (b"restore", restore["RecordId"], 1)
    assert queue.acknowledge([again]) == (1, [])
    assert queue.receive(dead=True) == []
    assert queue.counters(server) == {
        "received_records/normal": 5,
        "received_records/dead_letter": 4,
        "acknowledged_records/normal": 1,
        "acknowledged_records/dead_letter": 1,
        "empty_receives/normal": 1,
        "empty_receives/dead_letter": 1,
        "redelivered_records": 2,
        "restored_records": 1,
    }
    queue.delete()
    k.eventually(lambda: not queue.counters(server), seconds=20, what="the end of the queue's series")


def test_without_dead_letters_a_record_returns_until_they_are_switched_on(kinesis, make_queue, on_demand):
    attributes = {"VisibilityTimeoutSeconds": 0, "DeadLetterConfiguration": {"TargetType": "NONE"}}
    queue = make_queue(on_demand, QueueAttributes=attributes)
    queue.put(b"a")
    assert [queue.take(1)[0]["ReceiveCount"] for _ in range(8)] == list(range(1, 9))
    kinesis.update_queue(QueueARN=queue.arn, QueueAttributes=dead_after(3))
    assert queue.receive() == []
    assert data(queue.take(1, dead=True)) == [b"a"]


def test_damaged_and_foreign_handles_fail_alone_and_change_nothing(kinesis, make_queue, queue):
    other = make_queue(queue.stream)
    queue.put(b"a", b"b")
    (kept, done), foreign = queue.take(2), other.take(2)
    handle = kept["ReceiptHandle"]
    damaged = handle[:30] + ("B" if handle[30] == "A" else "A") + handle[31:]
    texts = ["garbage", "\u6f22", handle[:-4], damaged, k.iterator(kinesis, queue.stream)]
    invalid = [{"ReceiptHandle": it} for it in texts] + entries(foreign)
    assert queue.set_visibility(invalid, 0) == (0, [INVALID] * 7)
    response = kinesis.acknowledge_queue_records(QueueARN=queue.arn, Entries=invalid + entries([done]))
    assert response["Successful"] == entries([done])
    assert entries(response["Failed"]) == invalid
    assert all(it["ErrorCode"] == INVALID and it["ErrorMessage"] for it in response["Failed"])
    assert queue.set_visibility([kept], 0) == (1, [])
    assert data(queue.take(1)) == [kept["Data"]]
    assert other.set_visibility(foreign, 0) == (2, [])


def test_an_old_handle_cannot_change_the_visibility_of_a_later_delivery(queue):
    queue.put(b"a")
    old = queue.take(1, VisibilityTimeoutSeconds=0)
    new = queue.take(1)
    assert queue.set_visibility(old, 0) == (0, [INVALID])
    assert queue.acknowledge(new) == (1, [])


def test_a_late_acknowledgement_counts_and_may_be_repeated(server, queue):
    queue.put(b"a")
    expired = queue.take(1, VisibilityTimeoutSeconds=0)
    assert queue.acknowledge(expired * 2) == (2, [])
    assert queue.counters(server)["acknowledged_records/normal"] == 1
    assert queue.acknowledge(expired) == (1, [])
    assert queue.receive() == []


def test_a_new_queue_with_an_old_name_starts_afresh(make_queue, queue):
    queue.put(b"a")
    old = queue.take(1)
    queue.delete()
    again = make_queue(queue.stream, QueueName=queue.name, position={"Type": "TRIM_HORIZON"})
    new = again.take(1)
    assert (again.arn != queue.arn, new[0]["ReceiveCount"]) == (True, 1)
    assert again.acknowledge(old) == (0, [INVALID])
    assert again.set_visibility(new, 0) == (1, [])


def test_a_response_has_at_most_10_mib_of_data(make_queue, make_stream):
    queue = make_queue(make_stream(StreamModeDetails={"StreamMode": "ON_DEMAND"}, MaxRecordSizeInKiB=10240))
    values = [b"", b"a" * (4 * MIB), b"b" * (4 * MIB), b"c" * (4 * MIB), b"d" * (10 * MIB - 100)]
    for value in values:
        queue.put(value, key="one shard")
    records = []
    while len(records) < len(values):
        batch = queue.receive(WaitTimeSeconds=20)
        assert batch and sum(len(it["Data"]) for it in batch) <= 10 * MIB
        records += batch
    assert data(records) == values
    assert {it["ReceiveCount"] for it in records} == {1}


def test_cbor(wire, queue):
    def call(action: str, **members) -> dict:
        response = wire.cbor(action, {"QueueARN": queue.arn, **members})
        assert response.status == 200, response.body
        return response.cbor()

    assert call("DescribeQueue")["QueueDescription"] == queue.describe()
    queue.put(b"\x00\xff")
    [record] = call("ReceiveQueueRecords")["QueueRecords"]
    assert record["Data"] == b"\x00\xff"
    assert record["ApproximateArrivalTimestamp"] <= record["FirstReceiveTimestamp"]
    assert call("AcknowledgeQueueRecords", Entries=entries([record])) == {"Successful": entries([record]), "Failed": []}
