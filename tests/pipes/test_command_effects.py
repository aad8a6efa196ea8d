"""A command waits for what it promises, and says what it has not done."""

from __future__ import annotations

from pipes.programs import PipeProcess
from pipes.stand_ins import StandIn, dead_letters_to, manifests, put
from pipes.test_catalog import apply, create
from pipes.test_formats import listed
from pipes.test_handled_letters import Endpoint, output, run
from pipes.workers import call

import pytest

from harness.server import Server
from harness.waiting import eventually


def test_a_word_that_is_no_stream_creates_no_pipe(tmp_path):
    with Server() as server:
        mistyped = run(server, "pipe", "lsit", "--runtime-api=127.0.0.1:0")
        assert mistyped.returncode == 2
        assert "neither a command nor a stream" in mistyped.stderr
        log = tmp_path / "log"
        early = PipeProcess(server, log, ("orders",))
        try:
            eventually(lambda: "waiting for the stream orders" in log.read_text(), what="the wait")
            assert call(server, "ListPipes")["Pipes"] == []
            create(server, "orders")
            eventually(lambda: call(server, "ListPipes")["Pipes"], what="the pipe")
        finally:
            early.kill()


def test_a_pipe_that_loses_its_stream_is_named():
    with Server() as server, StandIn(lambda _: (200, {}, "")) as target:
        create(server, "orders")
        apply(server, manifests({"hook": {"stream": "orders", "to": {"webhook": {"url": target.url}}}}))
        eventually(lambda: listed(server, "hook")["Phase"] == "Running", what="the start")
        assert "nothing changed" in output(server, "pipe", "resume", "hook")
        assert "the pipe hook loses its source" in run(server, "streams", "delete", "orders").stderr
        eventually(lambda: "hook" in output(server, "status"), what="the broken pipe")


@pytest.mark.nightly
def test_wait_returns_after_the_delivery_and_tells_of_dead_letters():
    with Server() as server, Endpoint() as target:
        kinesis = create(server, "orders", "failures")
        apply(server, manifests({"orders": {"to": {"webhook": {"url": target.url}}, **dead_letters_to("failures")}}))
        assert output(server, "pipe", "wait", "orders") == "orders has caught up\n"

        target.is_down = True
        put(kinesis, "orders", "good", "bad")
        late = run(server, "pipe", "wait", "orders", "--wait", "1s")
        assert late.returncode == 1
        assert "2 records behind" in late.stderr

        target.is_down = False
        assert run(server, "pipe", "wait", "orders").returncode == 3
        assert target.taken == ["good"]
        eventually(lambda: 'anabranch_pipe_dead_letters{pipe="orders"} 1\n' in server.metrics(), seconds=60, what="the metric")

        target.rejected.clear()
        assert output(server, "pipe", "replay", "orders", text=output(server, "pipe", "dead", "orders")).startswith("1 delivered")
        assert run(server, "pipe", "wait", "orders").returncode == 0
