"""After `anabranch restore`, a consumer with any position of the lost history gets every new record, or an error."""

from __future__ import annotations

import contextlib
import shutil
import subprocess
from pathlib import Path

import pytest
from botocore.exceptions import BotoCoreError

from harness import kinesis as k
from harness.clock import Clock, needs_faketime
from harness.damage import flip_header, overwrite
from harness.server import Server, binary

FIRST = "shardId-000000000000"
STREAM = "orders"


def restore(source: Path, target: Path, *wrapper: str) -> subprocess.CompletedProcess[str]:
    command = [*wrapper, binary(), "restore", str(source), "--data-dir", str(target)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60)


def back_up(server: Server) -> Path:
    server.kill()
    backup = server.scratch / "backup"
    subprocess.run(["cp", "-a", "--sparse=always", server.data_dir, backup], check=True)
    return backup


def move_to_restored(server: Server, backup: Path) -> None:
    server.kill()
    server.data_dir = server.scratch / k.unique_name("restored")
    done = restore(backup, server.data_dir)
    assert done.returncode == 0, done.stderr


def contents(directory: Path) -> dict[Path, tuple[int, int]]:
    return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in directory.rglob("*")}


def put(kinesis, data: bytes, count: int = 1) -> dict:
    records = [{"PartitionKey": "a", "ExplicitHashKey": "0", "Data": data}] * count
    answer = kinesis.put_records(StreamName=STREAM, Records=records)
    assert answer["FailedRecordCount"] == 0
    return answer["Records"][-1]


def after(kinesis, record: dict) -> str:
    number = record["SequenceNumber"]
    return k.iterator(kinesis, STREAM, record["ShardId"], "AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=number)


def follow(kinesis, iterator: str) -> list[bytes]:
    """The records of hash key 0 from the iterator on, through all reshards."""
    found = []
    for _ in range(100):
        page = kinesis.get_records(ShardIterator=iterator)
        found += [record["Data"] for record in page["Records"]]
        if children := page.get("ChildShards"):
            # The Kinesis Client Library fails otherwise.
            assert len(children) == 2 or len(children[0]["ParentShards"]) == 2
            iterator = k.iterator(kinesis, STREAM, children[0]["ShardId"])
        elif page["Records"]:
            iterator = page["NextShardIterator"]
        else:
            return found
    raise AssertionError("the stream has no end")


def scale(kinesis, *counts: int) -> None:
    for count in counts:
        kinesis.update_shard_count(StreamName=STREAM, TargetShardCount=count, ScalingType="UNIFORM_SCALING")
        k.wait_active(kinesis, STREAM)


def ranges(kinesis) -> list[tuple[int, int]]:
    found = (shard["HashKeyRange"] for shard in k.open_shards(kinesis, STREAM))
    return sorted((int(it["StartingHashKey"]), int(it["EndingHashKey"])) for it in found)


def create(server: Server):
    kinesis = k.client(server.start())
    kinesis.create_stream(StreamName=STREAM, ShardCount=1)
    k.wait_active(kinesis, STREAM)
    return kinesis


def die_at(server: Server, point: str, passes: int = 0) -> None:
    server.env = {"ANABRANCH_FAILPOINTS": "1", "FAILPOINTS": f"{point}={passes}*off->return(abort)"}


def test_a_lost_number_is_rejected_although_new_records_count_as_of_the_same_second(server):
    kinesis = create(server)
    # Moves the creation time of the shard ahead, and with it the time in all its numbers.
    scale(kinesis, *[2, 1] * 10)
    kept = put(kinesis, b"kept", 3)
    backup = back_up(server)
    lost = put(k.client(server.start()), b"lost", 5)
    move_to_restored(server, backup)
    kinesis = k.client(server.start())
    put(kinesis, b"new", 10)
    with k.refused("InvalidArgumentException", contains="the shard has no such record"):
        after(kinesis, lost)
    assert follow(kinesis, after(kinesis, kept)) == [b"new"] * 10


@needs_faketime
def test_positions_from_a_clock_that_was_ahead_skip_nothing(server):
    kept = put(create(server), b"kept", 3)
    backup = back_up(server)
    clock = Clock(server.scratch / "clock")
    clock.set("+120")
    server.env = clock.environment()
    kinesis = k.client(server.start())
    lost = put(kinesis, b"lost", 5)
    resumed = kinesis.get_records(ShardIterator=k.iterator(kinesis, STREAM))["NextShardIterator"]
    iterators, valid = [after(kinesis, lost), resumed], after(kinesis, kept)
    move_to_restored(server, backup)
    server.env = {}
    kinesis = k.client(server.start())
    put(kinesis, b"new", 10)
    with k.refused("InvalidArgumentException"):
        after(kinesis, lost)
    for iterator in iterators:
        with k.refused("ExpiredIteratorException"):
            follow(kinesis, iterator)
    assert follow(kinesis, valid) == [b"new"] * 10


def test_a_finished_shard_gets_no_record_and_no_lost_shard_id_returns(server):
    put(create(server), b"kept")
    backup = back_up(server)
    kinesis = k.client(server.start())
    # The second round loses the history of the first restore.
    for _ in range(2):
        scale(kinesis, 2)
        lost = put(kinesis, b"lost")
        iterator = after(kinesis, lost)
        known = {shard["ShardId"] for shard in k.shards(kinesis, STREAM)}
        move_to_restored(server, backup)
        kinesis = k.client(server.start())
        assert put(kinesis, b"new")["ShardId"] not in known
        scale(kinesis, 2, 1)
        assert known & {shard["ShardId"] for shard in k.shards(kinesis, STREAM)} == {FIRST}
        assert follow(kinesis, k.iterator(kinesis, STREAM)) == [b"kept", b"new"]
        with k.refused("InvalidArgumentException", contains="restored"):
            after(kinesis, lost)
        with k.refused("InvalidArgumentException", contains="restored"):
            kinesis.get_records(ShardIterator=iterator)


@pytest.mark.parametrize("point", ["reshard-before-begin", "reshard-before-activate", "lifecycle-before-active"])
def test_a_backup_from_the_middle_of_a_change_is_completed_and_replaced(server, point):
    die_at(server, point)
    with contextlib.suppress(BotoCoreError):
        kinesis = create(server)
        put(kinesis, b"kept")
        scale(kinesis, 2)
    server.process.wait(30)
    server.env = {}
    backup = back_up(server)
    kinesis = k.client(server.start())
    k.wait_active(kinesis, STREAM)
    expected, lost = ranges(kinesis), put(kinesis, b"lost")
    move_to_restored(server, backup)
    kinesis = k.client(server.start())
    assert (k.status(kinesis, STREAM), ranges(kinesis)) == ("ACTIVE", expected)
    assert put(kinesis, b"new")["ShardId"] != lost["ShardId"]
    assert follow(kinesis, k.iterator(kinesis, STREAM))[-1:] == [b"new"]
    with k.refused("InvalidArgumentException"):
        after(kinesis, lost)


def test_a_start_that_is_killed_after_any_write_is_continued(server):
    put(create(server), b"kept")
    move_to_restored(server, back_up(server))
    marker, deaths = server.data_dir / "RESTORED", 0
    while marker.exists():
        assert deaths < 50
        # Each start makes one more write durable.
        die_at(server, "store-commit-before-callbacks", deaths // 4)
        server.spawn()
        k.eventually(lambda: not (server.running() and marker.exists()), what="the end of the start")
        server.kill()
        deaths += 1
    server.env = {}
    kinesis = k.client(server.start())
    put(kinesis, b"new")
    assert deaths > 2
    assert len(k.shards(kinesis, STREAM)) == 4
    assert follow(kinesis, k.iterator(kinesis, STREAM)) == [b"kept", b"new"]


@pytest.mark.nightly
def test_quotas_manifests_tables_and_pipes_are_no_obstacle(server):
    manifests = server.scratch / "manifests"
    manifests.mkdir()
    head = "apiVersion: anabranch.dev/v1alpha1\nkind: "
    (manifests / "all.yaml").write_text(
        f"{head}DataStream\nmetadata: {{name: orders}}\nspec: {{shards: 1}}\n---\n"
        f"{head}DataStream\nmetadata: {{name: copy}}\nspec: {{shards: 1}}\n---\n"
        f"{head}Pipe\nmetadata: {{name: copy}}\nspec: {{stream: orders, from: TrimHorizon, to: {{stream: {{name: copy}}}}}}\n"
    )
    server.limits = True
    server.extra_args = ["--manifests", str(manifests), "--shards-per-account", "3", "--shard-count-updates-per-day", "1"]
    server.extra_args += ["--shard-read-calls-per-second", "off", "--shard-iterator-calls-per-second", "off"]

    def copied() -> set[bytes]:
        return {record["Data"] for records in k.read_stream(kinesis, "copy").values() for record in records}

    kinesis = k.client(server.start())
    k.wait_active(kinesis, STREAM)
    put(kinesis, b"kept")
    k.eventually(copied, what="the first record in the copy")
    move_to_restored(server, back_up(server))
    server.extra_args[server.extra_args.index("3")] = "2"
    kinesis = k.client(server.start())
    assert put(kinesis, b"new")["ShardId"] != FIRST
    k.eventually(lambda: copied() == {b"kept", b"new"}, what="the new record in the copy")
    assert len(k.shards(kinesis, STREAM)) == 4


def test_the_command_refuses_what_is_unsafe_and_never_changes_the_backup(server):
    put(create(server), b"kept" * 100_000)
    target = server.scratch / "target"

    def refusal(source: Path, into: Path, *wrapper: str) -> str:
        done = restore(source, into, *wrapper)
        assert done.returncode == 1, done.stderr
        return done.stderr

    assert "is in use" in refusal(server.data_dir, target)
    backup = back_up(server)
    before = contents(backup)
    assert "is not empty" in refusal(backup, server.data_dir)
    assert "inside the backup" in refusal(backup, backup / "new")
    assert "no FORMAT" in refusal(backup / "log", target)
    assert not target.exists()

    # The kernel ends the process in the middle of the copy.
    assert restore(backup, target, "prlimit", "--core=0", "--fsize=200000").returncode < 0
    server.data_dir = target
    assert server.spawn().process.wait(30) == 1
    assert "`anabranch restore` has not finished" in server.log()

    shutil.rmtree(target)
    (target / "lost+found").mkdir(parents=True)
    assert restore(backup, target).returncode == 0
    assert (target / "encryption-keys.yaml").stat().st_mode == (backup / "encryption-keys.yaml").stat().st_mode
    assert sum(path.stat().st_blocks for path in target.rglob("*")) * 512 < 8 << 20
    put(k.client(server.start()), b"new")
    assert contents(backup) == before


def test_a_backup_that_no_server_would_open_is_not_copied(server):
    kinesis = create(server)
    # The fifth record is in the second segment.
    for _ in range(5):
        put(kinesis, bytes(1_000_000))
    server.stop()
    (server.data_dir / "log/0000000000000000.segment").unlink()
    done = restore(server.data_dir, server.scratch / "restored")
    assert (done.returncode, "check --repair" in done.stderr) == (1, True), done.stderr
    assert not (server.scratch / "restored").exists()


def test_a_damaged_shard_is_reported_and_replaced_and_ends_once_it_is_repaired(server):
    kinesis = create(server)
    put(kinesis, b"intact")
    put(kinesis, b"last")
    server.stop()
    overwrite(server, b"intact", b"broken")
    backup, server.data_dir = server.data_dir, server.scratch / "restored"
    done = restore(backup, server.data_dir)
    assert (done.returncode, "1 are damaged" in done.stdout) == (3, True), done.stderr
    kinesis = k.client(server.start())
    assert follow(kinesis, k.iterator(kinesis, STREAM, put(kinesis, b"new")["ShardId"])) == [b"new"]
    server.stop()
    overwrite(server, b"broken", b"intact")
    kinesis = k.client(server.start())
    assert follow(kinesis, k.iterator(kinesis, STREAM)) == [b"intact", b"last", b"new"]
    assert not (server.data_dir / "RESTORED").exists()


def test_a_log_that_cannot_be_closed_costs_no_younger_stream_its_shards(server, new_stream):
    kinesis = create(server)
    put(kinesis, b"intact")
    server.stop()
    flip_header(server, b"intact")
    backup, server.data_dir = server.data_dir, server.scratch / "restored"
    assert restore(backup, server.data_dir).returncode == 3
    younger = new_stream(server.start(), 1)
    assert len(k.shards(k.client(server.restart()), younger)) == 1
    assert (server.data_dir / "RESTORED").exists()
    server.stop()
    flip_header(server, b"intact")
    kinesis = k.client(server.start())
    put(kinesis, b"new")
    assert follow(kinesis, k.iterator(kinesis, STREAM)) == [b"intact", b"new"]
    assert not (server.data_dir / "RESTORED").exists()


def test_a_backup_without_the_keys_of_its_records_is_restored_with_a_warning(server):
    kinesis = create(server)
    kinesis.start_stream_encryption(StreamName=STREAM, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    k.wait_active(kinesis, STREAM)
    put(kinesis, b"secret")
    backup = back_up(server)
    assert "key file" not in restore(backup, server.scratch / "whole").stdout
    (backup / "encryption-keys.yaml").unlink()
    done = restore(backup, server.scratch / "restored")
    assert (done.returncode, "no key file" in done.stdout, STREAM in done.stdout) == (0, True, True), done.stdout


def test_tail_says_that_its_consumer_is_lost(server):
    create(server)
    backup, output = back_up(server), server.scratch / "output"
    put(k.client(server.start()), b"lost")
    command = [binary(), "tail", STREAM, "--from", "trim-horizon", "--fan-out", "audit", "--endpoint-url", server.endpoint]
    with output.open("wb") as file, subprocess.Popen(command, stdout=file, stderr=subprocess.PIPE, text=True, env={}) as tail:
        try:
            k.eventually(output.read_bytes, seconds=20, what="the record")
            move_to_restored(server, backup)
            server.start()
            said = tail.communicate(timeout=30)[1]
        finally:
            tail.kill()
    assert tail.returncode == 1 and "SubscribeToShard" in said and "register it again" in said, said
