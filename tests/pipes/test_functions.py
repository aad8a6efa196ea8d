"""Handlers for AWS Lambda, unchanged and run by AWS's own runtime client."""

from __future__ import annotations

import json
import subprocess

import pytest

from harness import kinesis as k
from harness.kinesis import eventually, read_all
from harness.ports import free_port
from harness.server import Server, binary

#: Writes what it has processed to a file, and fails as the records say.
HANDLER = """
import base64, os, time

def handler(event, context):
    failures = []
    with open(os.environ["SEEN"], "a") as seen:
        for record in event["Records"]:
            data = base64.b64decode(record["kinesis"]["data"]).decode()
            if data == "poison":
                raise ValueError("poison")
            if data == "refused":
                return {"batchItemFailures": [{"itemIdentifier": record["kinesis"]["sequenceNumber"]}]}
            if data == "slow" and not os.path.exists("slow"):
                open("slow", "w").close()
                time.sleep(60)
            print(record["kinesis"]["partitionKey"], data, file=seen, flush=True)
"""
#: Responds a second after it has written.
SLOW_HANDLER = HANDLER + "    time.sleep(1)\n"


def put(kinesis, stream: str, *data: str, key: str = "k") -> list[str]:
    records = [{"Data": text.encode(), "PartitionKey": key} for text in data]
    results = kinesis.put_records(StreamName=stream, Records=records)["Records"]
    return [result["SequenceNumber"] for result in results]


def function_pipe(stream: str, settings: str = "") -> str:
    return f"""
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: {stream}}}
spec:
  stream: {stream}
  to: {{function: {{timeout: 10s}}}}
{settings}
"""


@pytest.mark.core
def test_an_unchanged_handler_gets_all_records_in_order(kinesis, make_stream, start_pipe, start_function):
    stream = make_stream(2)
    for start in range(0, 1000, 500):
        records = [{"Data": str(number).encode(), "PartitionKey": f"key-{number % 7}"} for number in range(start, start + 500)]
        kinesis.put_records(StreamName=stream, Records=records)
    pipe = start_pipe(None, stream)
    function = start_function(HANDLER, pipe.runtime_api)
    eventually(lambda: len(function.seen()) == 1000, seconds=60, what="all records")
    by_key: dict[str, list[int]] = {}
    for line in function.seen():
        key, number = line.split()
        by_key.setdefault(key, []).append(int(number))
    assert by_key == {f"key-{key}": list(range(key, 1000, 7)) for key in range(7)}


@pytest.mark.core
def test_each_key_keeps_its_order_and_its_checkpoint_through_a_split_and_a_merge(
    kinesis, make_stream, start_pipe, start_function
):
    stream, keys, seen = make_stream(), [f"key-{it}" for it in range(10)], []
    shard = "shardId-{:012}".format

    def put_numbers(numbers: range) -> None:
        records = [{"Data": str(number), "PartitionKey": key} for number in numbers for key in keys]
        assert kinesis.put_records(StreamName=stream, Records=records)["FailedRecordCount"] == 0

    def deliver(total: int) -> None:
        # A parent needs many small batches, which a child would overtake.
        pipe = start_pipe(function_pipe(stream, "  batch: {records: 5}"))
        function = start_function(HANDLER, pipe.runtime_api)
        eventually(lambda: len(seen + function.seen()) >= total * len(keys), what="all records", details=pipe.log)
        pipe.stop()
        seen.extend(line.split() for line in function.seen())
        for key in keys:
            assert [int(number) for its_key, number in seen if its_key == key] == list(range(total))

    put_numbers(range(30))
    kinesis.split_shard(StreamName=stream, ShardToSplit=shard(0), NewStartingHashKey=str(2**127))
    k.wait_active(kinesis, stream)
    put_numbers(range(30, 40))
    deliver(40)
    put_numbers(range(40, 70))
    kinesis.merge_shards(StreamName=stream, ShardToMerge=shard(1), AdjacentShardToMerge=shard(2))
    k.wait_active(kinesis, stream)
    put_numbers(range(70, 80))
    deliver(80)


@pytest.mark.core
def test_a_stopped_pipe_continues_at_its_position(kinesis, make_stream, start_pipe, start_function):
    stream = make_stream()
    put(kinesis, stream, "1", "2")
    pipe = start_pipe(None, stream)
    function = start_function(HANDLER, pipe.runtime_api)
    eventually(lambda: function.seen() == ["k 1", "k 2"], what="two records")
    pipe.stop()
    function.kill()
    put(kinesis, stream, "3")
    pipe = start_pipe(None, stream)
    function = start_function(HANDLER, pipe.runtime_api)
    eventually(lambda: function.seen() == ["k 3"], what="the third record")


def test_the_stop_of_a_pipe_lets_a_call_end(kinesis, make_stream, start_pipe, start_function):
    stream = make_stream()
    pipe = start_pipe(None, stream)
    function = start_function(SLOW_HANDLER, pipe.runtime_api)
    put(kinesis, stream, "1")
    eventually(function.seen, what="the call")
    pipe.stop()
    assert "1 records sent" in pipe.log()


def test_the_stop_of_a_server_lets_a_call_end(start_function, tmp_path):
    folder, runtime_api = tmp_path / "manifests", f"127.0.0.1:{free_port()}"
    folder.mkdir()
    stream = "apiVersion: anabranch.dev/v1alpha1\nkind: DataStream\nmetadata: {name: orders}\nspec: {}\n---"
    (folder / "all.yaml").write_text(stream + function_pipe("orders"))
    with Server("--manifests", str(folder), "--runtime-api", runtime_api) as server:
        function = start_function(SLOW_HANDLER, runtime_api)
        put(k.client(server), "orders", "1")
        eventually(function.seen, what="the call")
        assert server.stop() == 0
        function.kill()
        put(k.client(server.start()), "orders", "2")
        assert eventually(start_function(HANDLER, runtime_api).seen, what="the next call") == ["k 2"]


@pytest.mark.core
def test_a_poisonous_record_goes_to_the_failure_stream_and_is_sent_again(
    server, kinesis, make_stream, start_pipe, start_function
):
    stream, failures = make_stream(), make_stream()
    numbers = put(kinesis, stream, "1", "2", "poison", "3", "refused", "4")
    settings = f"  retry: {{attempts: 1}}\n  onFailure: {{stream: {failures}}}"
    pipe = start_pipe(function_pipe(stream, settings))
    function = start_function(HANDLER, pipe.runtime_api)
    eventually(lambda: function.seen()[-1:] == ["k 4"], what="the last record")
    assert [line for line in dict.fromkeys(function.seen())] == ["k 1", "k 2", "k 3", "k 4"]
    iterator = kinesis.get_shard_iterator(StreamName=failures, ShardId="shardId-000000000000", ShardIteratorType="TRIM_HORIZON")[
        "ShardIterator"
    ]
    records = [json.loads(it["Data"]) for it in kinesis.get_records(ShardIterator=iterator)["Records"]]
    infos = [record["KinesisBatchInfo"] for record in records]
    assert [(info["startSequenceNumber"], info["batchSize"]) for info in infos] == [(numbers[2], 1), (numbers[4], 1)]
    assert {record["requestContext"]["condition"] for record in records} == {"RetryAttemptsExhausted"}
    assert records[0]["responseContext"]["errorMessage"] == "ValueError: poison"
    payload = json.loads(records[0]["payload"])
    assert payload["Records"][0]["kinesis"]["sequenceNumber"] == numbers[2]
    # After a correction of the function, its records are sent again.
    function.kill()
    corrected = start_function(HANDLER.replace('"poison"', '""').replace('"refused"', '""'), pipe.runtime_api)
    replay = [binary(), "pipe", "replay", stream, "--all", "--endpoint-url", server.endpoint]
    assert subprocess.check_output(replay, text=True).startswith("2 delivered")
    again = ["k poison", "k refused"]
    # The kill can come before the response for the last record.
    eventually(lambda: corrected.seen() in (again, ["k 4", *again]), what="the dead-lettered records")


#: The format of Amazon Data Firehose.
TRANSFORMATION = """
import base64

def handler(event, context):
    records = []
    for record in event["records"]:
        data = base64.b64decode(record["data"]).decode()
        result = {"skip": "Dropped", "bad": "ProcessingFailed"}.get(data, "Ok")
        changed = base64.b64encode(data.upper().encode()).decode()
        records.append({"recordId": record["recordId"], "result": result, "data": changed})
    return {"records": records}
"""


@pytest.mark.core
def test_a_function_changes_records_before_they_are_sent(kinesis, make_stream, start_pipe, start_function):
    stream, copy, failures = make_stream(), make_stream(), make_stream()
    numbers = put(kinesis, stream, "a", "skip", "b", "bad", "c")
    manifest = f"""
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: {stream}}}
spec:
  stream: {stream}
  transform: {{}}
  retry: {{attempts: 0}}
  onFailure: {{stream: {failures}}}
  to: {{stream: {{name: {copy}}}}}
"""
    pipe = start_pipe(manifest)
    start_function(TRANSFORMATION, pipe.runtime_api)
    shard = "shardId-000000000000"
    changed = read_all(kinesis, copy, shard, at_least=3)
    assert [(it["PartitionKey"], it["Data"]) for it in changed] == [("k", b"A"), ("k", b"B"), ("k", b"C")]
    (failed,) = read_all(kinesis, failures, shard, at_least=1)
    assert json.loads(failed["Data"])["KinesisBatchInfo"]["startSequenceNumber"] == numbers[3]


def test_a_record_that_blocks_its_shard_is_named_with_the_error(kinesis, make_stream, start_pipe, start_function):
    stream = make_stream()
    numbers = put(kinesis, stream, "1", "poison", "2")
    pipe = start_pipe(None, stream)
    function = start_function(HANDLER, pipe.runtime_api)
    pipe.wait_for(f"shardId-000000000000 is blocked at record {numbers[1]} since ")
    pipe.wait_for("ValueError: poison")
    assert "k 2" not in function.seen()


def test_a_handler_that_hangs_or_dies_gets_its_records_again(kinesis, make_stream, start_pipe, start_function):
    stream = make_stream()
    put(kinesis, stream, "slow", "1")
    pipe = start_pipe(function_pipe(stream))
    function = start_function(HANDLER, pipe.runtime_api)
    eventually(lambda: (function.directory / "slow").exists(), what="the handler hangs")
    # As Kubernetes does when the health check of the Runtime API fails.
    function.kill()
    function.start()
    eventually(lambda: function.seen() == ["k slow", "k 1"], what="both records")


@pytest.mark.core
def test_records_that_match_no_filter_are_skipped(kinesis, make_stream, start_pipe, start_function):
    stream = make_stream()
    put(kinesis, stream, '{"type": "cash"}', '{"type": "card", "id": 7}', "no JSON")
    pipe = start_pipe(function_pipe(stream, "  filter: [{data: {type: [card]}}]"))
    function = start_function(HANDLER, pipe.runtime_api)
    eventually(lambda: function.seen() == ['k {"type": "card", "id": 7}'], what="one record")
