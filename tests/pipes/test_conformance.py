"""The same awkward and generated values go through every target, and another program reads them back.

Each record arrives with its exact value, or is dead-lettered alone.
"""

from __future__ import annotations

import base64
import gzip
import json
import urllib.request
from collections.abc import Iterator
from decimal import Decimal
from pipes.awkward import COLUMNS, REJECTED, TABLE, cases
from pipes.deliveries import SHARD, Delivery
from pipes.programs import IcebergCatalog, OpenSearch, Store
from pipes.redshift import Redshift
from pipes.test_http import endpoint  # noqa: F401

import duckdb
import psycopg
import pytest
from psycopg.rows import dict_row

from harness.kinesis import read_all

CASES = cases()


@pytest.fixture(scope="module")
def store() -> Iterator[Store]:
    with Store() as running:
        yield running


@pytest.fixture
def delivery(kinesis, make_stream, start_pipe) -> Delivery:
    delivery = Delivery(kinesis, make_stream, start_pipe)
    delivery.put(case.data for case in CASES)
    return delivery


def exact(text: bytes | str):
    return json.loads(text, parse_float=Decimal)


def parquet_rows(delivery: Delivery) -> list[dict]:
    files = [str(it) for it in delivery.files()]
    query = f"SELECT * FROM read_parquet({files}, hive_partitioning = false, union_by_name = true)"
    return duckdb.sql(query).to_arrow_table().to_pylist() if files else []


def table_rows(url: str, table: str) -> list[dict]:
    with psycopg.connect(url, row_factory=dict_row, options="-c TimeZone=UTC") as connection:
        return connection.execute(f"SELECT * FROM {table}").fetchall()


def create_table(postgres, table: str) -> None:
    postgres.query(f"CREATE TABLE {table} ({', '.join(f'{name} {kind}' for name, (_, kind) in COLUMNS.items())})")


def assert_rows(delivery: Delivery, read) -> None:
    rows = sorted(delivery.wait(read, len(CASES)), key=lambda row: row["id"])
    rejected = delivery.rejected()
    assert sorted(data for data, _ in rejected) == sorted(case.data for case in CASES if case.expected is REJECTED), rejected
    expected = [{"id": case.id, case.field.lower(): case.expected} for case in CASES if case.expected is not REJECTED]
    assert rows == [dict.fromkeys(COLUMNS) | row for row in expected]


def assert_try_agrees(delivery: Delivery, server, folder) -> None:
    verdicts = [line.startswith("rejected") for line in delivery.tried(server, folder, len(TABLE))]
    assert verdicts == [expected is REJECTED for _, _, expected in TABLE]


def test_parquet_with_columns(delivery, store, server, tmp_path):
    delivery.start_files(store, {"format": "Parquet", "columns": {name: kind for name, (kind, _) in COLUMNS.items()}})
    assert_rows(delivery, lambda: parquet_rows(delivery))
    assert_try_agrees(delivery, server, tmp_path)


def test_parquet_without_columns(kinesis, make_stream, start_pipe, store):
    """Each value has a field of its own, so that it alone decides the type."""
    delivery = Delivery(kinesis, make_stream, start_pipe)
    delivery.put(f'{{"id": {case.id}, "v{case.id}": {case.text}}}' for case in CASES)
    delivery.start_files(store, {"format": "Parquet"})
    rows = delivery.wait(lambda: parquet_rows(delivery), len(CASES))
    assert [rb"\ud83d" in data for data, _ in delivery.rejected()] == [True]
    for row in rows:
        text, found = CASES[row["id"]].text, row.get(f"v{row['id']}")
        if isinstance(found, str) and not text.startswith('"'):
            assert found == text
        elif isinstance(found, dict):
            assert found == {name: value for name, value in exact(text).items() if value is not None}
        else:
            assert (Decimal(repr(found)) if isinstance(found, float) else found) == exact(text)


def test_postgresql(delivery, postgres, server, tmp_path):
    create_table(postgres, delivery.name)
    delivery.start({"postgresql": {"url": postgres.url, "table": delivery.name}})
    assert_rows(delivery, lambda: table_rows(postgres.url, delivery.name))
    assert_try_agrees(delivery, server, tmp_path)


def test_redshift(delivery, postgres, store):
    """Some of the records pass the checks of the pipe, and `COPY` rejects them."""
    create_table(postgres, delivery.name)
    url = f"postgresql://postgres@127.0.0.1:{Redshift(postgres.port, store.folder).port}/postgres"
    target = {"url": url, "table": delivery.name, "iamRole": "arn:aws:iam::1:role/load", "staging": delivery.location(store)}
    delivery.start({"redshift": target})
    assert_rows(delivery, lambda: table_rows(postgres.url, delivery.name))


@pytest.mark.nightly
def test_iceberg(delivery, store, server, tmp_path):
    import pyarrow as pa

    place = pa.struct({"city": pa.string(), "zip": pa.int32()})
    kinds = [pa.int64(), pa.int32(), pa.int64(), pa.float64(), pa.decimal128(20, 2), pa.bool_(), pa.string(), pa.date32()]
    kinds += [pa.timestamp("us", "UTC"), pa.list_(pa.int64()), place]
    with IcebergCatalog(store) as catalog:
        catalog.create("web.values", pa.schema(zip(COLUMNS, kinds, strict=True)))
        delivery.start({"iceberg": {"catalog": catalog.url, "table": "web.values"}})
        assert_rows(delivery, lambda: catalog.rows("web.values"))
        assert_try_agrees(delivery, server, tmp_path)


def test_json_lines(delivery, store):
    delivery.start_files(store, {})
    read = lambda: [line for file in delivery.files() for line in gzip.decompress(file.read_bytes()).split(b"\n")[:-1]]  # noqa: E731
    lines = delivery.wait(read, len(CASES))
    assert [exact(line) for line in lines] == [exact(case.data) for case in CASES]
    assert all(case.text.encode() in line for case, line in zip(CASES, lines, strict=True))


@pytest.mark.nightly
def test_opensearch(delivery):
    def documents() -> list[dict]:
        opensearch.request(f"{delivery.name}/_refresh", "POST")
        with urllib.request.urlopen(f"{opensearch.url}/{delivery.name}/_search?size=1000") as response:
            return [hit["_source"] for hit in exact(response.read())["hits"]["hits"]]

    with OpenSearch() as opensearch:
        opensearch.request(delivery.name, "PUT", {"mappings": {"dynamic": False}})
        delivery.start({"opensearch": {"url": opensearch.url, "index": delivery.name}})
        found = delivery.wait(documents, len(CASES))
    assert sorted(found, key=lambda it: it["id"]) == [exact(case.data) for case in CASES]


@pytest.mark.parametrize("target", ["raw", "http", "stream"])
def test_bytes_stay_as_they_are(target, delivery, store, endpoint, kinesis, make_stream):  # noqa: F811
    binary = [bytes(range(256)), b"\n \n", gzip.compress(b"{}"), b"\xef\xbb\xbf{}", b"{}{}", b"last"]
    delivery.put(binary)
    expected = [case.data for case in CASES] + binary
    if target == "raw":
        delivery.start_files(store, {"format": "Raw"})
        read = lambda: list(b"".join(file.read_bytes() for file in delivery.files()))  # noqa: E731
        expected = list(b"".join(expected))
    elif target == "http":
        delivery.start({"http": {"url": endpoint.url}})
        read = lambda: [base64.b64decode(it["data"]) for _, body in endpoint.requests for it in body["records"]]  # noqa: E731
    else:
        delivery.start({"stream": {"name": (copy := make_stream())}})
        read = lambda: [it["Data"] for it in read_all(kinesis, copy, SHARD)]  # noqa: E731
    assert delivery.wait(read, len(expected)) == expected
