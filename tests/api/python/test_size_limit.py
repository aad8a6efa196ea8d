"""The maximum size of a stream, and the purge of its older records."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

import pytest
import yaml

from api.python.test_consumers import SHARD
from api.python.test_manage_commands import manifest, run
from api.python.test_purge import ADDRESS, is_on_disk
from harness import kinesis as k
from harness.server import Server

MIB = 1 << 20
THROTTLED = "ProvisionedThroughputExceededException"


@pytest.fixture
def own() -> Iterator[Server]:
    with Server() as server:
        yield server


def put(kinesis, numbers: range, size: int = MIB // 4) -> None:
    for number in numbers:
        kinesis.put_record(StreamName="debug", PartitionKey=str(number), Data=bytes(size))
        # Records of the same millisecond are dropped together.
        time.sleep(0.002)


def kept(kinesis) -> list[int]:
    return sorted(int(record["PartitionKey"]) for shard in k.read_stream(kinesis, "debug").values() for record in shard)


def split(kinesis) -> None:
    kinesis.split_shard(StreamName="debug", ShardToSplit=SHARD, NewStartingHashKey=str(1 << 127))
    k.wait_active(kinesis, "debug")


def now() -> str:
    """A time between the records so far and the later ones."""
    time.sleep(0.01)
    moment = datetime.now(UTC).isoformat(timespec="milliseconds")
    time.sleep(0.01)
    return moment


def test_a_full_stream_rejects_puts_through_a_split_and_a_restart_until_a_purge(own):
    kinesis = k.client(own)
    run(own, "streams", "create", "debug", "--max-size=4MiB")
    put(kinesis, range(8))
    middle = now()
    split(kinesis)
    put(kinesis, range(8, 16))
    for _ in range(2):
        with k.refused(THROTTLED, contains="maxSize"):
            put(k.client(own), range(16, 17))
        own.restart()
    kinesis = k.client(own)
    assert kept(kinesis) == list(range(16))
    assert "4.0 MiB of its maxSize of 4.0 MiB" in " ".join(run(own, "status", "debug").stdout.split())

    run(own, "streams", "purge", "debug", f"--before={middle}", "--yes")
    put(kinesis, range(16, 23))
    assert kept(kinesis) == list(range(8, 23))
    run(own, "streams", "update", "debug", "--no-max-size")
    put(kinesis, range(23, 30))


def test_the_oldest_records_of_all_shards_are_dropped_and_a_reader_continues_after_them(own):
    kinesis = k.client(own)
    run(own, "apply", "-f", "-", text=manifest("DataStream", "debug", maxSize="4Mi", whenFull="DropOldest"))
    k.wait_active(kinesis, "debug")
    put(kinesis, range(8))
    behind = k.iterator(kinesis, "debug")
    split(kinesis)
    put(kinesis, range(8, 40))
    k.eventually(lambda: len(kept(kinesis)) < 16, what="the drop")
    left = kept(kinesis)
    assert left == list(range(left[0], 40)) and len(left) >= 14, left
    page = kinesis.get_records(ShardIterator=behind)
    assert not page["Records"] and len(page["ChildShards"]) == 2


def test_small_records_stay_when_the_large_ones_before_them_are_dropped(own):
    kinesis = k.client(own)
    run(own, "streams", "create", "debug")
    put(kinesis, range(12))
    put(kinesis, range(12, 112), size=100)
    run(own, "streams", "update", "debug", "--max-size=1MiB", "--when-full=drop-oldest")
    k.eventually(lambda: len(kept(kinesis)) < 104, what="the drop")
    time.sleep(2.5)
    assert kept(kinesis) == list(range(9, 112))
    spec = yaml.safe_load(run(own, "streams", "get", "debug").stdout)["spec"]
    assert (spec["maxSize"], spec["whenFull"]) == ("1Mi", "DropOldest")
    assert json.loads(run(own, "streams", "describe", "debug", "-o", "json").stdout)["maxSizeBytes"] == MIB


def test_a_purge_before_a_time_cuts_open_and_closed_shards_and_undoes_no_earlier_one(own):
    kinesis = k.client(own)
    run(own, "streams", "create", "debug")
    kinesis.put_record(StreamName="debug", PartitionKey="0", Data=ADDRESS)
    times = []
    for first in (1, 5, 9, 13):
        if first == 9:
            split(kinesis)
        put(kinesis, range(first, first + 4), size=10)
        times.append(now())

    future = (datetime.now(UTC) + timedelta(hours=1)).isoformat(timespec="seconds")
    assert "future" in run(own, "streams", "purge", "debug", f"--before={future}", "--yes", code=1).stderr
    assert "--yes" in run(own, "streams", "purge", "debug", "--before=1h", code=2).stderr
    for before, first in (("1h", 0), (times[0], 5), (times[2], 13), (times[1], 13)):
        run(own, "streams", "purge", "debug", f"--before={before}", "--yes")
        assert kept(kinesis) == list(range(first, 17))
    own.kill()
    own.start()
    assert kept(k.client(own)) == [13, 14, 15, 16]
    k.eventually(lambda: not is_on_disk(own, ADDRESS), what="the erasure")


def test_a_size_that_cannot_be_meant_is_rejected_before_anything_changes(own):
    assert "1MiB" in run(own, "streams", "create", "debug", "--max-size=50", code=2).stderr
    assert "--max-size" in run(own, "streams", "create", "debug", "--when-full=drop-oldest", code=2).stderr
    ambiguous = manifest("DataStream", "debug", maxSize="1.5Gi")
    assert "maxSize" in run(own, "apply", "-f", "-", text=ambiguous, code=1).stderr
    assert k.client(own).list_streams()["StreamNames"] == []
