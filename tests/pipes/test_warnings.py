"""The status warns of the records that a pipe has not delivered."""

from __future__ import annotations

from contextlib import closing
from pipes.stand_ins import StandIn, manifests, put
from pipes.test_catalog import apply, create
from pipes.test_control import anabranch
from pipes.test_formats import listed
from pipes.workers import call

import pytest

from harness.kinesis import eventually
from harness.server import Server


@pytest.mark.parametrize(("more", "fate"), [({}, "discarded"), ({"onFailure": {"stream": "failures"}}, "dead-lettered")])
def test_rejected_records_are_a_warning(more, fate):
    target = StandIn(lambda _: (400, {}, "no such customer"))
    with closing(target), Server() as server:
        put(create(server, "orders", "failures"), "orders", "one", "two")
        spec = {"from": "TrimHorizon", "retry": {"attempts": 0}, "to": {"webhook": {"url": target.url}}, **more}
        apply(server, manifests({"orders": spec}))
        state = f"running, but 2 records were recently {fate}"
        eventually(lambda: listed(server, "orders")["State"] == state, what="the warning")
        assert listed(server, "orders")["Level"] == "Warning"
        assert f"Pipe orders: {state}." in anabranch(server, "status")
        assert "no such customer" in anabranch(server, "status", "orders")


def test_the_batch_window_is_a_metric_for_the_alert_on_lag():
    with Server() as server:
        create(server, "orders", "copies")
        apply(server, manifests({"orders": {"batch": {"window": "120s"}, "to": {"stream": {"name": "copies"}}}}))
        eventually(lambda: 'anabranch_pipe_batch_window_seconds{pipe="orders"} 120\n' in server.metrics(), what="the metric")


def test_the_console_gets_the_batch_window_with_each_lag():
    with Server() as server:
        create(server, "orders", "copies")
        apply(server, manifests({"orders": {"batch": {"window": "120s"}, "to": {"stream": {"name": "copies"}}}}))

        def windows() -> list[int | None]:
            details = call(server, "DescribeStreamStatus", StreamName="orders")
            readers = [*call(server, "ListConsumers")["Consumers"], *details["Consumers"], details["WorstConsumer"]]
            return [it and it.get("BatchWindowSeconds") for it in readers]

        eventually(lambda: windows() == [120] * 3, what="the window of the pipe")
