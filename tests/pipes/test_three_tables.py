"""Generated documents reach PostgreSQL, Parquet and Iceberg through a split, a purge and a kill.

ANABRANCH_DOCUMENTS sets their number.
"""

from __future__ import annotations

import json
import os
import random
import subprocess
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pipes.programs import Store
from pipes.stand_ins import dead_letters_to, manifests
from pipes.test_catalog import apply, create
from pipes.test_formats import SHARD

import duckdb
import pyarrow
import pytest

from harness import kinesis as k
from harness.server import Server, binary

COUNT = int(os.environ.get("ANABRANCH_DOCUMENTS", "30000"))
KEYS = {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"}
PIPES = ("postgresql", "parquet", "iceberg")
COLUMNS = {"id": "bigint", "large": "bigint", "price": "decimal(12,2)", "name": "string", "sold": "timestamp"}
SCHEMA = pyarrow.schema(
    {
        "id": pyarrow.int64(),
        "large": pyarrow.int64(),
        "price": pyarrow.decimal128(12, 2),
        "name": pyarrow.string(),
        "sold": pyarrow.timestamp("us", "UTC"),
    }
)
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
FAULTS = ('"large": "1400 mi"}', '"large": 9223372036854775808}', '"price": 0.001}', '"name": ')


def row(number: int) -> tuple:
    """The values of a good document, with its time in microseconds."""
    generator = random.Random(number)
    name = "".join(generator.choices("aß€😀\"\\\n' ", k=generator.randrange(20)))
    price = Decimal(generator.randrange(-(10**11), 10**11)).scaleb(-2)
    return number, generator.randrange(-(2**63), 2**63), price, name, generator.randrange(2 * 10**15)


def is_bad(number: int) -> bool:
    return number % 100 == 37


def document(number: int) -> str:
    if is_bad(number):
        return f'{{"id": {number}, {FAULTS[number // 100 % len(FAULTS)]}'
    _, large, price, name, micros = row(number)
    sold = (EPOCH + timedelta(microseconds=micros)).isoformat()
    return f'{{"id": {number}, "large": {large}, "price": {price}, "name": {json.dumps(name)}, "sold": "{sold}"}}'


def anabranch(server: Server, *arguments: str, text: str = "") -> subprocess.CompletedProcess:
    command = [binary(), *arguments, "--endpoint-url", server.endpoint]
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=900)
    # Dead letters wait.
    assert done.returncode in (0, 3), done.stderr
    return done


def put(server: Server, numbers: range) -> None:
    assert anabranch(server, "put", "sales", text="\n".join(map(document, numbers))).returncode == 0


def wait(server: Server) -> None:
    for pipe in PIPES:
        anabranch(server, "pipe", "wait", pipe, "--wait", "10m")


@pytest.mark.nightly
@pytest.mark.timeout(1800)
def test_each_good_document_is_one_row_and_each_bad_one_is_listed(postgres, catalog):
    postgres.query("CREATE TABLE sales (id bigint, large bigint, price numeric(12, 2), name text, sold timestamptz)")
    catalog.create("shop.sales", SCHEMA)
    with Server() as server, Store() as store:
        kinesis = create(server, "sales", *(f"{pipe}-failed" for pipe in PIPES))
        bucket = {"bucket": "records", "endpoint": store.endpoint, "credentials": "keys"}
        targets = {
            "postgresql": {"postgresql": {"url": postgres.url, "table": "sales"}},
            "parquet": {"s3": bucket | {"format": "Parquet", "columns": COLUMNS}},
            "iceberg": {"iceberg": {"catalog": catalog.url, "table": "shop.sales"}},
        }
        shared = {"stream": "sales", "batch": {"window": "2s"}}
        specs = {name: {"to": to, **shared, **dead_letters_to(f"{name}-failed")} for name, to in targets.items()}
        apply(server, manifests(specs, keys=KEYS))

        put(server, range(COUNT // 4))
        wait(server)
        delivered = datetime.now(UTC).isoformat()
        put(server, range(COUNT // 4, COUNT // 2))
        kinesis.split_shard(StreamName="sales", ShardToSplit=SHARD, NewStartingHashKey=str(2**127))
        k.wait_active(kinesis, "sales")
        put(server, range(COUNT // 2, COUNT * 3 // 4))
        anabranch(server, "streams", "purge", "sales", "--before", delivered, "--yes")
        put(server, range(COUNT * 3 // 4, COUNT))
        server.kill()
        server.start()
        wait(server)

        expected = [row(number) for number in range(COUNT) if not is_bad(number)]
        micros = "(extract(epoch FROM sold) * 1000000)::bigint"
        assert postgres.query(f"SELECT id, large, price, name, {micros} FROM sales ORDER BY id") == expected
        query = "SELECT id, large, price, name, epoch_us(sold) FROM read_parquet(FILES) ORDER BY id"
        assert store.query(query) == expected
        tasks = catalog.client.load_table("shop.sales").scan().plan_files()
        files = [str(catalog.store.folder / task.file.file_path.partition("://")[2]) for task in tasks]
        assert duckdb.sql(query.replace("FILES", str(files))).fetchall() == expected

        bad = {document(number) for number in range(COUNT) if is_bad(number)}
        for pipe in PIPES:
            lines = anabranch(server, "pipe", "dead", pipe, "--limit", str(COUNT), "-o", "json").stdout.splitlines()
            assert {record["data"] for line in lines for record in json.loads(line)["records"]} == bad, pipe
