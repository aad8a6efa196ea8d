"""The status warns of the records that a pipe has not delivered."""

from __future__ import annotations

from contextlib import closing
from pipes.stand_ins import StandIn, dead_letters_to, manifests, put
from pipes.test_catalog import apply, create
from pipes.test_control import anabranch
from pipes.test_formats import listed
from pipes.test_handled_letters import run
from pipes.workers import call

import pytest

from harness.kinesis import eventually, read_all
from harness.server import Server

FILTER = [{"data": {"id": [{"exists": True}]}}]


@pytest.mark.parametrize(("more", "fate"), [({}, "discarded"), ({"onFailure": {"stream": "failures"}}, "dead-lettered")])
def test_rejected_records_are_a_warning(more, fate):
    target = StandIn(lambda _: (400, {}, "no such customer"))
    with closing(target), Server() as server:
        put(create(server, "orders", "failures"), "orders", "one", "two")
        spec = {"from": "TrimHorizon", "retry": {"attempts": 0}, "to": {"webhook": {"url": target.url}}, **more}
        apply(server, manifests({"orders": spec}))
        state = f"running, but records were recently {fate}"
        eventually(lambda: listed(server, "orders")["State"] == state, what="the warning")
        assert listed(server, "orders")["Level"] == "Warning"
        assert f"Pipe orders: {state}." in anabranch(server, "status")
        assert "no such customer" in anabranch(server, "status", "orders")


def test_a_missing_dead_letter_stream_is_named_before_a_record_fails():
    target = StandIn(lambda _: (400, {}, "no such customer"))
    with closing(target), Server() as server:
        kinesis = create(server, "orders")
        apply(server, manifests({"orders": {"to": {"webhook": {"url": target.url}}, **dead_letters_to("failures")}}))

        def until(text: str) -> None:
            eventually(lambda: text in listed(server, "orders")["State"], what=text)

        until("running, but its dead-letter stream failures does not exist")
        assert listed(server, "orders")["Level"] == "Warning"
        create(server, "failures")
        eventually(lambda: listed(server, "orders")["State"] == "running", what="the end of the warning")
        kinesis.delete_stream(StreamName="failures")
        until("its dead-letter stream failures does not exist")
        put(kinesis, "orders", "one")
        until("no such customer")
        assert "onFailure.stream failures" in listed(server, "orders")["State"]


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_losses_are_shown_after_a_restart(end):
    target = StandIn(lambda _: (400, {}, "no such customer"))
    with closing(target), Server() as server:
        kinesis = create(server, "orders")
        put(kinesis, "orders", "text", {"id": 1}, {"id": 2})
        spec = {"from": "TrimHorizon", "filter": FILTER, "retry": {"attempts": 0}, "to": {"webhook": {"url": target.url}}}
        apply(server, manifests({"orders": spec}))
        state = "running, but records were recently discarded"
        eventually(lambda: listed(server, "orders")["State"] == state, what="the warning")
        last = read_all(kinesis, "orders", "shardId-000000000000", at_least=3)[-1]["SequenceNumber"]
        eventually(lambda: last in str(call(server, "ListPipeState", Prefixes=["position/"])), what="the stored position")
        getattr(server, end)()
        server.start()
        put(kinesis, "orders", {"id": 3})
        eventually(lambda: (listed(server, "orders")["Counts"] or {}).get("Discarded") == 4, seconds=60, what="both runs")
        eventually(lambda: listed(server, "orders")["State"] == state, what="the warning after the restart")


def test_a_stored_position_covers_only_records_that_are_counted():
    target = StandIn(lambda _: (400, {}, "no such customer"))
    with closing(target), Server() as server:
        kinesis = create(server, "orders")
        spec = {"from": "TrimHorizon", "filter": FILTER, "retry": {"attempts": 0}, "to": {"webhook": {"url": target.url}}}
        apply(server, manifests({"orders": spec}))
        eventually(lambda: listed(server, "orders")["State"] == "running", what="the start")
        put(kinesis, "orders", {"other": 1}, {"id": 1})
        last = read_all(kinesis, "orders", "shardId-000000000000", at_least=2)[-1]["SequenceNumber"]

        def entries():
            return call(server, "ListPipeState", Prefixes=["position/", "totals/", "health/"])["Entries"]

        def with_position():
            found = entries()
            return found if any(entry.get("checkpoint") == last for entry in found.values()) else None

        counts = {"Delivered": 0, "Filtered": 1, "DeadLettered": 0, "Discarded": 1}
        stored = eventually(with_position, what="the stored position")
        assert stored["totals/orders/0"]["records"] == counts
        server.kill()
        server.start()
        state = "running, but records were recently discarded"
        eventually(lambda: listed(server, "orders")["State"] == state, seconds=60, what="the warning")
        assert entries()["health/orders"]["counts"] == counts


def test_a_replay_rejects_what_the_filter_cannot_read():
    target = StandIn(lambda _: (200, {}, ""))
    with closing(target), Server() as server:
        put(create(server, "orders", "failures"), "orders", "text")
        spec = {"from": "TrimHorizon", "filter": FILTER, "to": {"webhook": {"url": target.url}}, **dead_letters_to("failures")}
        apply(server, manifests({"orders": {**spec, "decode": "CloudWatchLogs"}}))
        eventually(lambda: "records were recently dead-lettered" in listed(server, "orders")["State"], what="the dead letter")
        apply(server, manifests({"orders": {**spec, "decode": "Json", "batch": {"window": "2s"}}}))
        eventually(lambda: 'anabranch_pipe_batch_window_seconds{pipe="orders"} 2\n' in server.metrics(), what="the new spec")
        assert run(server, "pipe", "replay", "orders", "--all").stdout == "0 delivered, 1 dead-lettered again\n"
        assert target.requests == []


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
