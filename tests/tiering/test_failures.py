"""The bucket fails, loses objects or is replaced. No record is lost or skipped, and the message names the cause."""

from __future__ import annotations

import random
import shutil
import time

import pytest

from durability.test_disk_full import SIZE_MIB, small_disk  # noqa: F401
from harness import kinesis as k
from harness.bucket_proxy import Fault
from harness.console import Console
from harness.load import Connection, Journal, Load, verify
from harness.server import Server
from tiering.test_size import described
from tiering.tiered import FIRST, STREAM, Tiered, follow, on_both, on_minio

OFFLOADED = "anabranch_tier_offloaded_bytes_total"


def wait_for_problem(tiered: Tiered, text: str) -> None:
    k.eventually(lambda: text in tiered.problems(), what=f"the problem {text!r}")


def backup_error(tiered: Tiered) -> str | None:
    return Console(tiered.server).call("ListStreamStatus")["Backup"]["Error"]


@pytest.mark.parametrize("tiered", [pytest.param("directory", marks=pytest.mark.core), "minio"], indirect=True)
def test_a_damaged_or_missing_object_fails_its_readers_until_it_is_back(tiered):
    tiered.server.extra_args += ["--backup-interval", "500ms"]
    tiered.start()
    for _ in range(2):
        tiered.put(1, size=1_000)
        tiered.offload()
    tiered.put(1)
    second = tiered.chunks()[1]
    intact = tiered.get(second)
    changed = intact[:500] + bytes([intact[500] ^ 1]) + intact[501:]
    for content, cause in ((changed, "is damaged"), (intact[:100], "is damaged"), (None, "is missing")):
        tiered.replace(second, content)
        tiered.server.restart()
        page = tiered.kinesis.get_records(ShardIterator=k.iterator(tiered.kinesis, STREAM))
        while not page["Records"]:
            page = tiered.kinesis.get_records(ShardIterator=page["NextShardIterator"])
        assert [it["Data"] for it in page["Records"]] == tiered.written[:1]
        with k.refused("InternalFailure"):
            follow(tiered.kinesis, page["NextShardIterator"])
        assert cause in tiered.problems()
    # The status of the backup changes only with a round.
    k.eventually(lambda: backup_error(tiered), what="the damage of the backup")
    tiered.replace(second, intact)
    assert follow(tiered.kinesis, page["NextShardIterator"]) == tiered.written[1:]
    assert "Records cannot be read" not in tiered.problems()
    k.eventually(lambda: not backup_error(tiered) and "is missing" not in tiered.problems(), what="the end of the damage")


def test_a_start_without_the_bucket_or_with_another_is_refused_and_a_copy_serves(tiered):
    tiered.start()
    tiered.put(3)
    tiered.offload()
    tiered.server.stop()
    other = tiered.scratch / "other"
    other.mkdir()
    for flags, message in (([], "start with --object-store"), (["--object-store", f"file://{other}"], "cannot replace it")):
        tiered.server.extra_args = flags
        with pytest.raises(RuntimeError, match=message):
            tiered.server.start()
    assert list(other.iterdir()) == []
    shutil.copytree(tiered.scratch / "bucket", other, dirs_exist_ok=True)
    shutil.rmtree(tiered.scratch / "bucket")
    tiered.server.start()
    assert tiered.read() == tiered.written


@on_minio
def test_an_outage_stops_no_put_no_local_read_and_no_restart(tiered):
    tiered.start()
    tiered.put(1)
    tiered.offload()
    tiered.proxy.fault = lambda request: Fault.FAIL if "/shards/" in request.key else None
    numbers = tiered.put(3)
    tiered.server.restart()
    tiered.pass_local_retention()
    wait_for_problem(tiered, "the bucket is unreachable")
    local = k.iterator(tiered.kinesis, STREAM, kind="AT_SEQUENCE_NUMBER", StartingSequenceNumber=numbers[0])
    assert follow(tiered.kinesis, local) == tiered.written[1:]
    with k.refused("InternalFailure"):
        tiered.read()
    # The backup may have reported the problem first.
    tiered.wait_for("anabranch_tier_failures_total", 1)
    assert tiered.metric(OFFLOADED) == 0

    # A put whose response is lost counts for nothing, and nothing is cleaned up after it.
    tiered.proxy.fault = lambda request: Fault.LOSE_RESPONSE if request.kind == "PUT" and "/shards/" in request.key else None
    k.eventually(lambda: len(tiered.chunks()) == 2, what="the chunk")
    tiered.proxy.fault = lambda _: None
    tiered.wait_for(OFFLOADED, 1)
    assert tiered.read() == tiered.written
    assert tiered.proxy.counts("/shards/")["DELETE"] == 0


@on_minio
@pytest.mark.parametrize("wrong", ["keys", "bucket"])
def test_wrong_settings_are_named_and_records_stay(tiered, wrong):
    if wrong == "keys":
        tiered.server.env["AWS_SECRET_ACCESS_KEY"] = "not the secret"
    else:
        tiered.server.extra_args[1] = "s3://absent/prefix"
    tiered.start()
    tiered.put(3)
    tiered.pass_local_retention()
    cause = {"keys": "check the credentials", "bucket": "the bucket does not exist"}[wrong]
    k.eventually(lambda: cause in tiered.server.log(), what="the cause in the log")
    wait_for_problem(tiered, cause)
    assert tiered.metric(OFFLOADED) == 0
    assert tiered.read() == tiered.written
    assert "not the secret" not in tiered.server.log()


@on_minio
def test_a_poll_does_not_wait_for_a_slow_bucket_and_its_download_goes_on(tiered):
    # A round of the backup lists the chunks of the shard too.
    tiered.server.extra_args += ["--backup-interval", "1h"]
    tiered.start()
    tiered.put(1)
    tiered.offload()
    # The measurement of the stream's size sends its own requests, and is then complete.
    described(tiered)
    tiered.proxy.requests.clear()
    tiered.proxy.latency = 0.6
    page = tiered.kinesis.get_records(ShardIterator=k.iterator(tiered.kinesis, STREAM))
    assert page["Records"] == [] and page["MillisBehindLatest"] > 0
    assert follow(tiered.kinesis, page["NextShardIterator"]) == tiered.written
    assert tiered.proxy.counts(tiered.chunks()[0].split("/")[2]) == {"LIST": 1, "GET": 2}


@on_both
@pytest.mark.nightly
def test_kills_during_uploads_trims_and_reshards_lose_nothing(tiered):
    tiered.start()
    journal, offloaded = Journal(), 0.0
    for turn in range(6):
        load = Load(tiered.server, STREAM, journal, size=20_000).start().wait_acked(300)
        tiered.pass_local_retention()
        if turn % 2:
            count = turn // 2 % 2 + 2
            tiered.kinesis.update_shard_count(StreamName=STREAM, TargetShardCount=count, ScalingType="UNIFORM_SCALING")
        time.sleep(random.uniform(0.8, 2.0))
        offloaded += tiered.metric(OFFLOADED)
        tiered.server.kill()
        load.stop()
        tiered.server.start()
        k.wait_active(tiered.kinesis, STREAM)
    assert offloaded > 0
    verify(tiered.server, STREAM, journal, size=20_000)


@pytest.mark.nightly
def test_more_than_the_volume_holds_passes_through_it(tiered, small_disk):  # noqa: F811
    tiered.server = Server("--object-store", tiered.url, data_dir=small_disk / "data", env=tiered.server.env)
    tiered.kinesis = k.client(tiered.server)
    connection = Connection(tiered.server)
    block, count = random.randbytes(1_000_000), SIZE_MIB * 3 // 2

    def is_accepted(number: int) -> bool:
        records = [{"PartitionKey": "a", "Data": b"%08d" % number + block}]
        if connection.call("PutRecords", {"StreamName": STREAM, "Records": records})["FailedRecordCount"] == 0:
            return True
        time.sleep(0.2)
        return False

    try:
        tiered.start()
        for number in range(count):
            if number % 50 == 0:
                tiered.pass_local_retention()
            k.eventually(lambda number=number: is_accepted(number), what="room on the volume")
        position, read = k.iterator(tiered.kinesis, STREAM, FIRST), 0
        while read < count:
            page = connection.call("GetRecords", {"ShardIterator": position})
            position = page["NextShardIterator"]
            for record in page["Records"]:
                assert record["Data"] == b"%08d" % read + block
                read += 1
        assert tiered.metric("anabranch_tier_cache_bytes") <= 64 << 20
    finally:
        tiered.server.discard()


@on_minio
def test_denied_reads_of_old_records_are_in_the_status_until_the_bucket_serves_them(tiered):
    tiered.start()
    tiered.put(1)
    tiered.offload()
    tiered.proxy.fault = lambda request: Fault.DENY if request.kind == "GET" and "/shards/" in request.key else None
    with k.refused("InternalFailure"):
        tiered.read()
    wait_for_problem(tiered, "Old records cannot be read: the bucket denies access")
    tiered.proxy.fault = lambda _: None
    k.eventually(lambda: "Old records cannot be read" not in tiered.problems(), what="the end of the error, without a reader")
    assert tiered.read() == tiered.written
