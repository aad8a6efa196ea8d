"""A pipe says what it waits for."""

from __future__ import annotations

from pipes.stand_ins import manifests, put
from pipes.test_catalog import apply, create
from pipes.test_formats import listed
from pipes.test_handled_letters import output, run
from pipes.test_mirror_control import try_pipe
from pipes.test_postgresql_rows import to

import pytest

from harness.console import Console
from harness.server import Server
from harness.waiting import eventually


@pytest.mark.parametrize("is_elsewhere", [False, True], ids=["own", "elsewhere"])
def test_a_pipe_without_records_names_its_missing_target_stream(is_elsewhere: bool) -> None:
    with Server() as server:
        create(server, "orders")
        target = {"name": "copy"} | ({"endpoint": server.endpoint, "credentials": "keys"} if is_elsewhere else {})
        keys = {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"}
        apply(server, manifests({"orders": {"to": {"stream": target}}}, keys=keys))
        eventually(lambda: "the stream copy does not exist" in listed(server, "orders")["State"], what="the missing stream")
        assert listed(server, "orders")["Phase"] == "NotRunning"
        create(server, "copy")
        eventually(lambda: listed(server, "orders")["State"] == "running", what="the start")


def test_three_commands_name_an_open_batch_window() -> None:
    with Server() as server:
        put(create(server, "orders", "copy"), "orders", "one")
        spec = {"from": "TrimHorizon", "batch": {"window": "200s"}, "to": {"stream": {"name": "copy"}}}
        apply(server, manifests({"orders": spec}))
        assert 100 < eventually(lambda: listed(server, "orders").get("BatchDueInSeconds"), what="the window") <= 200
        waited = run(server, "pipe", "wait", "orders", "--wait", "1s")
        for text in (output(server, "pipe", "list"), output(server, "status", "orders"), waited.stderr):
            assert "its batch window ends in" in text


def test_a_single_server_measures_the_lag_for_a_waiting_client_unless_an_order_is_pending() -> None:
    with Server() as server:
        kinesis = create(server, "orders", "copy")
        apply(server, manifests({"orders": {"batch": {"window": "200s"}, "to": {"stream": {"name": "copy"}}}}))
        console = Console(server)
        eventually(lambda: console.call("ListPipes", WantsCurrent=True).get("IsCurrent"), what="the followed manifest")
        output(server, "pipe", "wait", "orders")
        for count in (1, 2, 3):
            put(kinesis, "orders", "one")
            assert console.call("ListPipes", WantsCurrent=True)["Pipes"][0]["Lag"]["Records"] == count
        output(server, "pipe", "pause", "orders")
        assert "IsCurrent" not in console.call("ListPipes", WantsCurrent=True)


def test_try_blames_only_the_records_that_the_pipe_has_not_passed(postgres) -> None:
    postgres.query("CREATE TABLE tried (id int PRIMARY KEY)")
    with Server() as server:
        kinesis = create(server, "orders")
        put(kinesis, "orders", {"id": 1})
        text = manifests({"orders": {"from": "TrimHorizon", **to(postgres, "tried")}})
        apply(server, text)
        output(server, "pipe", "wait", "orders")
        tried = try_pipe(server, text)
        assert tried.returncode == 0 and "the pipe has already passed it" in tried.stdout, tried
        put(kinesis, "orders", {"id": 1})
        tried = try_pipe(server, text)
        assert (tried.returncode, tried.stdout.count("rejected: duplicate key")) == (3, 1), tried
