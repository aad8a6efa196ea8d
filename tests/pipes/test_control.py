"""Pause, resume, move, and what `anabranch standalone` and `anabranch consumers` know of pipes."""

from __future__ import annotations

import json
import subprocess
import time
from pipes.stand_ins import manifests
from pipes.test_functions import HANDLER, function_pipe, put

import pytest

from harness import kinesis as k
from harness.credentials import OWNER, write
from harness.kinesis import eventually
from harness.server import Server, binary


def anabranch(server: Server, *arguments: str) -> str:
    command = [binary(), *arguments, "--endpoint-url", server.endpoint]
    return subprocess.run(command, check=True, capture_output=True, text=True, timeout=60).stdout


def until_blocked(server: Server, stream: str, error: str) -> None:
    """The status shows an error as the last one half a second before the pipe counts as blocked."""

    def is_blocked() -> bool:
        status = anabranch(server, "status", stream)
        return "is blocked at record" in status and error in status

    eventually(is_blocked, what="the blocked record in the status")


@pytest.mark.core
def test_a_pipe_is_paused_resumed_and_moved(kinesis, make_stream, server, start_pipe, start_function):
    stream = make_stream()
    put(kinesis, stream, "1", "2")
    pipe = start_pipe(None, stream)
    function = start_function(HANDLER, pipe.runtime_api)
    eventually(lambda: function.seen() == ["k 1", "k 2"], what="two records")
    anabranch(server, "pipe", "pause", stream)
    listed = json.loads(anabranch(server, "pipe", "list", "-o", "json"))
    assert [it["Phase"] for it in listed if it["PipeName"] == stream] == ["Paused"]
    pipe.wait_for(f"{stream}: paused")
    put(kinesis, stream, "3")
    time.sleep(1)
    assert len(function.seen()) == 2
    anabranch(server, "pipe", "resume", stream)
    eventually(lambda: function.seen()[2:] == ["k 3"], what="the third record")
    anabranch(server, "pipe", "move", stream, "--to", "trim-horizon")
    eventually(lambda: function.seen()[3:] == ["k 1", "k 2", "k 3"], what="all records again")


def test_a_pipe_is_a_consumer_with_a_lag(kinesis, make_stream, server, start_pipe, start_function):
    stream = make_stream()
    put(kinesis, stream, "1", "poison", "2")
    pipe = start_pipe(None, stream)
    start_function(HANDLER, pipe.runtime_api)
    pipe.wait_for("ValueError: poison")

    def lags() -> list[tuple[str, int]]:
        consumers = json.loads(anabranch(server, "consumers", stream, "--output", "json"))
        return [(consumer["ConsumerName"], consumer["Lag"]["Records"]) for consumer in consumers]

    eventually(lambda: lags() == [(stream, 2)], what="a lag of two records")


@pytest.mark.core
def test_a_refused_record_is_skipped_by_command(kinesis, make_stream, server, start_pipe, start_function):
    stream = make_stream()
    put(kinesis, stream, "1", "poison", "2")
    pipe = start_pipe(None, stream)
    function = start_function(HANDLER, pipe.runtime_api)
    pipe.wait_for("ValueError: poison")
    until_blocked(server, stream, "ValueError: poison")
    assert f"ERROR: Pipe {stream} is blocked by a record that its target rejects." in anabranch(server, "status")
    anabranch(server, "pipe", "skip", stream)
    eventually(lambda: function.seen()[-1:] == ["k 2"], what="the record behind")
    eventually(lambda: "ERROR" not in anabranch(server, "status", stream), what="a healthy stream")


@pytest.mark.nightly
def test_each_skip_in_a_row_passes_another_record(kinesis, make_stream, server, start_pipe, postgres):
    stream = make_stream(2)
    postgres.query("CREATE TABLE positive (id int CHECK (id > 0))")
    for hash_key in (0, 2**127 + 1):
        kinesis.put_record(StreamName=stream, PartitionKey="k", ExplicitHashKey=str(hash_key), Data=b'{"id": 0}')
    start_pipe(manifests({stream: {"to": {"postgresql": {"url": postgres.url, "table": "positive"}}}}))
    until_blocked(server, stream, "at least 2 shards are blocked")

    command = [binary(), "pipe", "skip", stream, "--endpoint-url", server.endpoint]
    first, second = [subprocess.run(command, check=True, capture_output=True, text=True, timeout=60) for _ in range(2)]
    assert first.stdout != second.stdout
    assert "waits at another record" in first.stderr and "waits at another record" not in second.stderr
    eventually(lambda: "ERROR" not in anabranch(server, "status", stream), what="the end of both blocks")


@pytest.mark.parametrize("anonymous", [True, False])
def test_a_standalone_server_runs_the_pipes_of_its_manifests(tmp_path, start_function, anonymous):
    manifests = tmp_path / "manifests"
    manifests.mkdir()
    stream = "apiVersion: anabranch.dev/v1alpha1\nkind: DataStream\nmetadata: {name: orders}\nspec: {}\n---"
    (manifests / "all.yaml").write_text(stream + function_pipe("orders"))
    arguments = ["--manifests", str(manifests), "--runtime-api", "127.0.0.1:0"]
    if not anonymous:
        arguments += ["--credentials", str(write(tmp_path / "credentials.yaml"))]
    with Server(*arguments, anonymous=anonymous) as server:
        kinesis = k.client(server, access_key=OWNER.access_key, secret_key=OWNER.secret_key)
        runtime_api = server.log().split("AWS_LAMBDA_RUNTIME_API=")[1].split()[0]
        function = start_function(HANDLER, runtime_api)
        put(kinesis, "orders", "1")
        eventually(lambda: function.seen() == ["k 1"], what="the record")


def test_wrong_manifests_say_what_to_write(make_stream, start_pipe):
    stream = make_stream()
    for manifest, error in [
        (function_pipe("missing-stream"), "missing-stream"),
        (function_pipe(stream, "  parallelism: 11"), "parallelism must be between 1 and 10"),
        (function_pipe(stream, "  filter: [{data: {a: 1}}]"), "1 must be in a list: [1]"),
        (function_pipe(stream).replace("function", "fonction"), "use `function`"),
        (function_pipe(stream, "  from: yesterday"), "from must be TrimHorizon, Latest, a time"),
    ]:
        start_pipe(manifest).wait_for(error)


def test_the_lag_is_known_after_the_stream_is_created_again_with_fewer_shards(kinesis, make_stream, server, start_pipe):
    stream = make_stream(2)
    start_pipe(None, stream).wait_for(f"{stream}: running")
    kinesis.delete_stream(StreamName=stream)
    eventually(lambda: stream not in kinesis.list_streams(Limit=10_000)["StreamNames"], what="the end of the stream")
    kinesis.create_stream(StreamName=stream, ShardCount=1)
    k.wait_active(kinesis, stream)
    put(kinesis, stream, "1", "2")

    def lags() -> list[int]:
        consumers = json.loads(anabranch(server, "consumers", stream, "--output", "json"))
        return [(consumer["Lag"] or {}).get("Records") for consumer in consumers]

    eventually(lambda: lags() == [2], what="the lag in the new stream")


def test_a_stopped_pipe_has_no_worker(make_stream, server, start_pipe):
    stream = make_stream()
    pipe = start_pipe(None, stream)

    def owners() -> list[bool]:
        consumers = json.loads(anabranch(server, "consumers", stream, "--output", "json"))
        return [shard["Owner"] is not None for consumer in consumers for shard in consumer["Shards"]]

    eventually(lambda: owners() == [True], what="the worker")
    pipe.stop()
    assert owners() == [False]


@pytest.mark.nightly
def test_a_move_to_latest_repeats_no_record(kinesis, make_stream, server, start_pipe, postgres):
    stream = make_stream()
    postgres.query("CREATE TABLE moved (id int)")
    start_pipe(manifests({stream: {"to": {"postgresql": {"url": postgres.url, "table": "moved"}}}})).wait_for("running")
    # A pipe that has just started looks for commands more often.
    time.sleep(4)
    anabranch(server, "pipe", "move", stream, "--to", "latest")
    put(kinesis, stream, '{"id": 1}')
    time.sleep(5)
    put(kinesis, stream, '{"id": 2}')
    eventually(lambda: (2,) in postgres.query("SELECT id FROM moved"), what="the second row")
    assert postgres.query("SELECT id FROM moved ORDER BY id") == [(1,), (2,)]


@pytest.mark.nightly
def test_the_state_of_a_silent_worker_says_how_old_it_is(make_stream, server, start_pipe):
    stream = make_stream()
    pipe = start_pipe(None, stream)

    def state() -> str:
        pipes = json.loads(anabranch(server, "pipe", "list", "--output", "json"))
        return next((it["State"] for it in pipes if it["PipeName"] == stream), "")

    eventually(lambda: state() == "running", what="the start")
    pipe.kill()
    time.sleep(5)
    assert state().startswith("its worker last reported ")
