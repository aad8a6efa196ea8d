"""`latest` and "how long ago" are times of the server, whatever the clock of the command's machine shows."""

from __future__ import annotations

import os
import subprocess
from pipes.programs import PipeProcess
from pipes.stand_ins import manifests, put
from pipes.test_catalog import apply
from pipes.test_formats import SHARD, listed

import pytest

from harness import kinesis as k
from harness.clock import Clock, needs_faketime
from harness.server import Server, binary
from harness.waiting import eventually

pytestmark = needs_faketime


@pytest.fixture
def clock(tmp_path) -> Clock:
    """Four minutes ahead, with which a signature is still valid."""
    fast = Clock(tmp_path / "clock")
    fast.set("+4m")
    return fast


def run(server: Server, clock: Clock, *arguments: str) -> str:
    command = [binary(), *arguments, "--endpoint-url", server.endpoint]
    done = subprocess.run(command, env=os.environ | clock.environment(), capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    return done.stdout


def copies(kinesis, stream: str, at_least: int) -> list[bytes]:
    return [it["Data"] for it in k.read_all(kinesis, stream, SHARD, at_least=at_least, seconds=30)]


def test_a_time_ago_skips_no_record(server, kinesis, make_stream, clock):
    stream, application = make_stream(), k.unique_name("app")
    put(kinesis, stream, "recent")
    for command in (("get", stream, "0"), ("tail", stream, "--no-follow"), ("records", stream)):
        assert "recent" in run(server, clock, *command, "--from", "3m"), command
    run(server, clock, "consumers", "reset", application, "--stream", stream, "--to", "3m", "--create")
    (lease,) = k.client(server, "dynamodb").scan(TableName=application)["Items"]
    (record,) = k.read_all(kinesis, stream, SHARD)
    checkpoint = lease["checkpoint"]["S"]
    assert checkpoint == "TRIM_HORIZON" or int(checkpoint) < int(record["SequenceNumber"])


@pytest.mark.nightly
@pytest.mark.parametrize("offset", ["+4m", "-4m"])
def test_a_move_to_latest_skips_exactly_the_earlier_records(clock, offset):
    clock.set(offset)
    with Server() as server:
        kinesis = k.client(server)
        for stream in ("orders", "copy"):
            kinesis.create_stream(StreamName=stream, ShardCount=1)
            k.wait_active(kinesis, stream)
        apply(server, manifests({"orders": {"to": {"stream": {"name": "copy"}}}}))
        eventually(lambda: listed(server, "orders")["State"] == "running", what="the start")
        run(server, clock, "pipe", "pause", "orders")
        eventually(lambda: listed(server, "orders")["State"] == "paused", what="the pause")
        put(kinesis, "orders", "earlier")
        run(server, clock, "pipe", "move", "orders", "--to", "latest")
        put(kinesis, "orders", "later")
        run(server, clock, "pipe", "resume", "orders")
        assert copies(kinesis, "copy", 1) == [b"later"]
        run(server, clock, "pipe", "move", "orders", "--to", "3m")
        assert copies(kinesis, "copy", 3) == [b"later", b"earlier", b"later"]


@pytest.mark.nightly
def test_a_pipe_from_a_file_starts_at_latest_by_the_server(server, kinesis, make_stream, clock, tmp_path):
    stream, target, file = make_stream(), make_stream(), tmp_path / "pipe.yaml"
    file.write_text(manifests({stream: {"from": "Latest", "to": {"stream": {"name": target}}}}))
    pipe = PipeProcess(server, tmp_path / "log", ("--file", str(file)), clock.environment())
    try:
        pipe.wait_for(f"{stream}: running")
        put(kinesis, stream, "later")
        assert copies(kinesis, target, 1) == [b"later"]
    finally:
        pipe.kill()


@pytest.mark.nightly
def test_a_fast_clock_does_not_delete_the_position_of_a_running_pipe(server, make_stream, clock, tmp_path):
    stream, target, file = make_stream(), make_stream(), tmp_path / "pipe.yaml"
    file.write_text(manifests({stream: {"to": {"stream": {"name": target}}}}))
    pipe = PipeProcess(server, tmp_path / "log", ("--file", str(file)), {})
    try:
        pipe.wait_for(f"{stream}: running")
        command = [binary(), "pipe", "delete", stream, "--endpoint-url", server.endpoint]
        done = subprocess.run(command, env=os.environ | clock.environment(), capture_output=True, text=True, timeout=60)
        assert done.returncode != 0, done.stdout
        assert listed(server, stream)["State"] == "running"
    finally:
        pipe.kill()
