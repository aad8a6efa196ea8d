"""A server that notices a copy of its data directory replaces its shards, unless nothing is lost or programs may name them."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from harness import kinesis as k
from harness.clock import Clock, needs_faketime
from harness.server import Server

FIRST = "shardId-000000000000"
NewStream = Callable[[Server, int], str]


def changing_stream(server: Server, new_stream: NewStream) -> str:
    """A stream with a reshard, which has left its one shard as it is."""
    stream = new_stream(server.start(), 1)
    k.client(server).update_shard_count(StreamName=stream, TargetShardCount=1, ScalingType="UNIFORM_SCALING")
    k.wait_active(k.client(server), stream)
    return stream


def put(server: Server, stream: str, data: bytes) -> dict[str, str]:
    return dict(k.client(server).put_record(StreamName=stream, PartitionKey="a", Data=data))


def split(server: Server, stream: str) -> None:
    kinesis = k.client(server)
    (shard,) = k.open_shards(kinesis, stream)
    kinesis.split_shard(StreamName=stream, ShardToSplit=shard["ShardId"], NewStartingHashKey=str(1 << 127))
    k.wait_active(kinesis, stream)


def ids(server: Server, stream: str) -> set[str]:
    return {it["ShardId"] for it in k.shards(k.client(server), stream)}


def unfinished(server: Server, stream: str, finished: set[str]) -> list[bytes]:
    """What a consumer gets that has stored the end of these shards."""
    found = k.read_stream(k.client(server), stream)
    return [it["Data"] for shard, records in found.items() if shard not in finished for it in records]


def copy(source: Path, target: Path) -> Path:
    subprocess.run(["cp", "-aT", source, target], check=True)
    return target


@pytest.mark.parametrize("place", ["beside the original", "instead of the original", "over the original"])
@pytest.mark.parametrize("is_created_again", [False, True])
def test_no_position_from_the_lost_part_skips_a_record(
    server: Server, new_stream: NewStream, tmp_path: Path, place: str, is_created_again: bool
) -> None:
    stream = changing_stream(server, new_stream)
    put(server, stream, b"kept")
    server.stop()
    backup = copy(server.data_dir, tmp_path / "backup")
    kinesis = k.client(server.start())
    if is_created_again:
        kinesis.delete_stream(StreamName=stream)
        k.wait_gone(kinesis, stream)
        kinesis.create_stream(StreamName=stream, ShardCount=1)
        k.wait_active(kinesis, stream)
    split(server, stream)
    lost, known = put(server, stream, b"lost"), ids(server, stream)
    server.stop()
    if place == "instead of the original":
        shutil.rmtree(server.data_dir)
    server.data_dir = backup if place == "beside the original" else copy(backup, server.data_dir)

    put(server.start(), stream, b"new")
    split(server, stream)
    put(server, stream, b"newer")
    assert unfinished(server, stream, known) == [b"new", b"newer"]
    with k.refused("InvalidArgumentException", contains="restored from an earlier backup"):
        k.iterator(k.client(server), stream, lost["ShardId"])
    before = ids(server, stream)
    assert ids(server.restart(), stream) == before


def test_a_copy_of_a_running_server_is_outdated_although_the_original_has_not_started_again(
    server: Server, new_stream: NewStream, tmp_path: Path
) -> None:
    stream = changing_stream(server, new_stream)
    put(server, stream, b"kept")
    server.kill()
    server.data_dir = copy(server.data_dir, tmp_path / "backup")
    assert put(server.start(), stream, b"new")["ShardId"] != FIRST


@needs_faketime
def test_a_clock_that_repeats_itself_repeats_no_number(server: Server, new_stream: NewStream, tmp_path: Path) -> None:
    clock = Clock(tmp_path / "clock")
    clock.set("2030-01-01 00:00:00")
    server.env = clock.environment()
    stream = changing_stream(server, new_stream)
    put(server, stream, b"kept")
    server.stop()
    backup = copy(server.data_dir, tmp_path / "backup")
    clock.set("2030-01-01 00:01:00")
    lost = put(server.start(), stream, b"lost")["SequenceNumber"]
    server.stop()
    server.data_dir = backup
    assert put(server.start(), stream, b"new")["SequenceNumber"] != lost
    with k.refused("InvalidArgumentException", contains="the shard has no such record"):
        k.iterator(k.client(server), stream, kind="AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=lost)


def test_copies_of_a_stopped_and_unchanged_directory_keep_its_shards(
    server: Server, new_stream: NewStream, tmp_path: Path
) -> None:
    stream = changing_stream(server, new_stream)
    put(server, stream, b"kept")
    server.stop()
    fixture = server.data_dir
    for name in ("one", "two"):
        server.data_dir = copy(fixture, tmp_path / name)
        assert put(server.start(), stream, b"new")["ShardId"] == FIRST
        server.stop()


@pytest.mark.parametrize("reason", ["flag", "deleted file", "fixed shards"])
def test_a_moved_directory_keeps_its_shards(server: Server, new_stream: NewStream, tmp_path: Path, reason: str) -> None:
    stream = new_stream(server.start(), 1) if reason == "fixed shards" else changing_stream(server, new_stream)
    put(server, stream, b"kept")
    server.stop()
    original, server.data_dir = server.data_dir, copy(server.data_dir, tmp_path / "moved")
    shutil.rmtree(original)
    if reason == "deleted file":
        (server.data_dir / "BIRTH").unlink()
    server.extra_args = ["--keep-shards"] if reason == "flag" else []
    assert put(server.start(), stream, b"new")["ShardId"] == FIRST
    server.extra_args = []
    assert ids(server.restart(), stream) == {FIRST}


def test_a_copy_replaces_the_shards_of_a_stream_on_demand(server: Server, tmp_path: Path) -> None:
    kinesis = k.client(server.start())
    kinesis.create_stream(StreamName="elastic", StreamModeDetails={"StreamMode": "ON_DEMAND"})
    k.wait_active(kinesis, "elastic")
    put(server, "elastic", b"kept")
    before = ids(server, "elastic")
    server.kill()
    server.data_dir = copy(server.data_dir, tmp_path / "backup")
    assert put(server.start(), "elastic", b"new")["ShardId"] not in before
