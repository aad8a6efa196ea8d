"""Rows of an Iceberg table with the reference REST catalog, read by PyIceberg. Each record is there once."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pipes.programs import IcebergCatalog, Store, wait_until_stable

import pytest
from pyiceberg.partitioning import PartitionField, PartitionSpec
from pyiceberg.schema import Schema
from pyiceberg.transforms import IdentityTransform
from pyiceberg.types import LongType, NestedField, StringType, TimestamptzType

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
