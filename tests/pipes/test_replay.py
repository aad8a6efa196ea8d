"""`anabranch pipe replay` misses no dead letter, keeps the order of a key, and keeps the guarantee of the target."""

from __future__ import annotations

import contextlib
import gzip
import json
import subprocess
import threading
import time
from pipes.programs import Postgres, Store
from pipes.stand_ins import StandIn, accept, dead_letters_to, forward, manifests, put, reasons
from pipes.test_dead_letters import SHARD, ids, to_table
from pipes.test_formats import listed, stored
from pipes.workers import crash

import psycopg
import pytest

from harness.kinesis import eventually, read_all, wait_active
from harness.server import binary

KEYS = {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"}


@pytest.fixture
def start_replay(server):
    started: list[subprocess.Popen[str]] = []

    def start(pipe: str, *arguments: str) -> subprocess.Popen[str]:
        command = [binary(), "pipe", "replay", pipe, "--all", *arguments, "--endpoint-url", server.endpoint]
        started.append(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.wait()


def output(replay: subprocess.Popen[str]) -> str:
    return replay.communicate(timeout=60)[0]


def fail_all(kinesis, postgres, start_pipe, stream: str, failures: str, table: str, count: int) -> list[bytes]:
    """Returns the dead letters of `count` records."""
    postgres.query(f"CREATE TABLE {table} (id int CONSTRAINT never CHECK (id < 0))")
    put(kinesis, stream, *({"id": number} for number in range(count)))
    pipe = start_pipe(manifests({stream: {"to": to_table(postgres, table), **dead_letters_to(failures)}}))
    letters = [it["Data"] for it in read_all(kinesis, failures, SHARD, at_least=count)]
    pipe.stop()
    postgres.query(f"ALTER TABLE {table} DROP CONSTRAINT never")
    return letters


def test_rows_arrive_once_although_the_worker_dies(kinesis, server, make_stream, start_pipe, start_replay, postgres):
    stream, first, failures = make_stream(), make_stream(), make_stream()
    letters = fail_all(kinesis, postgres, start_pipe, stream, first, "interrupted", 6)
    # Crashes write dead letters twice, and parallel batches in any order.
    put(kinesis, failures, *reversed(letters), letters[2])
    postgres.query("CREATE UNIQUE INDEX ON interrupted (id) WHERE id = 4")
    manifest = manifests(
        {stream: {"to": to_table(postgres, "interrupted"), "batch": {"records": 2}, **dead_letters_to(failures)}}
    )
    pipe = start_pipe(manifest)
    pipe.wait_for("running")
    with psycopg.connect(postgres.url) as blocker:
        blocker.execute("INSERT INTO interrupted VALUES (4)")
        replay = start_replay(stream)
        eventually(lambda: len(ids(postgres, "interrupted")) >= 2, what="the first rows")
        crash(pipe, stream)
        blocker.rollback()
    start_pipe(manifest)
    assert "0 dead-lettered again" in output(replay)
    assert ids(postgres, "interrupted") == list(range(6))


def test_a_replay_waits_for_a_database_that_is_down(kinesis, server, make_stream, start_pipe, start_replay):
    stream, failures = make_stream(), make_stream()
    with Postgres() as postgres:
        fail_all(kinesis, postgres, start_pipe, stream, failures, "down", 3)
        pipe = start_pipe(manifests({stream: {"to": to_table(postgres, "down"), **dead_letters_to(failures)}}))
        pipe.wait_for("running")
        postgres.stop()
        try:
            replay = start_replay(stream)
            eventually(lambda: listed(server, stream).get("Error") or replay.poll() is not None, what="the outage")
        finally:
            postgres.start()
        assert "0 dead-lettered again" in output(replay)
        assert ids(postgres, "down") == [0, 1, 2]


def test_files_arrive_once_although_the_worker_dies(kinesis, server, make_stream, start_pipe, start_replay, postgres):
    stream, failures, is_killed, files = make_stream(), make_stream(), threading.Event(), {}
    fail_all(kinesis, postgres, start_pipe, stream, failures, "filed", 6)

    def answer(request):
        if request.method != "PUT":
            return 404, {}, ""
        files[request.path] = request.body
        # The bucket has the second file, and its response is lost.
        if len(files) == 2:
            is_killed.wait(30)
        return accept(request)

    with contextlib.closing(StandIn(answer)) as bucket:
        to = {"s3": {"bucket": "b", "endpoint": bucket.url, "credentials": "keys"}}
        manifest = manifests({stream: {"to": to, "batch": {"records": 2}, **dead_letters_to(failures)}}, keys=KEYS)
        pipe = start_pipe(manifest)
        pipe.wait_for("running")
        replay = start_replay(stream)
        eventually(lambda: len(files) == 2, what="two files")
        crash(pipe, stream)
        is_killed.set()
        start_pipe(manifest)
        assert "0 dead-lettered again" in output(replay)
    found = [json.loads(line)["id"] for body in files.values() for line in gzip.decompress(body).splitlines()]
    assert sorted(found) == list(range(6))


def test_an_upsert_is_replayed_only_with_overwrite(kinesis, make_stream, start_pipe, start_replay, postgres):
    stream, failures = make_stream(), make_stream()
    postgres.query("CREATE TABLE overwritten (id int PRIMARY KEY, v text CONSTRAINT newer CHECK (v <> 'old'))")
    to = {"postgresql": {"url": postgres.url, "table": "overwritten", "upsert": {"key": ["id"]}}}
    start_pipe(manifests({stream: {"to": to, "batch": {"records": 1}, **dead_letters_to(failures)}}))
    put(kinesis, stream, {"id": 1, "v": "old"}, {"id": 1, "v": "new"})
    eventually(lambda: postgres.query("SELECT v FROM overwritten") == [("new",)], what="the newer row")
    postgres.query("ALTER TABLE overwritten DROP CONSTRAINT newer")
    assert "add --overwrite" in output(start_replay(stream))
    assert postgres.query("SELECT v FROM overwritten") == [("new",)]
    assert output(start_replay(stream, "--overwrite")).endswith("1 delivered, 0 dead-lettered again\n")
    assert postgres.query("SELECT v FROM overwritten") == [("old",)]


@pytest.mark.parametrize("workers", [1, pytest.param(2, marks=pytest.mark.nightly)])
def test_a_replay_waits_for_a_dead_letter_that_is_being_written(
    kinesis, server, make_stream, start_pipe, start_replay, postgres, workers
):
    """With two workers, only the dead letter of the one without the lease is late."""
    stream, table, may_write = make_stream(workers), f"awaited{workers}", threading.Event()
    postgres.query(f"CREATE TABLE {table} (id int CONSTRAINT never CHECK (id < 0))")

    def answer(request):
        if request.method == "PUT":
            may_write.wait(50)
        return forward(request, store.port)

    with Store() as store, contextlib.closing(StandIn(answer)) as bucket:
        failures = {"s3": {"bucket": "records", "endpoint": bucket.url, "credentials": "keys"}}
        spec = {"to": to_table(postgres, table), "retry": {"attempts": 0}, "onFailure": failures}
        for _ in range(workers):
            start_pipe(manifests({stream: spec}, keys=KEYS))
        shard = 0
        if workers == 2:
            shares = lambda: (stored(server, f"layout/{stream}") or {"shares": [{}]})["shares"]  # noqa: E731
            [shard] = eventually(lambda: shares()[1:] and shares()[1]["shards"], seconds=40, what="the second worker")
        kinesis.put_record(StreamName=stream, PartitionKey="k", ExplicitHashKey=str(shard * 2**127), Data=b'{"id": 1}')
        eventually(lambda: any(request.method == "PUT" for request in bucket.requests), what="the dead letter")
        postgres.query(f"ALTER TABLE {table} DROP CONSTRAINT never")
        replay = start_replay(stream)
        # A worker sees the order within three seconds.
        time.sleep(4 * workers)
        may_write.set()
        assert output(replay).endswith("1 delivered, 0 dead-lettered again\n")
    assert ids(postgres, table) == [1]


def turns(postgres, table: str) -> list[int]:
    return [number for (number,) in postgres.query(f"SELECT id FROM {table} ORDER BY turn")]


def test_a_key_keeps_its_order_across_a_reshard(kinesis, server, make_stream, start_pipe, start_replay, postgres):
    stream, first, failures = make_stream(), make_stream(), make_stream()
    postgres.query("CREATE TABLE ordered (turn serial, id int CONSTRAINT never CHECK (id < 0))")
    put(kinesis, stream, *({"id": number} for number in range(10)))
    kinesis.split_shard(StreamName=stream, ShardToSplit=SHARD, NewStartingHashKey=str(2**127))
    wait_active(kinesis, stream)
    put(kinesis, stream, {"id": 10})
    spec = {"to": to_table(postgres, "ordered"), "batch": {"records": 1}}
    pipe = start_pipe(manifests({stream: spec | dead_letters_to(first)}))
    letters = [it["Data"] for it in read_all(kinesis, first, SHARD, at_least=11)]
    pipe.stop()
    postgres.query("ALTER TABLE ordered DROP CONSTRAINT never")
    # A dead-letter stream with several shards can be read in this order.
    put(kinesis, failures, letters[-1], *letters[:-1])
    start_pipe(manifests({stream: spec | dead_letters_to(failures)})).wait_for("running")
    assert output(start_replay(stream)).endswith("11 delivered, 0 dead-lettered again\n")
    assert turns(postgres, "ordered") == list(range(11))


FAILS_EVEN_NUMBERS = """
import base64, json

def handler(event, context):
    def result(it):
        number = json.loads(base64.b64decode(it["data"]))["id"]
        data = base64.b64encode(json.dumps({"id": number + 100}).encode()).decode()
        return {**it, "data": data, "result": "ProcessingFailed" if FAILS and number % 2 == 0 else "Ok"}
    return {"records": [result(it) for it in event["records"]]}
"""


@pytest.mark.nightly
def test_a_key_keeps_its_order_whether_the_function_or_the_target_has_rejected_it(
    kinesis, make_stream, start_pipe, start_replay, start_function, postgres
):
    stream, failures = make_stream(), make_stream()
    postgres.query("CREATE TABLE staged (turn serial, id int CONSTRAINT never CHECK (id < 0))")
    put(kinesis, stream, *({"id": number} for number in range(6)))
    manifest = manifests({stream: {"transform": {}, "to": to_table(postgres, "staged"), **dead_letters_to(failures)}})
    pipe = start_pipe(manifest)
    start_function(f"FAILS = True\n{FAILS_EVEN_NUMBERS}", pipe.runtime_api)
    eventually(lambda: len(reasons(kinesis, failures)) == 6, seconds=30, what="all dead letters")
    pipe.stop()
    postgres.query("ALTER TABLE staged DROP CONSTRAINT never")
    pipe = start_pipe(manifest)
    start_function(f"FAILS = False\n{FAILS_EVEN_NUMBERS}", pipe.runtime_api)
    pipe.wait_for("running")
    assert output(start_replay(stream)).endswith("6 delivered, 0 dead-lettered again\n")
    assert turns(postgres, "staged") == list(range(100, 106))
