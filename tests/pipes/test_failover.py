"""A real PostgreSQL goes back to an older copy of its data. The pipe writes the lost rows again, each once and in order."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterator
from pipes.programs import Postgres
from pipes.stand_ins import dead_letters_to, manifests, put, reasons
from pipes.test_control import anabranch
from pipes.test_formats import listed
from pipes.workers import call

import pytest

from harness.kinesis import eventually, wait_active


@pytest.fixture
def database() -> Iterator[Postgres]:
    with Postgres() as running:
        running.query("CREATE TABLE written (turn serial, id int)")
        yield running


def copy_standby(database: Postgres) -> None:
    database.run("pg_basebackup", "--dbname", database.url, "--pgdata", str(database.directory / "standby"), "-c", "fast", "-N")


def fail_over(database: Postgres) -> None:
    database.stop()
    shutil.rmtree(database.directory / "data")
    (database.directory / "standby").rename(database.directory / "data")
    database.start()


def written(database: Postgres) -> list[int]:
    return [it for (it,) in database.query("SELECT id FROM written ORDER BY turn")]


@pytest.mark.parametrize(
    "case", [pytest.param("idle", marks=pytest.mark.nightly), pytest.param("closed", marks=pytest.mark.nightly), "child"]
)
def test_lost_rows_are_written_again(server, kinesis, make_stream, start_pipe, database, case):
    """The shard gets no more records, or is closed. The first record of its child comes after the lost ones."""
    stream = make_stream()
    start_pipe(manifests({stream: {"to": {"postgresql": {"url": database.url, "table": "written"}}}}))
    put(kinesis, stream, {"id": 1})
    eventually(lambda: written(database) == [1], what="the first row")
    copy_standby(database)
    put(kinesis, stream, {"id": 2})
    eventually(lambda: written(database) == [1, 2], what="the second row")
    if case != "idle":
        kinesis.split_shard(StreamName=stream, ShardToSplit="shardId-000000000000", NewStartingHashKey=str(2**127))
        wait_active(kinesis, stream)
        eventually(
            lambda: len(call(server, "ListPipeState", Prefixes=[f"position/{stream}/"])["Entries"]) == 3,
            what="the start of the children",
        )
    fail_over(database)
    expected = [1, 2, 3] if case == "child" else [1, 2]
    if case == "child":
        put(kinesis, stream, {"id": 3})
    eventually(lambda: len(written(database)) >= len(expected), seconds=30, what="the lost row")
    assert written(database) == expected


@pytest.mark.nightly
def test_two_workers_write_the_lost_rows_of_merged_shards_in_order(server, kinesis, make_stream, start_pipe, database):
    """One parent of the merged shard is with the other worker."""
    stream, keys = make_stream(2), range(10)
    manifest = manifests({stream: {"to": {"postgresql": {"url": database.url, "table": "written"}}}})

    def put_round(number: int) -> None:
        records = [{"Data": json.dumps({"id": number * 10 + key}), "PartitionKey": str(key)} for key in keys]
        kinesis.put_records(StreamName=stream, Records=records)

    positions = lambda: call(server, "ListPipeState", Prefixes=[f"position/{stream}/"])["Entries"].values()  # noqa: E731
    for _ in range(2):
        start_pipe(manifest)
    eventually(lambda: call(server, "ListPipeState", Prefixes=[f"share/{stream}/"])["Entries"], what="a second worker")
    put_round(0)
    eventually(lambda: len(written(database)) == 10, what="the first rows")
    copy_standby(database)
    put_round(1)
    eventually(
        lambda: len(written(database)) == 20 and len({it["owner"] for it in positions()}) == 2, what="rows of both workers"
    )
    kinesis.merge_shards(StreamName=stream, ShardToMerge="shardId-000000000000", AdjacentShardToMerge="shardId-000000000001")
    wait_active(kinesis, stream)
    eventually(lambda: len(positions()) == 3, what="the start of the child")
    fail_over(database)
    put_round(2)
    eventually(lambda: len(written(database)) >= 30, what="all rows")
    assert sorted(written(database), key=lambda it: it % 10) == [number * 10 + key for key in keys for number in range(3)]


@pytest.mark.nightly
@pytest.mark.parametrize("case", ["last", "before an empty one", "overwrites"])
def test_lost_rows_of_a_replay_are_written_again_or_reported(server, kinesis, make_stream, start_pipe, database, case):
    stream, failures = make_stream(), make_stream()
    database.query("ALTER TABLE written ADD CONSTRAINT later CHECK (id = 1)")
    manifest = manifests({stream: {"to": {"postgresql": {"url": database.url, "table": "written"}}, **dead_letters_to(failures)}})
    pipe = start_pipe(manifest)
    put(kinesis, stream, {"id": 2}, {"id": 3}, {"id": 1})
    eventually(lambda: written(database) == [1] and len(reasons(kinesis, failures)) == 2, what="two dead letters")
    database.query("ALTER TABLE written DROP CONSTRAINT later")
    copy_standby(database)
    replay = ("pipe", "replay", stream, "--all", *(["--overwrite"] if case == "overwrites" else []))
    anabranch(server, *replay)
    if case == "before an empty one":
        assert anabranch(server, *replay).startswith("0 delivered")
    assert written(database) == [1, 2, 3]
    # Another process notices the loss.
    if case != "last":
        pipe.stop()
    fail_over(database)
    if case != "last":
        start_pipe(manifest)
    eventually(lambda: "has lost rows of" in (listed(server, stream)["LastError"] or ""), seconds=30, what="the last error")
    if case == "overwrites":
        assert written(database) == [1]
        assert anabranch(server, *replay).startswith("2 delivered")
    eventually(lambda: len(written(database)) >= 3, what="the lost rows")
    assert written(database) == [1, 2, 3]


@pytest.mark.nightly
def test_all_lost_replays_are_repeated_in_their_order(server, kinesis, make_stream, start_pipe, database):
    """The first replay rejects the record 3 again, and would take it after the failover."""
    stream, failures = make_stream(), make_stream()
    database.query("ALTER TABLE written ADD CONSTRAINT later CHECK (id = 1)")
    start_pipe(
        manifests({stream: {"to": {"postgresql": {"url": database.url, "table": "written"}}, **dead_letters_to(failures)}})
    )
    put(kinesis, stream, {"id": 2}, {"id": 3}, {"id": 4}, {"id": 1})
    eventually(lambda: written(database) == [1] and len(reasons(kinesis, failures)) == 3, what="three dead letters")
    database.query("ALTER TABLE written DROP CONSTRAINT later")
    copy_standby(database)
    database.query("ALTER TABLE written ADD CONSTRAINT later CHECK (id <> 3)")
    with pytest.raises(subprocess.CalledProcessError) as partly:
        anabranch(server, "pipe", "replay", stream, "--all")
    assert partly.value.returncode == 3
    database.query("ALTER TABLE written DROP CONSTRAINT later")
    anabranch(server, "pipe", "replay", stream, "--all")
    assert written(database) == [1, 2, 4, 3]
    fail_over(database)
    eventually(lambda: (listed(server, stream)["LastError"] or "").count("has repeated it") == 2, seconds=40, what="both replays")
    assert written(database) == [1, 2, 4, 3]
