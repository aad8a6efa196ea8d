"""The status names missing keys and lost entries, on the streams that they affect and on no other."""

from __future__ import annotations

import base64
import os
import subprocess

import pytest

from harness import kinesis as k
from harness.console import Console
from harness.damage import overwrite
from harness.server import Server, binary

SHARD = "shardId-000000000000"


def problems(server: Server, stream: str) -> list[str]:
    return [it["Text"] for it in Console(server).call("DescribeStreamStatus", StreamName=stream)["Problems"]]


def put(server: Server, stream: str, data: bytes, **more: str) -> int:
    return int(k.client(server).put_record(StreamName=stream, PartitionKey="a", Data=data, **more)["SequenceNumber"])


def read(server: Server, stream: str) -> list[bytes]:
    return [record["Data"] for record in k.read_all(k.client(server), stream, SHARD)]


def encrypt(server: Server, stream: str, is_on: bool = True) -> None:
    kinesis = k.client(server)
    change = kinesis.start_stream_encryption if is_on else kinesis.stop_stream_encryption
    change(StreamName=stream, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    k.wait_active(kinesis, stream)


def new_key() -> str:
    return base64.b64encode(os.urandom(32)).decode()


def test_a_wrong_key_file_shows_without_a_read_and_costs_no_record(server, new_stream):
    secret, plain = new_stream(server.start(), 2), new_stream(server, 1)
    encrypt(server, secret)
    put(server, secret, b"old", ExplicitHashKey="0")
    put(server, secret, b"old", ExplicitHashKey=str(2**127))
    put(server, plain, b"plain")
    keys, other = server.data_dir / "encryption-keys.yaml", new_key()
    first = keys.read_text().split()[-1]
    keys.write_text(f"default: {other}")
    server.restart()
    expected = f"{SHARD} and 1 more: Records cannot be read, because the key file lacks their key"
    k.eventually(lambda: any(it.startswith(expected) for it in problems(server, secret)), what="the missing key")
    assert problems(server, plain) == []
    put(server, secret, b"new", ExplicitHashKey="0")

    keys.write_text(f"default: {other}\nretired: [{first}]")
    assert read(server.restart(), secret) == [b"old", b"new"]
    assert problems(server, secret) == []


def test_a_missing_key_in_the_middle_of_a_log_is_found_by_a_read_and_by_the_disk_check(server, new_stream):
    stream = new_stream(server.start(), 1)
    for is_encrypted in (True, False):
        put(server, stream, b"data")
        encrypt(server, stream, is_encrypted)
    put(server, stream, b"data")
    keys = server.data_dir / "encryption-keys.yaml"
    intact = keys.read_text()
    keys.write_text(f"default: {new_key()}")
    with k.refused("InternalFailure"):
        read(server.restart(), stream)
    assert "lacks their key" in problems(server, stream)[0]
    server.stop()
    assert "lacks their key" in problems(server.start(), stream)[0]
    server.stop()
    keys.write_text(intact)
    assert problems(server.start(), stream) == []
    server.stop()
    keys.write_text(f"default: {new_key()}")
    server.extra_args.append("--scrub-interval=1s")
    server.start()
    assert "lacks their key" in k.eventually(lambda: problems(server, stream), what="the missing key")[0]


@pytest.mark.parametrize("rebuilds_index", [False, True])
def test_after_a_repair_a_shard_accepts_puts_or_the_status_says_why_not(server, new_stream, rebuilds_index):
    quiet, busy, empty = new_stream(server.start(), 1), new_stream(server, 1), new_stream(server, 1)
    put(server, quiet, b"lost")
    # The fifth record is in the second segment.
    numbers = [put(server, busy, bytes(1_000_000)) for _ in range(5)]
    server.stop()
    (server.data_dir / "log/0000000000000000.segment").unlink()
    assert subprocess.run([binary(), "check", server.data_dir, "--repair"], capture_output=True, timeout=60).returncode == 3
    if rebuilds_index:
        (server.data_dir / "rocks/INDEX_DAMAGED").write_text("")

    kinesis = k.client(server.start())
    k.eventually(lambda: problems(server, busy), what="the damage, before any read")
    assert put(server, busy, b"next") > numbers[-1]
    latest = kinesis.get_shard_iterator(
        StreamName=busy, ShardId=SHARD, ShardIteratorType="AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=str(numbers[-1])
    )
    assert [it["Data"] for it in kinesis.get_records(ShardIterator=latest["ShardIterator"])["Records"]] == [b"next"]
    with k.refused("InternalFailure"):
        read(server, busy)
    assert problems(server, busy)[0].startswith(f"{SHARD}: Damaged records cannot be read")

    with k.refused("InternalFailure"):
        put(server, quiet, b"next")
    assert problems(server, quiet)[0].startswith(f"{SHARD}: The log is damaged, so it accepts no records")
    assert problems(server, empty) == []
    # The advice.
    kinesis.delete_stream(StreamName=quiet)
    k.wait_gone(kinesis, quiet)
    kinesis.create_stream(StreamName=quiet, ShardCount=1)
    k.wait_active(kinesis, quiet)
    put(server, quiet, b"again")
    assert problems(server, quiet) == []


def test_damage_in_the_middle_of_a_log_shows_after_a_restart_until_it_is_repaired(server, new_stream):
    stream = new_stream(server.start(), 1)
    for data in (b"first", b"intact", *[b"later"] * 3):
        put(server, stream, data)
    server.stop()
    overwrite(server, b"intact", b"broken")
    with k.refused("InternalFailure"):
        read(server.start(), stream)
    for end in (server.stop, server.kill):
        end()
        assert "Damaged records cannot be read" in "".join(problems(server.start(), stream))
    server.stop()
    overwrite(server, b"broken", b"intact")
    assert problems(server.start(), stream) == []


def test_damage_in_the_log_of_the_tables_shows_on_every_stream(server, new_stream):
    stream, tables = new_stream(server.start(), 1), k.client(server, "dynamodb")
    tables.create_table(
        TableName="leases",
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "key", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "key", "AttributeType": "S"}],
    )
    for key in ("a", "b", "c"):
        tables.put_item(TableName="leases", Item={"key": {"S": key}, "owner": {"S": f"intact-{key}"}})
    server.stop()
    overwrite(server, b"intact-a", b"broken-a")
    (listed,) = Console(server.start()).call("ListStreamStatus")["Streams"]
    assert listed["Health"]["Text"].startswith("Lease tables and pipes: Damaged records"), listed
    assert listed["HasUnknownLag"]
    assert problems(server, stream)[0] == listed["Health"]["Text"]
    assert problems(server, stream)[1].startswith("Consumers and pipes are unknown")


def test_a_copied_or_moved_directory_warns_until_the_next_start(server, new_stream):
    stream = new_stream(server.start(), 1)
    put(server, stream, b"kept")
    server.stop()
    server.data_dir = server.data_dir.rename(server.scratch / "renamed")
    assert problems(server.start(), stream) == []
    server.stop()
    backup = server.scratch / "backup"
    subprocess.run(["cp", "-a", server.data_dir, backup], check=True)
    server.start().stop()
    # First over the files of the original, then in another place.
    for target in (server.data_dir, server.scratch / "moved"):
        subprocess.run(["cp", "-aT", backup, target], check=True)
        server.data_dir = target
        assert "copied or moved" in "".join(problems(server.start(), stream))
        assert read(server, stream) == [b"kept"]
        assert problems(server.restart(), stream) == []
        server.stop()
    server.data_dir = server.scratch / "restored"
    subprocess.run([binary(), "restore", backup, "--data-dir", server.data_dir], check=True, timeout=60)
    assert problems(server.start(), stream) == []


def test_regrouping_that_keeps_failing_shows_in_the_status_and_the_metrics(new_stream):
    with Server(env={"ANABRANCH_FAILPOINTS": "1", "FAILPOINTS": "store-regroup-before-sync=return(enospc)"}) as server:
        stream, kinesis = new_stream(server, 16), k.client(server)
        records = [{"PartitionKey": str(number), "Data": os.urandom(1000)} for number in range(100)]

        def put_and_look() -> bool:
            for _ in range(20):
                assert not kinesis.put_records(StreamName=stream, Records=records)["FailedRecordCount"]
            return any("by shard keeps failing" in it for it in problems(server, stream))

        k.eventually(put_and_look, seconds=60, what="the warning")
        metrics = server.metrics().splitlines()
        for name in ("anabranch_store_regroup_failures", "anabranch_store_regroup_waiting_bytes"):
            (line,) = [it for it in metrics if it.startswith(name)]
            assert int(line.split()[1]) > 1
