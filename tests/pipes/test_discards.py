"""A pipe without `onFailure` remembers the records that it discards, and treats them as dead letters."""

from __future__ import annotations

import json
from contextlib import closing
from pipes import kpl
from pipes.mirrors import split
from pipes.stand_ins import manifests, put
from pipes.test_catalog import apply, create
from pipes.test_encryption import MARK, encrypt, marks_in_log
from pipes.test_formats import listed
from pipes.test_handled_letters import Endpoint, dead, output, run
from pipes.test_postgresql_rows import to
from pipes.workers import call

import pytest

from harness import kinesis as k
from harness.server import Server
from harness.waiting import eventually

DISCARDS = {"from": "TrimHorizon", "retry": {"attempts": 0}}


def until_waiting(server: Server, pipe: str, count: int, seconds: int = 60) -> None:
    def waiting() -> int | None:
        return (listed(server, pipe).get("DeadLetters") or {}).get("Count")

    eventually(lambda: waiting() == count, seconds=seconds, what=f"{count} waiting records", details=lambda: listed(server, pipe))


def ranges(server: Server) -> dict:
    return call(server, "ListPipeState", Prefixes=["discarded/"])["Entries"]


@pytest.mark.core
def test_discarded_records_are_listed_and_handled_one_by_one() -> None:
    with closing(Endpoint()) as endpoint, Server() as server:
        kinesis = create(server, "orders")
        put(kinesis, "orders", "bad-1", "bad-2", "good", "bad-3")
        apply(server, manifests({"orders": {"to": {"webhook": {"url": endpoint.url}}, **DISCARDS}}))
        until_waiting(server, "orders", 3)
        assert listed(server, "orders")["Level"] == "Warning"
        assert run(server, "pipe", "wait", "orders").returncode == 3
        lines = [it.split("\t") for it in output(server, "pipe", "dead", "orders").splitlines()]
        assert [it[2:] for it in lines] == [[f"bad-{number}", "400 Bad Request: not wanted"] for number in (1, 2, 3)]

        endpoint.rejected = {"bad-3"}
        assert output(server, "pipe", "discard", "orders", lines[0][0]) == "1 discarded\n"
        assert run(server, "pipe", "replay", "orders", "--all").stdout == "1 delivered, 1 dead-lettered again\n"
        assert run(server, "pipe", "wait", "orders").returncode == 3
        until_waiting(server, "orders", 1)
        endpoint.rejected = set()
        assert output(server, "pipe", "replay", "orders", dead(server, "orders")["bad-3"]).startswith("1 delivered")
        assert endpoint.taken == ["good", "bad-2", "bad-3"]
        until_waiting(server, "orders", 0)
        assert listed(server, "orders")["Level"] == "Ok"
        output(server, "pipe", "wait", "orders")


def test_only_the_rejected_members_of_an_aggregate_are_paged_and_replayed() -> None:
    members = [f"{kind}-{number}".encode() for number in range(3) for kind in ("bad", "bad-too", "good")]
    with closing(Endpoint()) as endpoint, Server() as server:
        put(create(server, "orders"), "orders", kpl.pack([("k", it) for it in members]))
        apply(server, manifests({"orders": {"to": {"webhook": {"url": endpoint.url}}, **DISCARDS}}))
        until_waiting(server, "orders", 6)
        eventually(lambda: 'anabranch_pipe_dead_letters{pipe="orders"} 6\n' in server.metrics(), what="the gauge of the alert")
        first = call(server, "ListDeadLetters", PipeName="orders", Limit=3)
        rest = call(server, "ListDeadLetters", PipeName="orders", NextToken=first["NextToken"])
        assert [len(it["DeadLetters"]) for it in (first, rest)] == [3, 3] and rest["NextToken"] is None
        assert len({it["Id"] for it in first["DeadLetters"] + rest["DeadLetters"]}) == 6

        endpoint.rejected = set()
        output(server, "pipe", "replay", "orders", "--all")
        assert sorted(endpoint.taken) == sorted(it.decode() for it in members)


def test_a_record_after_a_discard_of_all_is_kept_and_a_deleted_pipe_leaves_no_range() -> None:
    with closing(Endpoint()) as endpoint, Server() as server:
        kinesis = create(server, "orders")
        put(kinesis, "orders", "bad-1")
        apply(server, manifests({"orders": {"to": {"webhook": {"url": endpoint.url}}, **DISCARDS}}))
        until_waiting(server, "orders", 1)
        output(server, "pipe", "discard", "orders", "--all")
        put(kinesis, "orders", "bad-2")
        assert list(dead(server, "orders", 1)) == ["bad-2"]
        apply(server, manifests({"orders": {"to": {"webhook": {"url": endpoint.url}}, "paused": True, **DISCARDS}}))
        assert list(dead(server, "orders")) == ["bad-2"]
        output(server, "pipe", "delete", "orders", "--data-dir", str(server.data_dir))
        eventually(lambda: ranges(server) == {}, what="the removal of the ranges")


def test_the_errors_of_an_encrypted_stream_stay_encrypted() -> None:
    with closing(Endpoint()) as endpoint, Server() as server:
        endpoint.answer = lambda request: (400, {}, request.body)
        kinesis = create(server, "orders")
        encrypt(kinesis, "orders")
        put(kinesis, "orders", MARK)
        apply(server, manifests({"orders": {"to": {"webhook": {"url": endpoint.url}}, **DISCARDS}}))
        until_waiting(server, "orders", 1)
        assert output(server, "pipe", "dead", "orders").count(MARK) == 2
        assert marks_in_log(server) == 0


def test_a_mirror_replays_from_its_source() -> None:
    large = b"x" * (2 << 20)
    with Server() as first, Server() as second:
        source, target = create(first, "orders"), create(second, "orders")
        source.update_max_record_size(StreamARN=k.stream_arn("orders"), MaxRecordSizeInKiB=4096)
        k.wait_active(source, "orders")
        put(source, "orders", large, "small")
        spec = {"stream": "", "source": {"arn": k.stream_arn("orders"), "endpoint": first.endpoint}, **DISCARDS}
        apply(second, manifests({"copy": {"to": {"stream": {"name": "orders"}}, **spec}}))
        until_waiting(second, "copy", 1)
        assert len(dead(second, "copy")) == 1
        target.update_max_record_size(StreamARN=k.stream_arn("orders"), MaxRecordSizeInKiB=4096)
        k.wait_active(target, "orders")
        output(second, "pipe", "replay", "copy", "--all")
        assert [it["Data"] for it in k.read_all(target, "orders", "shardId-000000000000", at_least=2)] == [b"small", large]


@pytest.mark.timeout(900)
@pytest.mark.parametrize("count", [2_000, pytest.param(100_000, marks=pytest.mark.nightly)])
def test_one_replay_undoes_a_wrong_constraint_after_a_split_and_a_kill(postgres, count: int) -> None:
    table = f"constrained_{count}"
    postgres.query(f"CREATE TABLE {table} (id int CONSTRAINT wrong CHECK (id < 0), note text)")
    with Server() as server:
        kinesis = k.client(server)
        kinesis.create_stream(StreamName="orders", ShardCount=8)
        k.wait_active(kinesis, "orders")

        def write(ids: range) -> None:
            lines = "\n".join(json.dumps({"id": it, "note": "x" * 300}) for it in ids)
            output(server, "put", "orders", text=lines)

        write(range(count // 2))
        apply(server, manifests({"orders": to(postgres, table) | DISCARDS}))
        eventually(lambda: ranges(server), what="the first discarded records")
        split(kinesis, "orders")
        write(range(count // 2, count))
        server.kill()
        server.start()
        until_waiting(server, "orders", count, seconds=800)
        assert len(ranges(server)) < 1_200

        postgres.query(f"ALTER TABLE {table} DROP CONSTRAINT wrong")
        assert output(server, "pipe", "replay", "orders", "--all") == f"{count:,} delivered, 0 dead-lettered again\n"
        assert postgres.query(f"SELECT count(*), count(DISTINCT id) FROM {table}") == [(count, count)]
        until_waiting(server, "orders", 0)


def test_a_record_that_a_later_filter_skips_stays_listed(server, request):
    endpoint = Endpoint()
    request.addfinalizer(endpoint.close)

    def use_filter(kinds: list[str], window: int) -> None:
        spec = {"filter": [{"data": {"kind": kinds}}], "retry": {"attempts": 0}, "batch": {"window": f"{window}s"}}
        apply(server, manifests({"refiltered": spec | {"to": {"webhook": {"url": endpoint.url}}}}))
        metric = f'anabranch_pipe_batch_window_seconds{{pipe="refiltered"}} {window}\n'
        eventually(lambda: metric in server.metrics(), what="the new filter")

    record = '{"kind": "bad"}'
    put(create(server, "refiltered"), "refiltered", record)
    use_filter(["bad"], 0)
    dead(server, "refiltered", 1)
    endpoint.rejected = set()
    use_filter(["other"], 1)
    assert "the filter has changed" in output(server, "pipe", "dead", "refiltered")
    assert run(server, "pipe", "replay", "refiltered", "--all").stdout == "0 delivered, 1 dead-lettered again\n"
    assert (list(dead(server, "refiltered", 1)), endpoint.taken) == ([record], [])
    use_filter(["bad"], 0)
    output(server, "pipe", "replay", "refiltered", "--all")
    assert (dead(server, "refiltered"), endpoint.taken) == ({}, [record])
