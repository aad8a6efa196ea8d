"""Rows of an Iceberg table with the reference REST catalog, read by PyIceberg. Each record is there once."""

from __future__ import annotations

import contextlib
import http.client
import json
import re
import uuid
from pipes.deliveries import Delivery
from pipes.programs import IcebergCatalog
from pipes.stand_ins import Request, StandIn
from pipes.test_resumed_files import name_of_now, plan_up_to_now
from pipes.workers import call, crash

import pyarrow
import pyarrow.parquet
import pytest
from pyiceberg.partitioning import PartitionField, PartitionSpec
from pyiceberg.schema import Schema
from pyiceberg.transforms import DayTransform, IdentityTransform, TruncateTransform
from pyiceberg.types import BinaryType, DecimalType, IntegerType, LongType, NestedField, StringType, TimestamptzType, UUIDType

from harness.kinesis import eventually
from harness.waiting import wait_until_stable

SCHEMA = Schema(
    NestedField(1, "id", LongType(), required=True),
    NestedField(2, "kind", StringType()),
    NestedField(3, "at", TimestamptzType()),
)
BY_KIND = PartitionSpec(PartitionField(source_id=2, field_id=1000, transform=IdentityTransform(), name="kind"))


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
        # After the put, its rows may be there already.
        before = count() if start in (0, 2000) else None
        put(kinesis, stream, range(start, start + 500))
        if before is not None:
            eventually(lambda before=before: count() > before, what=f"more rows: {process.log()}")
            crash(process, stream)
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
def test_a_record_that_does_not_fit_the_schema_is_dead_lettered(kinesis, make_stream, start_pipe, catalog):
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
def test_an_empty_or_long_partition_value_can_be_scanned(kinesis, make_stream, start_pipe, catalog):
    delivery = Delivery(kinesis, make_stream, start_pipe)
    catalog.create("web.zones", SCHEMA, partition_spec=BY_KIND)
    kinds = ["a@b c", "", None, "x" * 1100]
    delivery.put({"id": number, "kind": kind} for number, kind in enumerate(kinds))
    delivery.start({"iceberg": {"catalog": catalog.url, "table": "web.zones"}})
    rows = delivery.wait(lambda: catalog.rows("web.zones"), len(kinds))
    assert [row["kind"] for row in sorted(rows, key=lambda row: row["id"])] == kinds


@pytest.mark.nightly
def test_a_commit_changes_no_setting_and_no_other_reference(kinesis, make_stream, start_pipe, catalog):
    delivery, name = Delivery(kinesis, make_stream, start_pipe), "web.kept"
    catalog.create(name, Schema(NestedField(1, "id", LongType())), properties={"owner": "sales"})
    table = catalog.client.load_table(name)
    table.append(pyarrow.table({"id": [0]}))
    first = table.current_snapshot().snapshot_id
    retention = {"max_ref_age_ms": 10**12, "max_snapshot_age_ms": 10**11, "min_snapshots_to_keep": 100}
    table.manage_snapshots().create_branch(first, "main", **retention).create_tag(first, "audit").commit()
    before = table.refresh().metadata.model_dump()
    assert before["refs"]["main"]["min-snapshots-to-keep"] == 100

    delivery.put([{"id": 1}])
    delivery.start({"iceberg": {"catalog": catalog.url, "table": name}})
    eventually(lambda: ids(catalog, name) == [0, 1], what="the row")
    after = table.refresh().metadata.model_dump()
    after["refs"]["main"]["snapshot-id"] = first
    after["properties"] = {key: it for key, it in after["properties"].items() if not key.startswith("anabranch.files.")}
    of_snapshots = {"current-snapshot-id", "snapshots", "snapshot-log", "last-sequence-number", "last-updated-ms", "metadata-log"}
    assert {key for key in after if after[key] != before[key]} == of_snapshots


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


def expire_snapshots(catalog: IcebergCatalog, name: str) -> None:
    """Another writer adds the row 0, and only its snapshot stays."""
    table = catalog.client.load_table(name)
    earlier = [it.snapshot_id for it in table.snapshots()]
    table.append(pyarrow.table({"id": [0]}))
    table.maintenance.expire_snapshots().by_ids(earlier).commit()
    assert len(catalog.client.load_table(name).snapshots()) == 1


def ids(catalog: IcebergCatalog, table: str) -> list[int]:
    return sorted(row["id"] for row in catalog.rows(table))


@pytest.mark.nightly
def test_a_batch_whose_snapshot_has_expired_is_not_appended_again(server, kinesis, make_stream, start_pipe, catalog):
    """The worker ends between its commit and the write of its position, and the table is compacted."""
    delivery, name = Delivery(kinesis, make_stream, start_pipe), "web.expired"
    catalog.create(name, Schema(NestedField(1, "id", LongType())))
    delivery.put([{"id": 1}])
    to = {"iceberg": {"catalog": catalog.url, "table": name}}
    process = delivery.start(to)
    eventually(lambda: ids(catalog, name) == [1], what="the row")
    process.stop()
    table = catalog.client.load_table(name)
    batch = table.current_snapshot().summary["anabranch.files"].partition("/")[2]
    table.overwrite(table.scan().to_arrow())
    expire_snapshots(catalog, name)
    positions = call(server, "ListPipeState", Prefixes=[f"position/{delivery.stream}/"])["Entries"]
    call(server, "WritePipeState", Entries=dict.fromkeys(positions))
    plan_up_to_now(server, delivery, batch, paths=2, records=1)
    delivery.put([{"id": 2}])
    delivery.start(to)
    eventually(lambda: 2 in ids(catalog, name), what="the next row")
    assert ids(catalog, name) == [0, 1, 2]
    for number in range(3, 14):
        delivery.put([{"id": number}])
        eventually(lambda number=number: number in ids(catalog, name), what="another batch")
    noted = {key: it for key, it in catalog.client.load_table(name).properties.items() if key.startswith("anabranch.")}
    # Later releases recognise a commit by these properties: their form never changes.
    assert list(noted.values()) == ["committed"] * 10
    assert all(re.fullmatch(rf"anabranch\.files\.{delivery.stream}/\d{{8}}T\d{{6}}Z-[0-9a-f]{{8}}", it) for it in noted)


@pytest.mark.nightly
@pytest.mark.parametrize("case", ["listed", "committed", "missing"])
def test_an_expired_batch_of_an_unversioned_plan_is_found_or_asked_for(server, kinesis, make_stream, start_pipe, catalog, case):
    """Its worker has cut 1.5 to 1, and noted its batch only in the snapshot."""
    delivery, name, batch = Delivery(kinesis, make_stream, start_pipe), f"web.unversioned_{case}", name_of_now()
    catalog.create(name, Schema(NestedField(1, "id", LongType())))
    table = catalog.client.load_table(name)
    file = f"{table.location()}/data/{f'{delivery.stream}-{batch}-0' if case == 'listed' else 'compacted'}.parquet"
    with table.io.new_output(file).create() as output:
        pyarrow.parquet.write_table(pyarrow.table({"id": [-1] if case == "missing" else [1, 2]}), output)
    table.add_files([file])
    expire_snapshots(catalog, name)
    delivery.put([{"id": 1.5}, {"id": 2}])
    plan_up_to_now(server, delivery, batch)
    delivery.put([{"id": 3}])
    process = delivery.start({"iceberg": {"catalog": catalog.url, "table": name}})
    if case != "listed":
        key = f"anabranch.files.{delivery.stream}/{batch}"
        process.wait_for(f"set its property {key} to committed or to missing", seconds=20)
        catalog.client.load_table(name).transaction().set_properties({key: case}).commit_transaction()
    eventually(lambda: 3 in ids(catalog, name), what="the next row")
    assert (ids(catalog, name), len(delivery.rejected())) == (([-1, 0, 2, 3], 1) if case == "missing" else ([0, 1, 2, 3], 0))


@pytest.mark.nightly
def test_a_table_that_is_replaced_during_a_commit_gets_new_files(kinesis, make_stream, start_pipe, catalog):
    delivery, name, replaced = Delivery(kinesis, make_stream, start_pipe), "web.replaced", []
    catalog.create(name, Schema(NestedField(1, "id", LongType()), NestedField(2, "kind", StringType())))

    def answer(request: Request):
        if request.method == "POST" and not replaced:
            catalog.client.drop_table(name)
            catalog.create(name, Schema(NestedField(1, "kind", StringType()), NestedField(2, "id", LongType())))
            replaced.append(name)
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", catalog.port, timeout=30)) as connection:
            connection.request(request.method, request.path, request.body, dict(request.headers))
            response = connection.getresponse()
            return response.status, {"content-type": "application/json"}, response.read()

    delivery.put([{"id": 1, "kind": "a"}])
    with contextlib.closing(StandIn(answer)) as proxy:
        delivery.start({"iceberg": {"catalog": proxy.url, "table": name}})
        eventually(lambda: replaced and catalog.client.load_table(name).current_snapshot(), what="a commit")
    assert catalog.rows(name) == [{"id": 1, "kind": "a"}]


@pytest.mark.nightly
@pytest.mark.parametrize(("encryption", "header"), [("s3", "AES256"), ("kms", "aws:kms")])
def test_files_are_written_with_the_vended_keys_of_the_longest_prefix(
    kinesis, make_stream, start_pipe, catalog, encryption, header
):
    delivery, name = Delivery(kinesis, make_stream, start_pipe), f"web.vended_{encryption}"
    catalog.create(name, SCHEMA)

    def answer(request: Request):
        if (request.headers["authorization"], request.headers["x-iceberg-access-delegation"]) != (
            "Bearer t",
            "vended-credentials",
        ):
            return 401, {}, ""
        if request.path == "/v1/config":
            return 200, {}, {"defaults": {}, "overrides": {"prefix": "lake"}}
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", catalog.port, timeout=30)) as connection:
            connection.request("GET", "/v1/" + request.path.removeprefix("/v1/lake/"))
            table = json.load(connection.getresponse())
        location = table["metadata"]["location"]
        keys = {"s3": "wide", location: "vended", f"{location}/elsewhere": "other"}
        vended = [
            {"prefix": at, "config": {"s3.access-key-id": key, "s3.secret-access-key": "secret"}} for at, key in keys.items()
        ]
        return 200, {}, table | {"config": {}, "storage-credentials": vended}

    delivery.put([{"id": 1}])
    with contextlib.closing(StandIn(answer)) as proxy, contextlib.closing(StandIn(lambda _: (503, {}, ""))) as bucket:
        properties = {"token": "t", "s3.endpoint": bucket.url, "s3.sse.type": encryption}
        delivery.start({"iceberg": {"catalog": proxy.url, "table": name, "awsCredentials": "store", "properties": properties}})
        written = eventually(lambda: [it for it in bucket.requests if it.method == "PUT"], what="a file")[0]
    assert (written.signer()[0], written.headers["x-amz-server-side-encryption"]) == ("vended", header)


def partitioned(catalog: IcebergCatalog, name: str, kind, transform, **settings) -> dict:
    spec = PartitionSpec(PartitionField(source_id=2, field_id=1000, transform=transform, name="part"))
    catalog.create(name, Schema(NestedField(1, "id", LongType()), NestedField(2, "v", kind)), partition_spec=spec, **settings)
    return {"iceberg": {"catalog": catalog.url, "table": name}}


@pytest.mark.nightly
@pytest.mark.parametrize("version", ["1", "2"])
def test_the_last_partition_field_can_be_removed(kinesis, make_stream, start_pipe, catalog, version):
    delivery, name = Delivery(kinesis, make_stream, start_pipe), f"web.removed_{version}"
    to = partitioned(catalog, name, StringType(), IdentityTransform(), properties={"format-version": version})
    with catalog.client.load_table(name).update_spec() as update:
        update.remove_field("part")
    delivery.put([{"id": 1, "v": "a"}])
    delivery.start(to)
    eventually(lambda: catalog.rows(name) == [{"id": 1, "v": "a"}], seconds=20, what="the row")


@pytest.mark.nightly
def test_a_time_before_1970_is_in_its_partition(kinesis, make_stream, start_pipe, catalog):
    delivery, name = Delivery(kinesis, make_stream, start_pipe), "web.early"
    times = ["1969-12-30T23:59:59.500000+00:00", "1969-12-31T00:00:00+00:00", "2026-01-31T12:00:00+00:00"]
    delivery.put({"id": number, "v": it} for number, it in enumerate(times))
    delivery.start(partitioned(catalog, name, TimestamptzType(), DayTransform()))
    eventually(lambda: ids(catalog, name) == [0, 1, 2], seconds=20, what="the rows")
    found = [catalog.client.load_table(name).scan(row_filter=f"v = '{it}'").to_arrow()["id"].to_pylist() for it in times]
    assert found == [[0], [1], [2]]


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("kind", "transform", "values"),
    [
        (IntegerType(), TruncateTransform(10), [-1, -(2**31), 5]),
        (TimestamptzType(), IdentityTransform(), ["1969-12-31T00:00:00Z", "1969-12-30T23:59:59.5Z", "2026-01-31T12:00:00.5Z"]),
    ],
    ids=["truncate", "identity"],
)
def test_a_value_without_a_partition_fails_alone(kinesis, make_stream, start_pipe, catalog, kind, transform, values):
    delivery, name = Delivery(kinesis, make_stream, start_pipe), f"web.small_{kind}"
    delivery.put({"id": number, "v": it} for number, it in enumerate(values))
    delivery.start(partitioned(catalog, name, kind, transform))
    eventually(lambda: ids(catalog, name) == [0, 2], seconds=20, what="the other rows")
    assert [json.loads(data)["id"] for data, _ in delivery.rejected()] == [1]


@pytest.mark.nightly
def test_a_partition_by_uuid_is_named(kinesis, make_stream, start_pipe, catalog):
    process = Delivery(kinesis, make_stream, start_pipe).start(
        partitioned(catalog, "web.tenants", UUIDType(), IdentityTransform())
    )
    process.wait_for("the partition field part is a UUID", seconds=20)


@pytest.mark.nightly
def test_partitions_that_would_make_an_invalid_manifest_are_named(kinesis, make_stream, start_pipe, catalog):
    to = partitioned(catalog, "web.prices", DecimalType(9, 2), IdentityTransform())
    with catalog.client.load_table("web.prices").update_spec() as update:
        update.add_field("v", TruncateTransform(100), "euros")
    Delivery(kinesis, make_stream, start_pipe).start(to).wait_for("the partition field euros has the same decimal", seconds=20)
