"""Only a position that somebody has written resets a pipe, and never one in the future."""

from __future__ import annotations

from pipes.stand_ins import manifests, put
from pipes.test_catalog import apply, create, pipe
from pipes.test_handled_letters import output, run

from harness.kinesis import read_stream

FUTURE = "2100-01-01T00:00:00Z"


def test_a_pipe_keeps_its_position_without_a_start_and_at_a_future_one(server):
    kinesis = create(server, "kept", "kept-copy")
    put(kinesis, "kept", "before")
    spec = {"to": {"stream": {"name": "kept-copy"}}}
    apply(server, manifests({"kept": spec | {"from": "Latest"}}))
    put(kinesis, "kept", "first")
    output(server, "pipe", "wait", "kept")

    apply(server, manifests({"kept": spec}))
    for rejected in (
        run(server, "pipe", "move", "kept", "--to", FUTURE),
        pipe(server, "apply", "-f", "-", text=manifests({"kept": spec | {"from": FUTURE}})),
        run(server, "consumers", "reset", "billing", "--stream", "kept", "--to", FUTURE, "--create"),
    ):
        assert rejected.returncode == 1 and "in the future" in rejected.stderr, rejected.stderr
    put(kinesis, "kept", "second")
    output(server, "pipe", "wait", "kept")
    [copies] = read_stream(kinesis, "kept-copy").values()
    assert [it["Data"] for it in copies] == [b"first", b"second"]
