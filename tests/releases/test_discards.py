"""A rollback to the last release loses neither the position of a pipe nor a range of its discarded records."""

from __future__ import annotations

from contextlib import closing
from pipes.stand_ins import manifests, put
from pipes.test_catalog import apply, create
from pipes.test_discards import DISCARDS, ranges, until_waiting
from pipes.test_handled_letters import Endpoint, output

import pytest

from harness.server import Server
from harness.waiting import eventually
from releases.archive import LAST, built


@pytest.mark.nightly
@pytest.mark.timeout(3600)
def test_discarded_records_outlast_a_rollback(monkeypatch) -> None:
    old_binary = built(LAST) / "bin/anabranch"
    with closing(Endpoint()) as endpoint, Server() as server:
        kinesis = create(server, "orders")
        put(kinesis, "orders", "first", "bad")
        apply(server, manifests({"orders": {"to": {"webhook": {"url": endpoint.url}}, **DISCARDS}}))
        until_waiting(server, "orders", 1)
        eventually(lambda: ranges(server), what="the stored range")
        server.stop()

        with monkeypatch.context() as patch:
            patch.setenv("ANABRANCH_BIN", str(old_binary))
            server.start()
            put(kinesis, "orders", "second")
            eventually(lambda: endpoint.taken == ["first", "second"], seconds=60, what="a delivery of the last release")
            server.stop()

        server.start()
        until_waiting(server, "orders", 1)
        endpoint.rejected = set()
        output(server, "pipe", "replay", "orders", "--all")
        assert endpoint.taken == ["first", "second", "bad"]
