"""One bad record costs only itself, and comes back whatever its size."""

from __future__ import annotations

import base64
import json
import random
import subprocess
import time
from pipes.programs import Store
from pipes.stand_ins import dead_letters_to, manifests, put, reasons
from pipes.test_aggregation import put as put_packed
from pipes.test_control import anabranch, until_blocked
from pipes.test_functions import HANDLER

import pytest

from harness.kinesis import eventually, read_all

SHARD = "shardId-000000000000"


def to_table(postgres, table: str) -> dict:
    return {"postgresql": {"url": postgres.url, "table": table}}


def ids(postgres, table: str) -> list[int]:
    return [number for (number,) in postgres.query(f"SELECT id FROM {table} ORDER BY id")]


def test_one_member_of_an_aggregate_blocks_is_skipped_and_is_replayed(kinesis, server, make_stream, start_pipe, postgres):
    stream, failures = make_stream(), make_stream()
    postgres.query("CREATE TABLE members (id int CONSTRAINT not_five CHECK (id <> 5))")
    put_packed(kinesis, stream, range(10))
    manifest = manifests({stream: {"to": to_table(postgres, "members"), "onFailure": {"stream": failures}}})
    pipe = start_pipe(manifest)
    pipe.wait_for("is blocked at record")
    # The next process continues inside the record.
    pipe.stop()
    assert ids(postgres, "members") == [0, 1, 2, 3, 4]
    start_pipe(manifest).wait_for("is blocked at record")
    until_blocked(server, stream, "not_five")
    anabranch(server, "pipe", "skip", stream)
    eventually(lambda: ids(postgres, "members") == [0, 1, 2, 3, 4, 6, 7, 8, 9], what="the other members")
    [reason] = reasons(kinesis, failures, at_least=1)
    assert "not_five" in reason
    postgres.query("ALTER TABLE members DROP CONSTRAINT not_five")
    assert anabranch(server, "pipe", "replay", stream, "--all").startswith("1 delivered, 0 dead-lettered again")
    assert ids(postgres, "members") == list(range(10))
    assert len(read_all(kinesis, stream, SHARD, at_least=1)) == 1


def test_a_large_dead_letter_is_replayed_whole(kinesis, server, make_stream, start_pipe, postgres):
    stream, failures = make_stream(), make_stream()
    postgres.query("CREATE TABLE large (id int CONSTRAINT small CHECK (id < 2), text text)")
    text = random.randbytes(500_000).hex()
    put(kinesis, stream, {"id": 2, "text": text}, {"id": 1})
    start_pipe(manifests({stream: {"to": to_table(postgres, "large"), **dead_letters_to(failures)}}))
    eventually(lambda: ids(postgres, "large") == [1], what="the record behind it")
    postgres.query("ALTER TABLE large DROP CONSTRAINT small")
    assert anabranch(server, "pipe", "replay", stream, "--all").startswith("1 delivered")
    assert postgres.query("SELECT text FROM large WHERE id = 2") == [(text,)]


def test_dead_letters_in_a_bucket_are_replayed_until_they_fit(kinesis, server, make_stream, start_pipe, postgres):
    stream = make_stream()
    postgres.query("CREATE TABLE bucketed (id int CONSTRAINT small CHECK (id < 2))")
    put(kinesis, stream, {"id": 2}, {"id": 3}, {"id": 1})
    with Store() as store:
        bucket = {"bucket": "records", "prefix": "failed/", "endpoint": f"http://127.0.0.1:{store.port}", "credentials": "keys"}
        spec = {"to": to_table(postgres, "bucketed"), "retry": {"attempts": 0}, "onFailure": {"s3": bucket}}
        start_pipe(manifests({stream: spec}, keys={"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"}))
        eventually(lambda: ids(postgres, "bucketed") == [1], what="the good record")
        letters = [json.loads(it.read_text()) for it in sorted((store.folder / "records/failed" / stream).rglob("*.json"))]
        data = [base64.b64decode(json.loads(it["payload"])["Records"][0]["kinesis"]["data"]) for it in letters]
        assert data == [b'{"id": 2}', b'{"id": 3}']
        postgres.query("ALTER TABLE bucketed DROP CONSTRAINT small, ADD CONSTRAINT small CHECK (id < 3)")
        with pytest.raises(subprocess.CalledProcessError) as partly:
            anabranch(server, "pipe", "replay", stream, "--all")
        assert partly.value.stdout == "1 delivered, 1 dead-lettered again\n"
        postgres.query("ALTER TABLE bucketed DROP CONSTRAINT small")
        assert anabranch(server, "pipe", "replay", stream, "--all").startswith("1 delivered, 0 ")
    assert ids(postgres, "bucketed") == [1, 2, 3]


@pytest.mark.nightly
def test_a_function_never_gets_a_record_beyond_its_maximum_age(kinesis, make_stream, start_pipe, start_function):
    stream, failures = make_stream(), make_stream()
    put(kinesis, stream, "old")
    time.sleep(61)
    put(kinesis, stream, "new")
    spec = {"to": {"function": {}}, "retry": {"maxAge": "1m", "bisect": False}, "onFailure": {"stream": failures}}
    function = start_function(HANDLER, start_pipe(manifests({stream: spec})).runtime_api)
    eventually(lambda: function.seen() == ["k new"], what="the new record alone")
    assert reasons(kinesis, failures, at_least=1) == ["the record is older than retry.maxAge"]


def test_with_only_a_maximum_age_a_repaired_target_loses_no_record(kinesis, server, make_stream, start_pipe, postgres):
    stream = make_stream()
    postgres.query("CREATE TABLE repaired (id int CONSTRAINT wrong CHECK (id < 0))")
    put(kinesis, stream, *({"id": it} for it in range(20)))
    start_pipe(manifests({stream: {"to": to_table(postgres, "repaired"), "retry": {"maxAge": "1h"}}}))
    until_blocked(server, stream, "wrong")
    postgres.query("ALTER TABLE repaired DROP CONSTRAINT wrong")
    eventually(lambda: postgres.query("SELECT id FROM repaired ORDER BY id") == [(it,) for it in range(20)], what="all rows")
