"""Decoding, `mapping`, partitions and inferred columns, with files in a real server of the S3 API that DuckDB reads."""

from __future__ import annotations

import gzip
import json
from pipes.deliveries import SHARD, Delivery
from pipes.stand_ins import Request, StandIn
from pipes.test_conformance import parquet_rows, store  # noqa: F401
from pipes.test_control import anabranch
from pipes.test_formats import LEASE, listed
from pipes.test_formats import store as store_state

import duckdb
import pytest

from harness.kinesis import eventually, read_all

# ruff: noqa: F811


@pytest.fixture
def delivery(kinesis, make_stream, start_pipe) -> Delivery:
    return Delivery(kinesis, make_stream, start_pipe)


def lines(delivery: Delivery) -> list[bytes]:
    return [line for file in delivery.files() for line in file.read_bytes().split(b"\n")[:-1]]


def test_json_lines_never_damage_a_record(delivery, store):
    protobuf, cut = b"\n\x03abc\x10\x01", gzip.compress(b'{"id":9}')[:-4]
    delivery.put([gzip.compress(b'{"id":1}{"id":2}'), b'\xef\xbb\xbf{"id":3}\r\n{"id":4}\r\n', protobuf, cut, " a,b\n1,2\n"])
    delivery.start_files(store, {"compression": "None"})
    assert delivery.wait(lambda: lines(delivery), 8) == [b'{"id":%d}' % n for n in (1, 2, 3, 4)] + [b" a,b", b"1,2"]
    reasons = dict(delivery.rejected())
    assert "use the format Raw" in reasons[protobuf] and "cannot be decompressed" in reasons[cut]


def test_each_log_event_is_a_row_and_is_filtered_alone(delivery, store):
    events = [
        {"id": str(n), "timestamp": 1518033528123, "message": text} for n, text in enumerate(["ERROR a", "fine", "ERROR b"])
    ]
    envelopes = [{"messageType": kind, "logGroup": "app", "logEvents": events} for kind in ("CONTROL_MESSAGE", "DATA_MESSAGE")]
    delivery.put(gzip.compress(json.dumps(it).encode()) for it in envelopes)
    columns = {"loggroup": "string", "message": "string", "timestamp": "timestamp"}
    errors = [{"data": {"message": [{"prefix": "ERROR"}]}}]
    delivery.start_files(store, {"format": "Parquet", "columns": columns}, decode="CloudWatchLogs", filter=errors)
    rows = delivery.wait(lambda: parquet_rows(delivery), 2)
    assert [(it["loggroup"], it["message"], it["timestamp"].year) for it in rows] == [("app", f"ERROR {n}", 2018) for n in "ab"]


def test_columns_take_paths_and_metadata_and_other_fields_are_shown(delivery, store, kinesis, server):
    delivery.put([{"userId": "u", "user": {"country": "de"}, "price": 0.1 + 0.2, "tags": {"a": 1}, "referrer": "x"}])
    columns = {"userid": "string", "country": "string", "price": "decimal(5,2)", "tags": "map<string,int>"}
    mapping = {"country": {"field": "user.country"}, "price": {"round": True}, "key": {"metadata": "PartitionKey"}}
    mapping |= {"number": {"metadata": "SequenceNumber"}, "arrived": {"metadata": "ArrivalTime"}}
    delivery.start_files(store, {"format": "Parquet", "columns": columns}, mapping=mapping)
    [row] = delivery.wait(lambda: parquet_rows(delivery), 1)
    [record] = read_all(kinesis, delivery.stream, SHARD)
    assert (row["userid"], row["country"], str(row["price"]), row["tags"]) == ("u", "de", "0.30", [("a", 1)])
    assert (row["key"], row["number"], row["arrived"]) == ("key", record["SequenceNumber"], record["ApproximateArrivalTimestamp"])
    eventually(lambda: "1 value had no column: referrer" in anabranch(server, "status", delivery.stream), what="the field")
    assert listed(server, delivery.stream)["LastError"] is None


def test_a_reader_finds_the_values_of_partitions(delivery, store):
    zones = ["Europe/Berlin", "München", "100%", "a=b c", "../x"]
    delivery.put([{"user": {"zone": zone}, "at": 1518033528123} for zone in [*zones, "x" * 1100]])
    settings = {"partitionBy": ["zone"], "partitionByTime": {"field": "at", "period": "Day"}, "format": "Parquet"}
    delivery.start_files(
        store, settings | {"columns": {"at": "timestamp", "zone": "string"}}, mapping={"zone": {"field": "user.zone"}}
    )
    delivery.wait(delivery.files, 6)
    query = (
        f"SELECT zone, year, month::int, day::int FROM read_parquet('{delivery.folder}/**/*.parquet', hive_partitioning = true)"
    )
    assert sorted(duckdb.sql(query).fetchall()) == sorted((zone, 2018, 2, 7) for zone in zones)
    assert [reason for _, reason in delivery.rejected()] == ["the value of zone is too long for the name of a folder"]


def test_a_pipe_from_before_the_guard_keeps_its_folders_when_it_moves(delivery, store, server):
    store_state(server, {f"lease/{delivery.stream}": LEASE})
    delivery.put([{"year": 1927}])
    delivery.start_files(store, {}, **{"from": "2020-01-01T00:00:00Z"})
    [file] = delivery.wait(delivery.files, 1)
    assert [it.partition("=")[0] for it in file.parent.relative_to(delivery.folder).parts] == ["year", "month", "day", "hour"]


def test_a_transformation_chooses_the_folders(delivery, store):
    def transform(request: Request):
        records = json.loads(request.body or '{"records": []}')["records"]
        keys = [{"partitionKeys": {"airport": name, "unused": "x"}} for name in ("EWR", "a/b", "JFK", "x" * 300)]
        return 200, {}, {"records": [it | {"result": "Ok", "metadata": keys[at]} for at, it in enumerate(records)]}

    delivery.put([{"id": 0}, '{"id": 1}{"id": 2}', {"id": 3, "airport": "LGA"}, {"id": 4}])
    with StandIn(transform) as function:
        port = int(function.url.rpartition(":")[2])
        delivery.start_files(store, {"compression": "None", "partitionBy": ["airport"]}, transform={"port": port})
        delivery.wait(lambda: lines(delivery), 5)
    found = {json.loads(line)["id"]: file.parent.name for file in delivery.files() for line in file.read_text().splitlines()}
    assert found == {0: "airport=EWR", 1: "airport=a%2Fb", 2: "airport=a%2Fb"}
    hidden, long = sorted(reason for _, reason in delivery.rejected())
    assert "the field airport differs from the folder" in hidden and "too long" in long


def test_no_record_stops_inferred_files_and_types_outlast_a_restart(delivery, store):
    odd = ['{"id":2,"empty":{}}', '{"id":3,"page":{"a":1}}', '{"id":4,"page":[1]}', '{"id":5,"items":[null,{"a":1}]}']
    broken = [rb'{"id":6,"page":"\ud83d"}', b'{"id":7,"page":"caf\xe9"}']
    delivery.put(['{"id":1,"page":"a","price":10.5,"count":1,"late":null}', *odd, *broken])
    process = delivery.start_files(store, {"format": "Parquet"})
    delivery.wait(lambda: parquet_rows(delivery), 7)
    process.stop()
    delivery.put(['{"id":8,"price":10,"late":1}', '{"id":9,"count":"2"}'])
    process = delivery.start_files(store, {"format": "Parquet"})
    rows = {row["id"]: row for row in delivery.wait(lambda: parquet_rows(delivery), 9)}
    assert [rows[n]["page"] for n in (1, 3, 4)] == ["a", '{"a":1}', "[1]"]
    assert (rows[2]["empty"], rows[5]["items"], rows[8]["late"]) == ("{}", [None, {"a": 1}], 1)
    types = f"SELECT DISTINCT type FROM parquet_schema({[str(it) for it in delivery.files()]}) WHERE name = 'price'"
    assert duckdb.sql(types).fetchall() == [("DOUBLE",)]
    assert ([data for data, _ in delivery.rejected()], rows[9]["count"]) == (broken, 2)
    process.stop()
    delivery.put(['{"id":10,"count":1.5}'])
    delivery.start_files(store, {"format": "Parquet", "columns": {"count": "double"}, "inferColumns": True})
    assert {row["id"]: row["count"] for row in delivery.wait(lambda: parquet_rows(delivery), 10)}[10] == 1.5


def test_an_inferred_column_keeps_its_type_and_rejects_what_it_would_round(delivery, store):
    for total, price in enumerate([10, 19.99, 11.0], start=1):
        delivery.put([{"price": price}])
        process = delivery.start_files(store, {"format": "Parquet"})
        delivery.wait(lambda: parquet_rows(delivery), total)
        process.stop()
    assert duckdb.sql(f"SELECT price FROM '{delivery.folder}/**/*.parquet' ORDER BY price").fetchall() == [(10,), (11,)]
    [(_, reason)] = delivery.rejected()
    assert reason.startswith("19.99 does not fit the column price") and "set columns" in reason


def test_a_pending_file_of_an_unversioned_plan_is_not_written_again_under_a_new_path(delivery, store, kinesis, server):
    delivery.put(
        [{"id": 1, "zone": "a/b"}, gzip.compress(b'{"id": 2, "zone": "c/d"}'), {"id": 4, "zone": "c/d"}, {"id": 3, "zone": "a/b"}]
    )
    end = read_all(kinesis, delivery.stream, SHARD, at_least=4)[2]["SequenceNumber"]
    name = "20260131T120000Z-0000abcd"
    store_state(server, {f"file/{delivery.stream}": {"name": name, "ends": {SHARD: end}}})
    (old := store.folder / "records" / delivery.name / "zone=a%252Fb").mkdir(parents=True)
    (old / f"{delivery.stream}-{name}.json").write_text('{"id": 1, "zone": "a/b"}\n')
    delivery.start_files(store, {"compression": "None", "partitionBy": ["zone"]})
    delivery.wait(lambda: lines(delivery), 4)
    found = [(json.loads(file.read_text())["id"], file.parent.name) for file in delivery.files()]
    assert sorted(found) == [(1, "zone=a%252Fb"), (2, "zone=__HIVE_DEFAULT_PARTITION__"), (3, "zone=a%2Fb"), (4, "zone=c%252Fd")]
