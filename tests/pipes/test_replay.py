"""`anabranch pipe replay --pipe` keeps the guarantee of the target when it is interrupted."""

from __future__ import annotations

import contextlib
import gzip
import json
import subprocess
import threading
from pipes.stand_ins import StandIn, accept, dead_letters_to, manifests, put
from pipes.test_dead_letters import SHARD, ids, to_table
from pipes.test_formats import call, stored

import psycopg
import pytest

from harness.kinesis import eventually, read_all
from harness.server import Server, binary

KEYS = {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"}


@pytest.fixture
def start_replay(server):
    started: list[subprocess.Popen[str]] = []

    def start(pipe: str, *arguments: str) -> subprocess.Popen[str]:
        command = [binary(), "pipe", "replay", "--pipe", pipe, *arguments, "--endpoint-url", server.endpoint]
        started.append(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.wait()


def output(replay: subprocess.Popen[str]) -> str:
    return replay.communicate(timeout=60)[0]


def kill(server: Server, pipe, name: str) -> None:
    """The next process need not wait until the worker counts as lost."""
    pipe.kill()
    call(server, "WritePipeState", Entries={f"worker/{name}/{stored(server, f'lease/{name}')['owner']}": None})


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
        assert "a replay with --from trim-horizon is running" in output(start_replay(stream, "--from", "1h"))
        kill(server, pipe, stream)
        blocker.rollback()
    start_pipe(manifest)
    assert "0 dead-lettered again, or more just before an interruption; next time" in output(replay)
    assert ids(postgres, "interrupted") == list(range(6))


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
        kill(server, pipe, stream)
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
    assert output(start_replay(stream, "--overwrite")).startswith("1 records delivered")
    assert postgres.query("SELECT v FROM overwritten") == [("old",)]
