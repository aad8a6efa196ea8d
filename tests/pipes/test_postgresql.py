"""Each record is in the table exactly once, whatever is killed."""

from __future__ import annotations

import json
import threading
from pipes.workers import call, crash

import pytest

from harness.kinesis import eventually, unique_name
from harness.waiting import wait_until_stable


def pipe_to(url: str, stream: str, table: str) -> str:
    return f"""
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: {stream}}}
spec:
  stream: {stream}
  to: {{postgresql: {{url: "{url}", table: {table}}}}}
"""


@pytest.fixture
def table(postgres) -> str:
    name = unique_name("t").replace("-", "_")
    postgres.query(f"CREATE TABLE {name} (id bigint, name text, at timestamptz DEFAULT now(), extra jsonb)")
    return name


def put(kinesis, stream: str, *records: dict | str) -> None:
    data = [record if isinstance(record, str) else json.dumps(record) for record in records]
    kinesis.put_records(StreamName=stream, Records=[{"Data": text.encode(), "PartitionKey": text[:200]} for text in data])


def test_fields_become_columns(kinesis, make_stream, start_pipe, postgres, table):
    stream = make_stream()
    first = {"id": 1, "name": 'Ä "q"', "extra": {"a": [1]}, "unknown": 5}
    put(kinesis, stream, first, {"id": 2}, {"id": 3, "at": "2026-01-31T12:00:00Z"})
    start_pipe(pipe_to(postgres.url, stream, table))
    count = lambda: postgres.query(f"SELECT count(*) FROM {table}")[0][0]  # noqa: E731
    eventually(lambda: count() == 3, what="three rows")
    rows = postgres.query(f"SELECT id, name, at > '2026-02-01', extra FROM {table} ORDER BY id")
    assert rows == [(1, 'Ä "q"', True, {"a": [1]}), (2, None, True, None), (3, None, False, None)]


def test_a_record_that_does_not_fit_is_named_and_the_others_of_its_batch_are_written(
    kinesis, make_stream, start_pipe, postgres, table
):
    stream = make_stream()
    put(kinesis, stream, {"id": 1}, {"id": "seven"}, {"id": 2})
    pipe = start_pipe(pipe_to(postgres.url, stream, table))
    pipe.wait_for('invalid input syntax for type bigint: "seven"')
    assert postgres.query(f"SELECT id FROM {table}") == [(1,)]


def test_a_discarded_record_is_counted_before_the_database_passes_it(server, kinesis, make_stream, start_pipe, postgres, table):
    stream = make_stream()
    put(kinesis, stream, {"id": "seven"}, {"id": 2})
    start_pipe(pipe_to(postgres.url, stream, table) + "  retry: {attempts: 0}\n")
    eventually(lambda: postgres.query(f"SELECT id FROM {table}") == [(2,)], what="the row behind the discarded record")
    (totals,) = call(server, "ListPipeState", Prefixes=[f"totals/{stream}/"])["Entries"].values()
    assert totals["records"]["Discarded"] == 1


def test_a_wrong_table_says_what_to_do(kinesis, make_stream, start_pipe, postgres):
    stream = make_stream()
    put(kinesis, stream, {"id": 1})
    pipe = start_pipe(pipe_to(postgres.url, stream, "missing"))
    pipe.wait_for('relation "missing" does not exist: create it, with a column for each field')


def test_no_record_is_lost_or_written_twice(kinesis, make_stream, start_pipe, postgres, table):
    """Kills the pipe and the database, and splits a shard, under load."""
    stream, total = make_stream(2), 30_000
    manifest = pipe_to(postgres.url, stream, table)

    def produce() -> None:
        for start in range(0, total, 500):
            put(kinesis, stream, *({"id": number} for number in range(start, start + 500)))

    producer = threading.Thread(target=produce)
    producer.start()
    count = lambda: postgres.query(f"SELECT count(*) FROM {table}")[0][0]  # noqa: E731
    pipe = start_pipe(manifest)
    eventually(lambda: count() > 0, seconds=60, what="the first rows")
    kinesis.split_shard(StreamName=stream, ShardToSplit="shardId-000000000000", NewStartingHashKey=str(2**126))
    for _ in range(3):
        crash(pipe, stream)
        pipe = start_pipe(manifest)
        before = count()
        eventually(lambda before=before: count() > before or count() == total, seconds=60, what="more rows")
    postgres.stop()
    postgres.start()
    producer.join()
    eventually(lambda: count() >= total, seconds=120, what="all rows")
    assert wait_until_stable(count) == total
    assert postgres.query(f"SELECT count(DISTINCT id), min(id), max(id) FROM {table}") == [(total, 0, total - 1)]
