"""Awkward values go through the targets without types and through Redshift, and `pipe try` judges them as a pipe does.

`test_values.py` has the other typed targets.
"""

from __future__ import annotations

import base64
import gzip
import json
from collections.abc import Iterator
from decimal import Decimal
from pipes.awkward import CASES, COLUMNS, REJECTED
from pipes.deliveries import SHARD, Delivery
from pipes.programs import Store
from pipes.redshift import Redshift
from pipes.test_http import endpoint  # noqa: F401

import duckdb
import psycopg
import pytest
from psycopg.rows import dict_row

from harness.kinesis import read_all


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


@pytest.mark.parametrize("target", ["parquet", "postgresql"])
def test_a_dry_run_rejects_the_misfits(target, delivery, store, postgres, server, tmp_path):
    if target == "parquet":
        delivery.start_files(store, {"format": "Parquet", "columns": {name: kind for name, (kind, _) in COLUMNS.items()}})
    else:
        create_table(postgres, delivery.name)
        delivery.start({"postgresql": {"url": postgres.url, "table": delivery.name}})
    verdicts = [line.startswith("rejected") for line in delivery.tried(server, tmp_path, len(CASES))]
    assert verdicts == [case.expected is REJECTED for case in CASES]


def test_redshift(delivery, postgres, store):
    """Some of the records pass the checks of the pipe, and `COPY` rejects them."""
    create_table(postgres, delivery.name)
    url = f"postgresql://postgres@127.0.0.1:{Redshift(postgres.port, store.folder).port}/postgres"
    target = {"url": url, "table": delivery.name, "iamRole": "arn:aws:iam::1:role/load", "staging": delivery.location(store)}
    delivery.start({"redshift": target})
    assert_rows(delivery, lambda: table_rows(postgres.url, delivery.name))


def test_json_lines(delivery, store):
    delivery.start_files(store, {})
    read = lambda: [line for file in delivery.files() for line in gzip.decompress(file.read_bytes()).split(b"\n")[:-1]]  # noqa: E731
    lines = delivery.wait(read, len(CASES))
    assert [exact(line) for line in lines] == [exact(case.data) for case in CASES]
    assert all(case.text.encode() in line for case, line in zip(CASES, lines, strict=True))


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
