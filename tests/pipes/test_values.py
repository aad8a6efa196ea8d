"""What a reader gets from a target is what the record said. Generated documents go through each typed target, and its real
readers read them back.

Each value is equal, or its document is a dead letter with the reason. A filter finds what a full scan finds. Names stay names.
"""

from __future__ import annotations

import json
import math
import os
import random
import re
import urllib.request
import uuid
from decimal import Decimal
from pipes.deliveries import Delivery
from pipes.documents import Sample, comparable
from pipes.programs import IcebergCatalog, OpenSearch
from pipes.test_conformance import exact, store  # noqa: F401

import duckdb
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from psycopg.rows import dict_row

from harness.nightly import NIGHTLY

# ruff: noqa: F811

SEED = int(os.environ.get("ANABRANCH_SEED") or (random.randrange(1 << 32) if NIGHTLY else 1))
#: Several files, so that readers can skip some.
BATCH = {"records": Sample.CLEAN, "window": "200ms"}
NESTED = ("numbers", "place", "scores", "items")


@pytest.fixture
def delivery(kinesis, make_stream, start_pipe) -> Delivery:
    return Delivery(kinesis, make_stream, start_pipe)


def quote(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def put(delivery: Delivery, sample: Sample) -> None:
    delivery.put(document.data for document in sample.documents)


def reasons(delivery: Delivery) -> dict[int, str]:
    return {json.loads(data)["id"]: reason for data, reason in delivery.rejected()}


def rows_of(table: pa.Table) -> list[dict]:
    return sorted(table.to_pylist(maps_as_pydicts="strict"), key=lambda row: row["id"])


def assert_rows(delivery: Delivery, sample: Sample, rows: list[dict]) -> None:
    """Exactly the documents with a misfit are dead letters, whose reasons name the column or quote the value."""
    found = reasons(delivery)
    misfits = {document.id: document for document in sample.documents if document.misfit}
    assert {number: reason for number, reason in found.items() if number not in misfits} == {}
    for number, document in misfits.items():
        assert document.misfit in found[number] or document.values[document.misfit].text in found[number]

    good = [document for document in sample.documents if not document.misfit]
    assert [row["id"] for row in rows] == [document.id for document in good]
    for row, document in zip(rows, good, strict=True):
        assert comparable(row) == sample.row(document)


def assert_duckdb_filters(sample: Sample, files: str) -> None:
    """Compares filters on the files, which use their folders and statistics, with those on a copy of all rows."""
    database = duckdb.connect()
    database.execute(f"CREATE TABLE scanned AS FROM {files}")
    columns = [quote(name) for kind, name in sample.names.items() if kind not in NESTED]
    columns += [f"{quote(sample.names['place'])}.{field}" for field in ("city", "zip")]
    for column in columns:
        values = f"SELECT {column}::varchar, typeof({column}) FROM scanned WHERE {column} IS NOT NULL ORDER BY {column}"
        values = database.execute(values).fetchall()
        conditions = ["IS NULL"]
        for text, kind in (values[0], values[-1], sample.chance.choice(values)):
            literal = "'" + text.replace("'", "''") + f"'::{kind}"
            conditions += [f"{operator} {literal}" for operator in ("=", "<", ">")]
        for condition in conditions:
            ids = lambda source, where=f"{column} {condition}": f"SELECT list(id ORDER BY id) FROM {source} WHERE {where}"  # noqa: E731
            assert database.sql(ids(files)).fetchall() == database.sql(ids("scanned")).fetchall(), (column, condition)


def count_rows(delivery: Delivery) -> list:
    return [None] * sum(pq.read_metadata(file).num_rows for file in delivery.files())


def test_postgresql(delivery, postgres):
    sample, schema, table = Sample(SEED), 'Sales "EU"', "größe; 50%"
    name = f"{quote(schema)}.{quote(table)}"
    columns = ", ".join(f"{quote(column)} {kind.sql}" for column, kind in sample.columns.items())
    postgres.query(f"CREATE SCHEMA {quote(schema)}; CREATE TABLE {name} (id bigint, {columns})")

    def read() -> list[dict]:
        with psycopg.connect(postgres.url, row_factory=dict_row, options="-c TimeZone=UTC") as connection:
            return connection.execute(f"SELECT * FROM {name} ORDER BY id").fetchall()

    put(delivery, sample)
    delivery.start({"postgresql": {"url": postgres.url, "table": f"{schema}.{table}"}})
    assert_rows(delivery, sample, delivery.wait(read, len(sample.documents)))


def test_parquet_with_declared_columns(delivery, store):
    sample = Sample(SEED, without=("key",))
    columns = {"id": "bigint"} | {name: kind.manifest for name, kind in sample.columns.items()}
    put(delivery, sample)
    delivery.start_files(store, {"format": "Parquet", "columns": columns, "partitionBy": [sample.names["zone"]]}, batch=BATCH)
    delivery.wait(lambda: count_rows(delivery), len(sample.documents))

    assert_rows(delivery, sample, rows_of(pa.concat_tables(pq.ParquetFile(file).read() for file in delivery.files())))
    files = f"read_parquet('{delivery.folder}/**/*.parquet')"
    # DuckDB does not decode the name of a folder, so an escaped one is a further column.
    query = f"SELECT {', '.join(map(quote, columns))} FROM {files}"
    assert_rows(delivery, sample, rows_of(duckdb.sql(query).to_arrow_table()))
    assert_duckdb_filters(sample, files)


def is_same(found, sent) -> bool:
    """A text column has other values as JSON text, and other columns take their values also as text."""
    if isinstance(found, str) != isinstance(sent, str) and None not in (found, sent):
        return exact(found) == sent if isinstance(found, str) else is_same(found, exact(sent))
    if isinstance(found, dict):
        return all(is_same(found.get(name), sent.get(name)) for name in found.keys() | sent.keys())
    if isinstance(found, list):
        return len(found) == len(sent) and all(map(is_same, found, sent))
    return (Decimal(repr(found)) if isinstance(found, float) else found) == sent


def test_parquet_with_inferred_columns(delivery, store):
    """The reader takes the types from one file, and the folders for columns. A `map` has to be declared."""
    sample = Sample(SEED, without=("scores",))
    sent = [document.data[:-1] + b', "year": 1927, "hour": "late"}' for document in sample.documents]
    delivery.put(sent)
    delivery.start_files(store, {"format": "Parquet"}, batch=BATCH)
    delivery.wait(lambda: count_rows(delivery), len(sent))

    files = f"read_parquet('{delivery.folder}/**/*.parquet')"
    rows = rows_of(duckdb.sql(f"SELECT COLUMNS(lambda name: name NOT LIKE 'arrival%') FROM {files}").to_arrow_table())
    rejected = reasons(delivery)
    assert sorted([*rejected, *(row["id"] for row in rows)]) == list(range(len(sent)))
    assert all(sample.documents[number].misfit or "as in the earlier files" in reason for number, reason in rejected.items())
    assert min(rejected) >= Sample.CLEAN and len(rejected) < Sample.CLEAN / 2
    for row in rows:
        document = exact(sent[row["id"]])
        assert {name: row.get(name) for name in row | document if not is_same(row.get(name), document.get(name))} == {}, document
    assert len({pq.read_schema(file) for file in delivery.files()}) == 1
    assert_duckdb_filters(sample, files)


def create_iceberg_table(catalog: IcebergCatalog, sample: Sample, name: str) -> None:
    kinds = {"small": pa.int32(), "big": pa.int64(), "ratio": pa.float64(), "short": pa.float32(), "flag": pa.bool_()}
    kinds |= {"huge": pa.decimal128(38, 0), "amount": pa.decimal128(20, 2), "price": pa.decimal128(9, 4)}
    kinds |= {"words": pa.string(), "zone": pa.string(), "bytes": pa.binary(), "key": pa.uuid()}
    kinds |= {"day": pa.date32(), "moment": pa.timestamp("us", "UTC"), "numbers": pa.list_(pa.int64())}
    kinds |= {"place": pa.struct({"city": pa.string(), "zip": pa.int32()}), "scores": pa.map_(pa.string(), pa.float64())}
    kinds |= {"items": pa.list_(pa.struct({"sku-id": pa.string(), "size s": pa.list_(pa.int64())}))}
    schema = pa.schema({"id": pa.int64()} | {sample.names[kind]: arrow for kind, arrow in kinds.items()})
    # PyIceberg cannot read a location with a `#`.
    catalog.create(name, schema, location="s3://records/warehouse/values")
    with catalog.client.load_table(name).update_spec() as update:
        update.add_field(sample.names["zone"], "identity", "1st zone.größe")


def assert_iceberg_filters(table, sample: Sample, rows: list[dict]) -> None:
    """The manifests must lead PyIceberg to each file with a matching row."""
    from pyiceberg.expressions import EqualTo, GreaterThanOrEqual, IsNaN, IsNull, LessThanOrEqual

    files = [task.file.file_path for task in table.scan().plan_files()]
    ids = {file: pq.read_table(table.io.new_input(file).open(), columns=["id"])["id"].to_pylist() for file in files}
    columns = {name: [row[name] for row in rows] for kind, name in sample.names.items() if kind not in NESTED}
    place = sample.names["place"]
    columns |= {f"{place}.{field}": [(row[place] or {}).get(field) for row in rows] for field in ("city", "zip")}

    has_skipped = False
    for column, values in columns.items():
        # PyIceberg takes no infinite literal.
        ordered = sorted(it for it in values if it is not None and (not isinstance(it, float) or math.isfinite(it)))
        filters = [
            (IsNull(column), lambda value: value is None),
            (LessThanOrEqual(column, ordered[0]), lambda value, least=ordered[0]: value == least),
            # SQL engines sort NaN above all numbers.
            (GreaterThanOrEqual(column, ordered[-1]), lambda value, most=ordered[-1]: value == most or value != value),
            (EqualTo(column, some := sample.chance.choice(ordered)), lambda value, some=some: value == some),
        ]
        if isinstance(some, float):
            filters.append((IsNaN(column), lambda value: value != value))
        for condition, matches in filters:
            planned = [task.file.file_path for task in table.scan(condition).plan_files()]
            found = {number for file in planned for number in ids[file]}
            assert {row["id"] for row, value in zip(rows, values, strict=True) if matches(value)} <= found, condition
            has_skipped |= len(planned) < len(files)
    assert has_skipped


def test_iceberg(delivery, catalog):
    from pyiceberg.avro.file import AvroFile

    sample, name = Sample(SEED), "shop.größe.orders#eu?"
    create_iceberg_table(catalog, sample, name)
    put(delivery, sample)
    delivery.start({"iceberg": {"catalog": catalog.url, "table": name}}, batch=BATCH)
    snapshots = lambda: catalog.client.load_table(name).snapshots()  # noqa: E731
    delivery.wait(lambda: [None] * sum(int(it.summary["added-records"]) for it in snapshots()), len(sample.documents))

    table = catalog.client.load_table(name)
    rows = rows_of(table.scan().to_arrow())
    # PyIceberg turns a null list of structs into an empty one. DuckDB checks those below.
    items = sample.names["items"]
    for row in rows:
        if row[items] == [] and sample.row(sample.documents[row["id"]])[items] is None:
            row[items] = None
    assert_rows(delivery, sample, rows)
    assert_iceberg_filters(table, sample, rows)

    # DuckDB and AWS Glue refuse a manifest with a name that Avro does not allow.
    for manifest in table.current_snapshot().manifests(table.io):
        with AvroFile(table.io.new_input(manifest.manifest_path)) as file:
            names = re.findall(r'"name":"([^"]*)"', file.header.meta["avro.schema"])
        assert names and all(re.fullmatch(r"[A-Za-z_]\w*", it, re.ASCII) for it in names), names

    paths = [str(catalog.store.folder / task.file.file_path.removeprefix("s3://")) for task in table.scan().plan_files()]
    files = f"read_parquet({paths}, hive_partitioning = false)"
    key = sample.names["key"]
    rows = rows_of(duckdb.sql(f"FROM {files}").to_arrow_table())
    # DuckDB returns text only if the column has the logical type UUID.
    assert_rows(delivery, sample, [row | {key: row[key] and uuid.UUID(row[key])} for row in rows])
    assert_duckdb_filters(sample, files)


@pytest.mark.nightly
def test_opensearch(delivery):
    """An index keeps the documents as they are. Its mapping decides what a filter finds."""
    sample = Sample(SEED)
    good = [document for document in sample.documents if not document.misfit]
    typed = {sample.names["big"]: {"type": "long"}, sample.names["zone"]: {"type": "keyword"}}

    def search(query: dict) -> list[dict]:
        opensearch.request(f"{delivery.name}/_refresh", "POST")
        body = json.dumps({"size": 1000, "query": query}).encode()
        request = urllib.request.Request(f"{opensearch.url}/{delivery.name}/_search", body, {"content-type": "application/json"})
        with urllib.request.urlopen(request) as response:
            return sorted((hit["_source"] for hit in exact(response.read())["hits"]["hits"]), key=lambda it: it["id"])

    with OpenSearch() as opensearch:
        opensearch.request(delivery.name, "PUT", {"mappings": {"dynamic": False, "properties": typed}})
        delivery.put(document.data for document in good)
        delivery.start({"opensearch": {"url": opensearch.url, "index": delivery.name}})
        assert delivery.wait(lambda: search({"match_all": {}}), len(good)) == [exact(document.data) for document in good]
        for name in typed:
            for value in {sample.row(document)[name] for document in good[:10]} - {None}:
                expected = [document.id for document in good if sample.row(document)[name] == value]
                assert [it["id"] for it in search({"term": {name: value}})] == expected
