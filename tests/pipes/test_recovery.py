"""Pipes after silence, crashes and a failover. The simulation in `dataplane/pipes/engine` has many more of these."""

from __future__ import annotations

import base64
import contextlib
import socket
import subprocess
import threading
import time
from pipes.programs import PipeProcess
from pipes.stand_ins import StandIn, manifests, put
from pipes.test_control import anabranch
from pipes.test_dead_letters import ids, to_table
from pipes.test_formats import SHARD, listed
from pipes.test_http import endpoint  # noqa: F401
from pipes.workers import call, crash
from types import SimpleNamespace

import psycopg
import pytest

from harness import kinesis as k
from harness.clock import Clock, needs_faketime
from harness.kinesis import eventually
from harness.server import Server


@pytest.mark.core
def test_a_request_is_repeated_unchanged_after_a_crash(kinesis, server, make_stream, start_pipe):
    stream, is_killed = make_stream(), threading.Event()

    def answer(request):
        is_killed.wait(30)
        return 200, {}, {key: request.json()[key] for key in ("requestId", "timestamp")}

    with contextlib.closing(StandIn(answer)) as target:
        manifest = manifests({stream: {"to": {"http": {"url": target.url}}}})
        put(kinesis, stream, "1", "2")
        pipe = start_pipe(manifest)
        eventually(lambda: target.requests, what="a request")
        crash(pipe, stream)
        is_killed.set()
        put(kinesis, stream, "3")
        start_pipe(manifest)
        eventually(lambda: len(target.requests) == 3, what="two more requests")
    first, again, later = [it.json() for it in target.requests]
    assert (again["requestId"], again["records"]) == (first["requestId"], first["records"])
    assert [base64.b64decode(it["data"]) for it in later["records"]] == [b"3"]


def test_rows_that_a_database_has_lost_are_written_again(kinesis, server, make_stream, start_pipe, postgres):
    stream = make_stream()
    postgres.query("CREATE TABLE rewound (id int)")
    start_pipe(manifests({stream: {"to": to_table(postgres, "rewound")}}))
    put(kinesis, stream, {"id": 1})
    eventually(lambda: ids(postgres, "rewound") == [1], what="the first row")
    [(position,)] = postgres.query(f"SELECT position FROM anabranch_positions WHERE pipe = '{stream}'")
    put(kinesis, stream, {"id": 2})
    eventually(lambda: ids(postgres, "rewound") == [1, 2], what="the second row")
    # What a replica has that is one transaction behind.
    postgres.query(
        f"DELETE FROM rewound WHERE id = 2; UPDATE anabranch_positions SET position = '{position}' WHERE pipe = '{stream}'"
    )
    put(kinesis, stream, {"id": 3})
    eventually(lambda: ids(postgres, "rewound") == [1, 2, 3], what="each row once")


def test_a_deleted_pipe_leaves_nothing_to_the_next_one(kinesis, server, make_stream, start_pipe, postgres):
    stream = make_stream()
    postgres.query("CREATE TABLE recreated (id int)")
    put(kinesis, stream, {"id": 1})
    manifest = manifests({stream: {"to": to_table(postgres, "recreated")}})
    pipe = start_pipe(manifest)
    eventually(lambda: ids(postgres, "recreated") == [1], what="the row")
    with pytest.raises(subprocess.CalledProcessError) as rejected:
        anabranch(server, "pipe", "delete", stream)
    assert "remove the manifest or stop the process first" in rejected.value.stderr
    pipe.stop()
    anabranch(server, "pipe", "delete", stream)
    assert [key for key in call(server, "ListPipeState", Prefixes=[""])["Entries"] if stream in key] == []
    start_pipe(manifest)
    eventually(lambda: ids(postgres, "recreated") == [1, 1], what="the row from the new pipe")


@pytest.mark.nightly
def test_a_database_that_never_answers_holds_up_no_other_pipe(kinesis, server, make_stream, start_pipe, endpoint):  # noqa: F811
    hanging, other = make_stream(), make_stream()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        database = {"postgresql": {"url": f"postgresql://app@127.0.0.1:{silent.getsockname()[1]}/app", "table": "t"}}
        pipe = start_pipe(manifests({hanging: {"to": database}, other: {"to": {"http": {"url": endpoint.url}}}}))
        states = set()
        is_waiting = lambda: states.add(state := listed(server, hanging)["State"]) or "has not started yet" in state  # noqa: E731
        eventually(is_waiting, seconds=20, what="the wait in the status")
        assert "starting" in states and "running" not in states
        for name in (hanging, other):
            anabranch(server, "pipe", "pause", name)
            pipe.wait_for(f"{name}: paused", seconds=10)


@pytest.mark.nightly
def test_a_pipe_into_a_locked_table_does_not_say_that_it_runs(kinesis, server, make_stream, start_pipe, postgres):
    stream = make_stream()
    postgres.query("CREATE TABLE locked (id int)")
    start_pipe(manifests({stream: {"to": to_table(postgres, "locked")}})).wait_for("running")
    with psycopg.connect(postgres.url) as migration:
        migration.execute("LOCK TABLE locked")
        put(kinesis, stream, {"id": 1})
        eventually(lambda: "waiting for the target" in listed(server, stream)["State"], seconds=30, what="the wait")
    eventually(lambda: listed(server, stream)["State"] == "running", what="the end of the wait")
    assert ids(postgres, "locked") == [1]


@pytest.mark.core
@needs_faketime
def test_records_that_expired_unread_are_reported(tmp_path):
    clock, folder = Clock(tmp_path / "clock"), tmp_path / "manifests"
    folder.mkdir()
    pipe = {"to": {"stream": {"name": "copy"}}}
    with Server("--retention-interval", "200ms", "--manifests", str(folder), "--trust-clock", env=clock.environment()) as server:
        kinesis = k.client(server)
        for name in ("late", "copy"):
            kinesis.create_stream(StreamName=name, ShardCount=1)
            k.wait_active(kinesis, name)
        put(kinesis, "late", "0", "1")

        def restart(offset: str, *, is_paused: bool) -> None:
            server.stop()
            (folder / "pipe.yaml").write_text(manifests({"late": pipe | {"paused": is_paused}}))
            clock.set(offset)
            server.start()

        restart("+0", is_paused=False)
        eventually(lambda: 'anabranch_pipe_records_sent_total{pipe="late"} 2' in server.metrics(), what="two copies")
        restart("+0", is_paused=True)
        put(kinesis, "late", "2", "3", "4")
        restart("+25h", is_paused=True)
        eventually(lambda: k.read_stream(kinesis, "late") == {SHARD: []}, what="the end of the retention")
        put(kinesis, "late", "5")
        restart("+25h", is_paused=False)
        eventually(lambda: 'anabranch_pipe_records_expired_total{pipe="late"} 3' in server.metrics(), what="the count")
        eventually(lambda: f"3 records of {SHARD} expired" in anabranch(server, "status", "late"), what="the last error")
        assert "records lost" in server.log()
        restart("+25h", is_paused=False)
        eventually(lambda: ", 3 expired" in anabranch(server, "status", "late"), what="the stored count")


def test_a_stopped_pipe_has_no_shard_with_a_worker(server, make_stream, start_pipe, endpoint):  # noqa: F811
    stream = make_stream()
    pipe = start_pipe(manifests({stream: {"to": {"http": {"url": endpoint.url}}}}))
    eventually(lambda: "1 of 1" in anabranch(server, "status", stream), what="the worker")
    pipe.stop()
    eventually(lambda: "0 of 1" in anabranch(server, "status", stream), what="no worker")
    assert "Start a worker" in anabranch(server, "status", stream)


class Relay:
    """Forwards connections to a port. After `silence`, those that are open carry nothing, and stay open."""

    def __init__(self, port: int):
        self.port, self.listener = port, socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        self.subscriptions: list[socket.socket] = []
        self.silent: list[socket.socket] = []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, server = self.listener.accept()[0], socket.create_connection(("127.0.0.1", self.port))
                for ends in ((client, server), (server, client)):
                    threading.Thread(target=self.copy, args=ends, daemon=True).start()

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError), source:
            while data := source.recv(65536):
                if b"SubscribeToShard" in data:
                    self.subscriptions.append(source)
                if sink not in self.silent:
                    sink.sendall(data)

    def silence(self) -> None:
        self.silent = list(self.subscriptions)


@pytest.mark.nightly
def test_a_silent_subscription_is_replaced(kinesis, server, make_stream, tmp_path, endpoint):  # noqa: F811
    stream, relay = make_stream(), Relay(int(server.endpoint.rpartition(":")[2]))
    (tmp_path / "pipe.yaml").write_text(manifests({stream: {"to": {"http": {"url": endpoint.url}}}}))
    pipe = PipeProcess(SimpleNamespace(endpoint=relay.endpoint), tmp_path / "log", ("--file", str(tmp_path / "pipe.yaml")))
    try:
        put(kinesis, stream, "1")
        eventually(lambda: len(endpoint.requests) == 1, what="the first record")
        relay.silence()
        put(kinesis, stream, "2")
        time.sleep(2)
        assert len(endpoint.requests) == 1
        eventually(lambda: len(endpoint.requests) == 2, seconds=30, what="the record after the silence")
    finally:
        pipe.kill()
        relay.listener.close()
