"""A pipe delivers no record after its purge, counts those that it has missed, and its dead letters follow the purge."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pipes import mirrors
from pipes.stand_ins import dead_letters_to, manifests, put
from pipes.test_catalog import apply, create
from pipes.test_formats import SHARD, listed
from pipes.test_handled_letters import Endpoint, dead, output, run

import psycopg
import pytest

from harness import kinesis as k
from harness.kinesis import eventually
from harness.server import Server


@pytest.fixture
def endpoint() -> Iterator[Endpoint]:
    with contextlib.closing(Endpoint()) as running:
        yield running


@pytest.mark.parametrize("obstacle", ["outage", "rejection"])
def test_records_that_were_read_ahead_are_dropped_and_counted(server, endpoint, obstacle):
    name = f"ahead-{obstacle}"
    kinesis = create(server, name)
    endpoint.is_down = obstacle == "outage"
    put(kinesis, name, *(f"bad-{number}" for number in range(50)))
    apply(server, manifests({name: {"to": {"webhook": {"url": endpoint.url}}}}))
    eventually(lambda: endpoint.requests, what="the first attempt")

    output(server, "streams", "purge", name, "--yes")
    endpoint.is_down, endpoint.rejected = False, set()
    put(kinesis, name, "new")
    waited = run(server, "pipe", "wait", name)
    assert endpoint.taken == ["new"]
    assert waited.returncode == 3 and "50 records" in waited.stdout + waited.stderr


def test_waiting_for_a_blocked_pipe_reports_its_purged_records(server, endpoint):
    name = "blocked-purged"
    put(create(server, name), name, "bad-1", "bad-2")
    apply(server, manifests({name: {"to": {"webhook": {"url": endpoint.url}}}}))
    eventually(lambda: listed(server, name).get("Blocked"), what="the blocked record")

    output(server, "streams", "purge", name, "--yes")
    waited = run(server, "pipe", "wait", name)
    assert waited.returncode == 3 and "2 records" in waited.stdout + waited.stderr


@pytest.mark.parametrize("obstacle", ["pause", "window"])
def test_waiting_reports_purged_records_that_the_pipe_has_not_noticed(server, endpoint, obstacle):
    name = f"unnoticed-{obstacle}"
    kinesis = create(server, name)
    put(kinesis, name, "before the pipe")
    output(server, "streams", "purge", name, "--yes")
    batch = {"batch": {"window": "200s"}} if obstacle == "window" else {}
    apply(server, manifests({name: {**batch, "to": {"webhook": {"url": endpoint.url}}}}))
    output(server, "pipe", "wait", name)
    if obstacle == "pause":
        put(kinesis, name, "delivered")
        output(server, "pipe", "wait", name)
        output(server, "pipe", "pause", name)

    put(kinesis, name, "first", "second")
    output(server, "streams", "purge", name, "--yes")
    waited = run(server, "pipe", "wait", name)
    assert waited.returncode == 3 and "2 records" in waited.stderr


def test_a_batch_that_waits_for_a_lock_is_not_committed_after_its_purge(server, postgres):
    name = "locked"
    kinesis = create(server, name)
    postgres.query("CREATE TABLE locked_purged (id int)")
    apply(server, manifests({name: {"to": {"postgresql": {"url": postgres.url, "table": "locked_purged"}}}}))
    with psycopg.connect(postgres.url) as blocker:
        blocker.execute("LOCK TABLE locked_purged IN SHARE MODE")
        put(kinesis, name, {"id": 1})
        waiting = "SELECT 1 FROM pg_locks WHERE relation = 'locked_purged'::regclass AND NOT granted"
        eventually(lambda: postgres.query(waiting), what="the batch")
        output(server, "streams", "purge", name, "--yes")
    put(kinesis, name, {"id": 2})
    assert run(server, "pipe", "wait", name).returncode == 3
    assert postgres.query("SELECT id FROM locked_purged") == [(2,)]


def test_a_mirror_copies_no_record_after_its_purge():
    with Server() as source, Server() as here:
        kinesis = k.client(source)
        origin = {"arn": mirrors.create(kinesis, "orders", 1), "endpoint": source.endpoint}
        put(kinesis, "orders", "purged")
        apply(here, mirrors.manifest("orders", origin, "copy").replace('"stream": {', '"stream": {"create": false, '))
        eventually(lambda: listed(here, "orders")["WaitingAt"], what="the record that waits for the target")

        output(source, "streams", "purge", "orders", "--yes")
        put(kinesis, "orders", "new")
        [copy] = k.read_all(create(here, "copy"), "copy", SHARD, at_least=1, seconds=30)
        assert copy["Data"] == b"new"


@pytest.mark.parametrize("place", ["stream", "onFailure"])
def test_the_count_of_dead_letters_follows_a_purge(server, endpoint, place):
    name = f"counted-{place.lower()}"
    purged = name if place == "stream" else f"{name}-failed"
    kinesis = create(server, name, f"{name}-failed")
    failures = {"retry": {"attempts": 0}} if place == "stream" else dead_letters_to(purged)
    put(kinesis, name, "bad-1", "good", "bad-2")
    apply(server, manifests({name: {"to": {"webhook": {"url": endpoint.url}}, **failures}}))
    dead(server, name, 2)
    eventually(lambda: listed(server, name)["DeadLetters"]["Count"] == 2, what="the count")

    output(server, "streams", "purge", purged, "--yes")
    put(kinesis, name, "bad-3")
    assert list(dead(server, name, 1)) == ["bad-3"]
    eventually(lambda: listed(server, name)["DeadLetters"]["Count"] == 1, what="the count after the purge")
