"""Two workers share a pipe: one Iceberg table, one set of inferred columns, and one replay."""

from __future__ import annotations

import contextlib
import itertools
import json
import threading
from collections.abc import Callable, Iterator
from pipes.stand_ins import dead_letters_to, manifests, reasons
from pipes.test_dead_letters import ids, to_table
from pipes.test_formats import listed, stored
from pipes.test_iceberg import BY_KIND, SCHEMA
from pipes.test_replay import KEYS, output, start_replay  # noqa: F401
from pipes.test_s3 import store  # noqa: F401
from pipes.workers import call

import pytest

from harness.kinesis import eventually
from harness.waiting import wait_until_stable

pytestmark = pytest.mark.nightly

# A file pipe gets a second worker only if it fills its batches.
SMALL_FILES = {"records": 20, "window": "3s"}


def put(kinesis, stream: str, shard: int, document: dict) -> None:
    """Into one of two shards."""
    kinesis.put_record(StreamName=stream, PartitionKey="k", ExplicitHashKey=str(shard * (2**128 - 1)), Data=json.dumps(document))


@contextlib.contextmanager
def producing(kinesis, stream: str, document: Callable[[int], dict]) -> Iterator[list[int]]:
    """Even numbers go to the first shard, and odd ones to the second."""
    is_done, numbers = threading.Event(), []

    def produce() -> None:
        for number in itertools.takewhile(lambda _: not is_done.wait(0.01), itertools.count()):
            put(kinesis, stream, number % 2, document(number))
            numbers.append(number)

    producer = threading.Thread(target=produce)
    producer.start()
    try:
        yield numbers
    finally:
        is_done.set()
        producer.join()


def wait_for_workers(server, pipe: str, count: int) -> None:
    def is_settled() -> bool:
        positions = call(server, "ListPipeState", Prefixes=[f"position/{pipe}/"])["Entries"].values()
        return len({it["owner"] for it in positions}) == count and listed(server, pipe)["State"].startswith("running")

    eventually(is_settled, seconds=120, pause=0.2, what=f"{count} workers")


def test_iceberg_gets_each_record_once_through_a_kill(server, kinesis, make_stream, start_pipe, catalog):
    stream, table = make_stream(2), "web.spread"
    catalog.create(table, SCHEMA, partition_spec=BY_KIND)
    manifest = manifests({stream: {"batch": SMALL_FILES, "to": {"iceberg": {"catalog": catalog.url, "table": table}}}})
    processes = [start_pipe(manifest) for _ in range(2)]
    with producing(kinesis, stream, lambda number: {"id": number, "kind": "a"}) as numbers:
        wait_for_workers(server, stream, 2)
        eventually(lambda: stored(server, f"file/{stream}"), what="a commit in progress")
        processes.pop().kill()

    def committed() -> int:
        return int(catalog.client.load_table(table).current_snapshot().summary["total-records"])

    eventually(lambda: committed() >= len(numbers), seconds=240, pause=0.5, what="all records")
    assert wait_until_stable(committed) == len(numbers)
    assert sorted(row["id"] for row in catalog.rows(table)) == numbers


def test_workers_that_infer_different_types_change_no_value(server, kinesis, make_stream, start_pipe, store):  # noqa: F811
    stream, failures, is_spread, documents = make_stream(2), make_stream(), threading.Event(), []
    s3 = {"bucket": "records", "endpoint": f"http://127.0.0.1:{store.port}", "credentials": "keys", "format": "Parquet"}
    manifest = manifests({stream: {"batch": SMALL_FILES, "to": {"s3": s3}, **dead_letters_to(failures)}}, keys=KEYS)
    # What the first and the second shard have.
    fields = {"price": (19, 19.99), "code": (7, "x7"), "large": (2**53 + 1, 0.5), "shape": ({"a": 1}, [2]), "flag": (True, 3)}

    def document(number: int) -> dict:
        new = {name: values[number % 2] for name, values in fields.items()} | {f"only{number % 2}": number}
        documents.append({"id": number} | (new if is_spread.is_set() else {}))
        return documents[-1]

    for _ in range(2):
        start_pipe(manifest)
    with producing(kinesis, stream, document) as numbers:
        wait_for_workers(server, stream, 2)
        is_spread.set()
        end = len(numbers) + 200
        eventually(lambda: len(numbers) > end, what="several files of each worker")
    count = lambda: store.query("SELECT count(*) FROM read_parquet(FILES, union_by_name = true)")[0][0]  # noqa: E731
    eventually(lambda: count() + len(reasons(kinesis, failures)) >= len(numbers), seconds=90, pause=0.5, what="all records")
    # The first file with a column decides its type, so the other worker rejects what does not fit.
    rejected = reasons(kinesis, failures)
    assert all("does not fit the column" in it for it in rejected), rejected
    rows = []
    for (name,) in store.query("SELECT file FROM glob(FILES)"):
        query = f"SELECT to_json(it) FROM read_parquet('{name}', hive_partitioning = false) AS it"
        rows += [json.loads(row) for (row,) in store.query(query)]

    def values(row: dict) -> dict:
        """A column of text has the JSON of other values."""
        parsed = {name: json.loads(it) if isinstance(it, str) and it != "x7" else it for name, it in row.items()}
        return {name: it for name, it in parsed.items() if it is not None}

    assert len({row["id"] for row in rows}) == len(rows) == len(documents) - len(rejected)
    assert all(values(row) == documents[row["id"]] for row in rows)
    assert {name for name, _ in stored(server, f"columns/{stream}")["columns"]} >= {"id", *fields}
    changed = store.query("SELECT name FROM parquet_schema(FILES) GROUP BY name HAVING count(DISTINCT type) > 1")
    assert not {name for (name,) in changed} & {"id", *fields}


def test_a_replay_has_the_dead_letters_of_both_workers(server, kinesis, make_stream, start_pipe, start_replay, postgres):  # noqa: F811
    stream, failures = make_stream(2), make_stream()
    postgres.query("CREATE TABLE shared (id int CONSTRAINT rejects CHECK (id % 3 <> 0))")
    for _ in range(2):
        start_pipe(manifests({stream: {"to": to_table(postgres, "shared"), **dead_letters_to(failures)}}))
    with producing(kinesis, stream, lambda number: {"id": number}) as numbers:
        wait_for_workers(server, stream, 2)
        postgres.query("ALTER TABLE shared DROP CONSTRAINT rejects")
        end = len(numbers) + 6
        eventually(lambda: {end, end + 1} <= set(ids(postgres, "shared")), what="later rows of both shards")
        assert "0 dead-lettered again" in output(start_replay(stream))
    eventually(lambda: len(ids(postgres, "shared")) >= len(numbers), what="all rows")
    assert ids(postgres, "shared") == numbers
    assert len(stored(server, f"layout/{stream}")["shares"]) == 2
