"""Rows of an Iceberg table with the reference REST catalog, read by PyIceberg. Each record is there once."""

from __future__ import annotations

import json
import re
import uuid
from collections.abc import Iterator
from pipes.deliveries import Delivery
from pipes.programs import IcebergCatalog, Store, wait_until_stable

import pytest
from pyiceberg.partitioning import PartitionField, PartitionSpec
from pyiceberg.schema import Schema
from pyiceberg.transforms import IdentityTransform
from pyiceberg.types import BinaryType, IntegerType, LongType, NestedField, StringType, TimestamptzType, UUIDType

from harness.kinesis import eventually

SCHEMA = Schema(
    NestedField(1, "id", LongType(), required=True),
    NestedField(2, "kind", StringType()),
    NestedField(3, "at", TimestamptzType()),
)
BY_KIND = PartitionSpec(PartitionField(source_id=2, field_id=1000, transform=IdentityTransform(), name="kind"))


@pytest.fixture(scope="module")
def catalog() -> Iterator[IcebergCatalog]:
    with Store() as store, IcebergCatalog(store) as running:
        yield running


def pipe(catalog: IcebergCatalog, stream: str, table: str, settings: str = "") -> str:
    return f"""
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: {stream}}}
spec: {{stream: {stream}, batch: {{window: 300ms}}, {settings} to: {{iceberg: {{catalog: '{catalog.url}', table: {table}}}}}}}
"""


def put(kinesis, stream: str, numbers: range) -> None:
    documents = [{"id": n, "kind": f"k{n % 3}", "at": "2026-01-31T12:00:00Z", "other": [n]} for n in numbers]
    records = [{"Data": json.dumps(it).encode(), "PartitionKey": str(it["id"])} for it in documents]
    kinesis.put_records(StreamName=stream, Records=records)


def test_each_record_is_one_row(kinesis, make_stream, start_pipe, catalog):
    """Kills the pipe again and again while it commits."""
    stream, total = make_stream(2), 4_000
    catalog.create("web.clicks", SCHEMA, partition_spec=BY_KIND)
    manifest = pipe(catalog, stream, "web.clicks")
    count = lambda: len(catalog.rows("web.clicks"))  # noqa: E731
    process = start_pipe(manifest)
    for start in range(0, total, 500):
        put(kinesis, stream, range(start, start + 500))
        if start in (0, 2000):
            before = count()
            eventually(lambda before=before: count() > before, what=f"more rows: {process.log()}")
            process.kill()
            process = start_pipe(manifest)
    eventually(lambda: count() >= total, seconds=120, what="all records")
    assert wait_until_stable(count) == total
    rows = catalog.rows("web.clicks")
    assert sorted(row["id"] for row in rows) == list(range(total))
    assert {(row["kind"], row["at"].isoformat()) for row in rows} == {(f"k{n}", "2026-01-31T12:00:00+00:00") for n in range(3)}
    # Later releases recognise a commit by this property: its form never changes.
    for snapshot in catalog.client.load_table("web.clicks").snapshots():
        assert re.fullmatch(stream + r"/\d{8}T\d{6}Z-[0-9a-f]{8}", snapshot.summary["anabranch.files"])


# Each process of the tests starts a catalog of its own.
@pytest.mark.nightly
def test_a_record_that_does_not_fit_the_schema_is_given_up(kinesis, make_stream, start_pipe, catalog):
    stream, failures = make_stream(), make_stream()
    catalog.create("web.numbers", SCHEMA)
    for data in ('{"id": 1}', '{"id": "one"}', '{"kind": "no id"}', '{"other": 1}', '{"id": 2}'):
        kinesis.put_record(StreamName=stream, PartitionKey="k", Data=data.encode())
    settings = f"retry: {{attempts: 0}}, onFailure: {{stream: {failures}}},"
    start_pipe(pipe(catalog, stream, "web.numbers", settings))
    eventually(lambda: sorted(row["id"] for row in catalog.rows("web.numbers")) == [1, 2], what="two rows")


@pytest.mark.nightly
def test_a_missing_table_is_named(kinesis, make_stream, start_pipe, catalog):
    stream = make_stream()
    process = start_pipe(pipe(catalog, stream, "web.missing"))
    process.wait_for("the table web.missing does not exist: create it")


@pytest.mark.nightly
def test_any_partition_value_can_be_scanned(kinesis, make_stream, start_pipe, catalog):
    delivery = Delivery(kinesis, make_stream, start_pipe)
    catalog.create("web.zones", SCHEMA, partition_spec=BY_KIND)
    kinds = ["Europe/Berlin", "München", "12:00", "a@b c", "100%", "..", "", None, "x" * 1100]
    delivery.put({"id": number, "kind": kind} for number, kind in enumerate(kinds))
    delivery.start({"iceberg": {"catalog": catalog.url, "table": "web.zones"}})
    rows = delivery.wait(lambda: catalog.rows("web.zones"), len(kinds))
    assert [row["kind"] for row in sorted(rows, key=lambda row: row["id"])] == kinds


@pytest.mark.nightly
def test_new_and_widened_columns_are_noticed(kinesis, make_stream, start_pipe, catalog):
    delivery, key = Delivery(kinesis, make_stream, start_pipe), uuid.uuid4()
    columns = NestedField(1, "n", IntegerType()), NestedField(2, "key", UUIDType()), NestedField(3, "bytes", BinaryType())
    catalog.create("web.changing", Schema(*columns))
    delivery.put([{"n": 1, "key": str(key), "bytes": "/wA="}])
    delivery.start({"iceberg": {"catalog": catalog.url, "table": "web.changing"}})
    read = lambda: sorted(catalog.rows("web.changing"), key=lambda row: row["n"])  # noqa: E731
    assert delivery.wait(read, 1) == [{"n": 1, "key": key, "bytes": b"\xff\x00"}]
    with catalog.client.load_table("web.changing").update_schema() as update:
        update.add_column("added", IntegerType())
    delivery.put([{"n": 2, "added": "misfit"}, {"n": 3, "added": 3}])
    delivery.wait(read, 3)
    with catalog.client.load_table("web.changing").update_schema() as update:
        update.update_column("n", LongType())
    delivery.put([{"n": 2**40}])
    assert [(row["n"], row["added"]) for row in delivery.wait(read, 4)] == [(1, None), (3, 3), (2**40, None)]
