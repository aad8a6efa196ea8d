"""An error that every record gets discards none, and an error that only one record gets is that record's."""

from __future__ import annotations

import base64
import json
from contextlib import closing
from pipes.deliveries import KEYS, SHARD
from pipes.programs import Store
from pipes.redshift import Redshift
from pipes.stand_ins import Answer, Request, StandIn, dead_letters_to, manifests, put, reasons
from pipes.test_control import anabranch
from pipes.test_formats import listed
from pipes.test_postgresql_rows import to

import pytest

from harness.kinesis import eventually, read_all
from harness.ports import free_port

DISCARDS = {"retry": {"attempts": 0}}
UNDECIDED = "cannot tell yet"
RECORDS = [{"id": number, "labels": {"id": str(number)}} for number in range(4)]
TRANSFORMATION = """
import os
def handler(event, context):
    def result(record):
        return "Ok" if os.path.exists({repaired!r}) and record["data"] != "YmFk" else "ProcessingFailed"
    return dict(records=[dict(it, result=result(it)) for it in event["records"]])
"""
FUNCTION = """
import base64, os
def handler(event, context):
    data = [base64.b64decode(it["kinesis"]["data"]).decode() for it in event["Records"]]
    assert os.path.exists({repaired!r}) and "bad" not in data
    state = event.get("state", dict()).get("data", []) + data
    with open(os.environ["SEEN"], "a") as seen:
        print(*state, file=seen)
    return dict(state=dict(data=state))
"""


class Endpoint(StandIn):
    """A target of the given kind, which answers the records in `failing` with `status`."""

    def __init__(self, kind: str, status: int, failing: set[int]) -> None:
        super().__init__(self.judge)
        self.kind, self.status, self.failing = kind, status, failing
        self.taken: list[int] = []
        self.spec = {"to": {kind: {"url": self.url} | ({"index": "logs"} if kind == "opensearch" else {})}}

    def judge(self, request: Request) -> Answer:
        if self.kind == "opensearch":
            return 200, {}, {"items": [{"create": self.index(json.loads(it)["id"])} for it in request.body.splitlines()[1::2]]}
        documents = [request.json()] if self.kind == "webhook" else request.json()
        if self.kind == "http":
            documents = [json.loads(base64.b64decode(it["data"])) for it in documents["records"]]
        numbers = [int(it["labels"]["id"]) for it in documents]
        if self.failing.intersection(numbers):
            return self.status, {}, "no"
        self.taken += numbers
        return 200, {}, ""

    def index(self, number: int) -> dict:
        if number in self.failing:
            return {"status": self.status, "error": {"type": "illegal_argument_exception", "reason": "no"}}
        self.taken.append(number)
        return {"status": 201}


def until_rows(postgres, table: str, expected: list[int]) -> None:
    def ids() -> list[int]:
        return [number for (number,) in postgres.query(f"SELECT id FROM {table} ORDER BY id")]

    eventually(lambda: ids() == expected, seconds=60, what=f"the rows {expected}", details=ids)


@pytest.mark.core
def test_a_row_is_at_fault_whatever_the_code_of_its_error(kinesis, make_stream, start_pipe, postgres) -> None:
    postgres.query("""
        CREATE EXTENSION IF NOT EXISTS hstore; CREATE EXTENSION IF NOT EXISTS ltree;
        CREATE ROLE shop LOGIN; CREATE SCHEMA AUTHORIZATION shop; ALTER ROLE shop SET search_path = shop;
        CREATE TABLE shop.goods (id int, tags hstore, path ltree, words tsvector, query tsquery, kind regclass, code text);
        GRANT INSERT ON shop.goods TO shop;
        ALTER TABLE shop.goods ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON shop.goods USING (id >= 0);
        CREATE FUNCTION shop.fail() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE USING ERRCODE = new.code; END$$;
        CREATE TRIGGER fail BEFORE INSERT ON shop.goods FOR EACH ROW WHEN (new.code <> '') EXECUTE FUNCTION shop.fail()""")
    bad = [{"tags": "a=>"}, {"path": "a..b"}, {"words": "a:"}, {"query": "a &"}, {"kind": "missing"}, {"id": -1}]
    bad += [{"code": code} for code in ("U0001", "53000", "0A000")]
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, {"id": 0}, *({"id": 9} | it for it in bad), {"id": 1})
    url = postgres.url.replace("postgres@", "shop@")
    start_pipe(manifests({stream: to(postgres, "goods", url=url) | dead_letters_to(failed)}))
    until_rows(postgres, "shop.goods", [0, 1])
    assert len(reasons(kinesis, failed)) == len(bad)


@pytest.mark.parametrize(
    ("kind", "retry"),
    [
        ("postgresql", {"attempts": 0}),
        pytest.param("redshift", {"attempts": 2}, marks=pytest.mark.nightly),
    ],
)
def test_a_constraint_against_every_row_discards_none(kinesis, make_stream, start_pipe, postgres, kind: str, retry: dict) -> None:
    stream, table = make_stream(), f"migrated_{kind}"
    postgres.query(f"CREATE TABLE {table} (id int CHECK (id <> 1), CONSTRAINT wrong CHECK (id < 0))")
    put(kinesis, stream, *RECORDS)
    with Store() as store:
        target = {"url": postgres.url, "table": table}
        if kind == "redshift":
            target["url"] = f"postgresql://postgres@127.0.0.1:{Redshift(postgres.port, store.folder).port}/postgres"
            target["iamRole"] = "arn:aws:iam::1:role/load"
            target["staging"] = {"bucket": "records", "endpoint": f"http://127.0.0.1:{store.port}", "credentials": "store"}
        spec = {"to": {kind: target}, "retry": retry, "batch": {"window": "200ms"}}
        start_pipe(manifests({stream: spec}, store=KEYS)).wait_for(UNDECIDED)
        postgres.query(f"ALTER TABLE {table} DROP CONSTRAINT wrong")
        until_rows(postgres, table, [0, 2, 3])


@pytest.mark.nightly
def test_a_table_that_no_record_fits_discards_none(kinesis, make_stream, start_pipe, postgres) -> None:
    stream = make_stream()
    postgres.query("CREATE TABLE renamed (id int)")
    put(kinesis, stream, {"id": 0})
    pipe = start_pipe(manifests({stream: to(postgres, "renamed") | DISCARDS}))
    until_rows(postgres, "renamed", [0])
    postgres.query("ALTER TABLE renamed RENAME id TO number")
    put(kinesis, stream, {"id": 1}, {"other": 2}, {"id": 3})
    pipe.wait_for(UNDECIDED)
    postgres.query("ALTER TABLE renamed RENAME number TO id")
    until_rows(postgres, "renamed", [0, 1, 3])


@pytest.mark.nightly
@pytest.mark.parametrize("settings", [{}, {"tumblingWindow": "15m"}], ids=["plain", "window"])
def test_a_broken_function_discards_no_batch(kinesis, make_stream, start_pipe, start_function, tmp_path, settings: dict) -> None:
    stream, repaired = make_stream(), tmp_path / "repaired"
    put(kinesis, stream, "a", "b", "bad", "c", "d")
    spec = {"to": {"function": settings}, "batch": {"records": 2}, "retry": {"attempts": 0, "bisect": False}}
    pipe = start_pipe(manifests({stream: spec}))
    function = start_function(FUNCTION.format(repaired=str(repaired)), pipe.runtime_api)
    pipe.wait_for(UNDECIDED)
    repaired.touch()
    eventually(lambda: {"a", "b", "d"} <= set(" ".join(function.seen()).split()), seconds=60, what="the other batches")


def test_a_deletion_is_no_evidence_about_an_upsert(kinesis, make_stream, start_pipe, postgres) -> None:
    stream = make_stream()
    postgres.query("CREATE TABLE only_deletes (id int PRIMARY KEY CONSTRAINT wrong CHECK (id < 0))")
    put(kinesis, stream, {"id": 1}, {"id": 2, "op": "delete"}, {"id": 3})
    upsert = {"key": ["id"], "deleteWhen": [{"data": {"op": ["delete"]}}]}
    start_pipe(manifests({stream: to(postgres, "only_deletes", upsert=upsert) | DISCARDS})).wait_for(UNDECIDED)
    postgres.query("ALTER TABLE only_deletes DROP CONSTRAINT wrong")
    until_rows(postgres, "only_deletes", [1, 3])


@pytest.mark.nightly
@pytest.mark.parametrize("kind", ["webhook", "http", "alertmanager", "opensearch"])
def test_an_endpoint_that_rejects_everything_loses_nothing(kinesis, make_stream, start_pipe, kind: str) -> None:
    stream = make_stream()
    put(kinesis, stream, *RECORDS)
    with closing(Endpoint(kind, 400, {0, 1, 2, 3})) as endpoint:
        start_pipe(manifests({stream: endpoint.spec | DISCARDS})).wait_for(UNDECIDED)
        endpoint.failing = set()
        eventually(lambda: set(endpoint.taken) == {0, 1, 2, 3}, seconds=60, what="all records")
        assert endpoint.taken == [0, 1, 2, 3] or kind == "opensearch"


@pytest.mark.parametrize("kind", ["webhook", pytest.param("http", marks=pytest.mark.nightly)])
def test_a_repeated_request_is_the_evidence_if_all_records_have_one_key(kinesis, make_stream, start_pipe, kind: str) -> None:
    stream = make_stream()
    put(kinesis, stream, *RECORDS)
    with closing(Endpoint(kind, 400, {2})) as endpoint:
        start_pipe(manifests({stream: endpoint.spec | DISCARDS}))
        eventually(lambda: 3 in endpoint.taken, seconds=60, what="the last record")
    header = "idempotency-key" if kind == "webhook" else "x-amz-firehose-request-id"
    *earlier, repeat, _rejected, _last = [it.headers[header] for it in endpoint.requests]
    assert endpoint.taken == ([0, 1, 1, 3] if kind == "webhook" else [0, 1, 0, 1, 3])
    assert repeat in earlier


@pytest.mark.nightly
@pytest.mark.parametrize(("kind", "status"), [("webhook", 409), ("http", 500), ("alertmanager", 403), ("opensearch", 400)])
def test_any_status_for_only_one_record_is_its_own(kinesis, make_stream, start_pipe, kind: str, status: int) -> None:
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, *RECORDS[:2])
    put(kinesis, stream, *RECORDS[2:], key="other")
    with closing(Endpoint(kind, status, {1})) as endpoint:
        start_pipe(manifests({stream: endpoint.spec | dead_letters_to(failed)}))
        eventually(lambda: 3 in endpoint.taken and reasons(kinesis, failed), seconds=90, what="the last record")
        assert endpoint.taken == [0, 2, 3]
    assert len(reasons(kinesis, failed)) == 1


@pytest.mark.nightly
def test_a_broken_transformation_discards_nothing(kinesis, make_stream, start_pipe, start_function, tmp_path) -> None:
    stream, copy, repaired = make_stream(), make_stream(), tmp_path / "repaired"
    put(kinesis, stream, "a", "bad", "b")
    pipe = start_pipe(manifests({stream: {"transform": {}, "to": {"stream": {"name": copy}}, **DISCARDS}}))
    start_function(TRANSFORMATION.format(repaired=str(repaired)), pipe.runtime_api)
    pipe.wait_for(UNDECIDED)
    repaired.touch()
    assert [it["Data"] for it in read_all(kinesis, copy, SHARD, at_least=2)] == [b"a", b"b"]


@pytest.mark.nightly
def test_a_record_is_skipped_while_the_pipe_waits_for_its_target(server, kinesis, make_stream, start_pipe) -> None:
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, *RECORDS)
    with closing(Endpoint("webhook", 503, {1})) as endpoint:
        start_pipe(manifests({stream: endpoint.spec | dead_letters_to(failed)}))
        eventually(lambda: listed(server, stream).get("WaitingAt"), seconds=60, what="the record in the status")
        anabranch(server, "pipe", "skip", stream)
        eventually(lambda: endpoint.taken == [0, 2, 3], seconds=60, what="the other records")
    assert [it[:3] for it in reasons(kinesis, failed)] == ["503"]


@pytest.mark.nightly
@pytest.mark.parametrize("destination", ["stream", "s3"])
def test_a_dead_letter_is_skipped_while_its_destination_is_down(server, kinesis, make_stream, start_pipe, destination) -> None:
    stream = make_stream()
    put(kinesis, stream, *RECORDS)
    bucket = {"bucket": "failed", "endpoint": f"http://127.0.0.1:{free_port()}", "credentials": "store"}
    on_failure = {"stream": "missing"} if destination == "stream" else {"s3": bucket}
    with closing(Endpoint("webhook", 400, {1})) as endpoint:
        start_pipe(manifests({stream: endpoint.spec | DISCARDS | {"onFailure": on_failure}}, store=KEYS))
        eventually(lambda: listed(server, stream).get("WaitingAt"), seconds=90, what="the dead letter in the status")
        assert "a skip discards this dead letter" in listed(server, stream)["State"]
        anabranch(server, "pipe", "skip", stream)
        eventually(lambda: endpoint.taken == [0, 2, 3], seconds=90, what="the other records")
