"""Records that the Kinesis Producer Library packs into one arrive as the records that they were."""

from __future__ import annotations

import json
from pipes import kpl

import pytest
from aws_kinesis_agg.aggregator import AggRecord, RecordAggregator

from harness.kinesis import eventually, read_all, shards

#: Doubles even numbers, and drops the others.
TRANSFORMATION = """
import base64, json

def handler(event, context):
    records = []
    for record in event["records"]:
        number = json.loads(base64.b64decode(record["data"]))["id"]
        data = base64.b64encode(json.dumps({"id": number * 2}).encode()).decode()
        records.append({"recordId": record["recordId"], "result": "Dropped" if number % 2 else "Ok", "data": data})
    return {"records": records}
"""


def put(kinesis, stream: str, numbers: range) -> None:
    aggregator = RecordAggregator()
    for number in numbers:
        aggregator.add_user_record(f"key-{number}", json.dumps({"id": number}).encode())
    partition_key, explicit_hash_key, data = aggregator.clear_and_get().get_contents()
    kinesis.put_record(StreamName=stream, PartitionKey=partition_key, ExplicitHashKey=explicit_hash_key, Data=data)


def pipe(stream: str, settings: str) -> str:
    return f"""
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: {stream}}}
spec: {{stream: {stream}, {settings}}}
"""


def test_packed_records_are_filtered_changed_and_written_as_rows(kinesis, make_stream, start_pipe, start_function, postgres):
    stream = make_stream()
    postgres.query("CREATE TABLE packed (id int PRIMARY KEY)")
    put(kinesis, stream, range(100))
    kinesis.put_record(StreamName=stream, PartitionKey="k", Data=b'{"id": 1000}')
    settings = "filter: [{data: {id: [{numeric: ['>=', 50]}]}}], transform: {}"
    target = f"to: {{postgresql: {{url: '{postgres.url}', table: packed}}}}"
    process = start_pipe(pipe(stream, f"{settings}, {target}"))
    start_function(TRANSFORMATION, process.runtime_api)
    rows = lambda: [row[0] for row in postgres.query("SELECT id FROM packed ORDER BY id")]  # noqa: E731
    eventually(lambda: 2000 in rows(), what="the last record")
    assert rows() == [*range(100, 200, 4), 2000]


@pytest.mark.parametrize(("source_shards", "copy_shards", "rounds"), [(3, 4, 1), (1, 3, 2)])
def test_the_kcl_gets_all_records_of_a_copy(kinesis, make_stream, start_pipe, source_shards, copy_shards, rounds):
    stream, copy = make_stream(source_shards), make_stream(copy_shards)
    members = kpl.members(600, rounds)
    kpl.put_by_shard(kinesis, stream, members[:700])
    kpl.put_by_shard(kinesis, stream, members[700:])
    start_pipe(pipe(stream, f"to: {{stream: {{name: {copy}}}}}"))
    eventually(lambda: len(kpl.read_as_kcl(kinesis, copy)) >= len(members), what="all records")
    assert kpl.read_as_kcl(kinesis, copy) == kpl.by_key(members)


def test_the_members_of_a_key_stay_packed_and_keep_their_explicit_hash_key(kinesis, make_stream, start_pipe):
    stream, copy = make_stream(), make_stream(2)
    aggregate = AggRecord()
    for data, hash_key in [(b"1", 0), (b"2", 2**127), (b"3", 2**127)]:
        aggregate.add_user_record("k", data, str(hash_key))
    kinesis.put_record(StreamName=stream, PartitionKey="a", Data=aggregate.get_contents()[2])
    start_pipe(pipe(stream, f"to: {{stream: {{name: {copy}}}}}"))
    found = [
        [kpl.unpack(shard, it) for it in read_all(kinesis, copy, shard["ShardId"], at_least=1)] for shard in shards(kinesis, copy)
    ]
    assert found == [[[("k", b"1")]], [[("k", b"2"), ("k", b"3")]]]
