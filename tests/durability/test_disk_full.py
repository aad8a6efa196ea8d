"""A full disk: a small file system of its own."""

from __future__ import annotations

import contextlib
import os
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

from api.python.test_manage_commands import run
from harness import kinesis as k
from harness.load import Connection, Load, Refused, verify
from harness.server import Server

SIZE_MIB = 640


@pytest.fixture
def small_disk():
    if os.geteuid() != 0:
        pytest.skip("mounting a file system needs root")
    directory = Path(tempfile.mkdtemp(prefix="anabranch-disk-"))
    mounted = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", f"size={SIZE_MIB}m", "tmpfs", str(directory)], capture_output=True, text=True
    )
    if mounted.returncode != 0:
        directory.rmdir()
        pytest.skip(f"this machine does not let tests mount: {mounted.stderr.strip()}")
    yield directory
    subprocess.run(["umount", "--lazy", str(directory)], check=False)
    directory.rmdir()


@pytest.fixture
def server(small_disk):
    running = Server("--retention-interval", "1s", data_dir=small_disk / "data")
    running.start()
    yield running
    running.discard()


def free_mib(directory: Path) -> float:
    facts = os.statvfs(directory)
    return facts.f_bavail * facts.f_frsize / 2**20


def fill(server: Server, stream: str) -> str:
    """Put until the server refuses; the refusal's text."""
    connection = Connection(server)
    entries = [{"PartitionKey": "filler", "Data": os.urandom(500_000)}] * 8
    for _ in range(SIZE_MIB):
        try:
            results = connection.call("PutRecords", {"StreamName": stream, "Records": entries})["Records"]
        except Refused as refusal:
            return str(refusal)
        failed = [result for result in results if "ErrorCode" in result]
        if failed:
            return f"{failed[0]['ErrorCode']}: {failed[0]['ErrorMessage']}"
    raise AssertionError(f"{SIZE_MIB} MiB of disk took more than that")


def writes_go(server: Server, stream: str) -> bool:
    try:
        return "SequenceNumber" in k.client(server).put_record(StreamName=stream, PartitionKey="a", Data=b"d" * 100)
    except Exception:
        return False


def fill_to_the_last_byte(file: Path) -> None:
    # A buffer would keep a small rest of the last write, and closing the file would fail too.
    with open(file, "ab", buffering=0) as filler, contextlib.suppress(OSError):
        while True:
            filler.write(bytes(2**20))


@pytest.mark.core
def test_the_stream_that_fills_the_disk_is_throttled_and_named_and_the_others_go_on(server, new_stream, journal):
    kept, filler = new_stream(server, 1), new_stream(server, 1)
    load = Load(server, kept, journal, producers=2).start().wait_acked(100)
    load.stop()
    refusal = fill(server, filler)
    assert refusal.startswith("ProvisionedThroughputExceededException: There is too little free disk space"), refusal
    assert writes_go(server, new_stream(server, 1))
    verify(server, kept, journal)

    status = " ".join(run(server, "status", kept).stdout.split())
    assert "free for records" in status and f"streams purge {filler} --before" in status, status
    assert f'anabranch_store_stream_bytes{{stream="{filler}"}}' in server.metrics()
    run(server, "streams", "purge", filler, "--yes")
    k.eventually(lambda: writes_go(server, filler), seconds=60, what="writes resumed")


def test_a_server_without_a_free_byte_starts_and_can_be_emptied(server, small_disk, new_stream, journal):
    kept, purged, deleted = (new_stream(server, 1) for _ in range(3))
    Load(server, kept, journal, producers=2).start().wait_acked(100).stop()
    k.client(server, "dynamodb").create_table(
        TableName="leases",
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    connection = Connection(server)
    for stream in [purged] * 30 + [deleted] * 30:
        connection.call("PutRecords", {"StreamName": stream, "Records": [{"PartitionKey": "a", "Data": bytes(500_000)}] * 8})

    for command in (("purge", purged), ("delete", deleted)):
        server.kill()
        fill_to_the_last_byte(small_disk / "other")
        server.start()
        verify(server, kept, journal)
        k.client(server, "dynamodb").put_item(TableName="leases", Item={"leaseKey": {"S": command[0]}})
        before = free_mib(small_disk) + ballast_mib(server)
        run(server, "streams", *command, "--yes")
        k.eventually(lambda: free_mib(small_disk) + ballast_mib(server) > before + 50, what="the space is free")  # noqa: B023


def ballast_mib(server: Server) -> float:
    return sum(file.stat().st_blocks for file in server.data_dir.glob("BALLAST")) / 2048


def test_a_disk_filled_by_somebody_else_recovers_when_they_leave(server, small_disk, new_stream, journal):
    stream = new_stream(server, 1)
    load = Load(server, stream, journal, producers=2).start().wait_acked(1000)
    ballast = small_disk / "ballast"
    fill_to_the_last_byte(ballast)
    time.sleep(1.5)
    assert server.running(), "a full disk must not kill the process"
    ballast.unlink()
    probed = new_stream_when_there_is_space(server)
    k.eventually(lambda: writes_go(server, probed), seconds=60, what="writes resumed")
    load.stop()
    assert server.running()
    verify(server, stream, journal)
    server.kill()
    server.start()
    verify(server, stream, journal)


def test_an_idle_server_deletes_its_free_segments_when_other_files_fill_the_disk(server, small_disk, new_stream):
    kinesis = k.client(server)
    deleted = new_stream(server, 1)
    connection = Connection(server)
    for _ in range(40):
        connection.call("PutRecords", {"StreamName": deleted, "Records": [{"PartitionKey": "a", "Data": bytes(500_000)}] * 8})
    kinesis.delete_stream(StreamName=deleted)
    k.wait_gone(kinesis, deleted)
    (small_disk / "ballast").write_bytes(bytes(int(free_mib(small_disk) - 10) * 2**20))
    k.eventually(lambda: free_mib(small_disk) + ballast_mib(server) >= 160, seconds=30, what="the reserve is free again")


def new_stream_when_there_is_space(server: Server) -> str:
    kinesis, name = k.client(server), k.unique_name()

    def made():
        try:
            kinesis.create_stream(StreamName=name, ShardCount=1)
        except kinesis.exceptions.ResourceInUseException:
            return True
        except Exception:
            return False
        return True

    k.eventually(made, seconds=60, what="a stream could be made")
    k.wait_active(kinesis, name)
    return name
