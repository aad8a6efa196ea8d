"""What a power cut and a bad disk do to the files: tails that are torn, bits that are flipped."""

from __future__ import annotations

import os
import random
import struct
import subprocess
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from harness import kinesis as k
from harness.load import Load, ordinal, parse, payload, verify
from harness.server import binary


def end_of(segment: Path) -> int:
    """Where the last frame ends. `frame.rs` has its format. The last bytes of a record can be zeros, as those behind it are."""
    content, end = segment.read_bytes(), 0
    while struct.unpack_from(">QI", content, end + 16) == (int(segment.stem), end):
        operations, values = struct.unpack_from(">II", content, end + 4)
        end += (40 + operations + values + 7) // 8 * 8
    return end


def overwrite(segment: Path, at: int, content: bytes) -> None:
    with open(segment, "r+b") as file:
        file.seek(at)
        file.write(content)


@pytest.fixture
def killed(server, journal, new_stream):
    """A server killed under load, with the newest segment of its log."""
    server.start()
    stream = new_stream(server, 2)
    load = Load(server, stream, journal).start().wait_acked(1000)
    server.kill()
    load.stop()
    return server, stream, max((server.data_dir / "log").glob("*.segment"))


@pytest.mark.parametrize("gap", [0, 1, 8, 5000])
def test_garbage_behind_the_last_write_is_ignored(killed, journal, gap):
    server, stream, segment = killed
    overwrite(segment, end_of(segment) + gap, random.Random(gap).randbytes(10_000))
    server.start()
    verify(server, stream, journal)
    k.client(server).put_record(StreamName=stream, PartitionKey="a", Data=b"goes on")


def assert_a_true_prefix(server, stream, journal):
    """What is still there is what was acknowledged under the same number, without a hole; nothing is made up."""
    kinesis = k.client(server)
    for shard, records in k.read_stream(kinesis, stream).items():
        previous = None
        for record in records:
            name, number = parse(record["Data"]), int(record["SequenceNumber"])
            assert record["Data"] == payload(*name, 100)
            assert name in journal.acked or name in journal.in_doubt
            if name in journal.acked:
                assert (journal.acked[name].shard, journal.acked[name].number) == (shard, number)
            assert previous is None or ordinal(number) == ordinal(previous) + 1
            previous = number


@pytest.mark.core
@pytest.mark.parametrize("cut", [1, 7, 100, 5000])
def test_a_tail_that_was_cut_leaves_a_true_prefix(killed, journal, cut):
    """A power loss on a disk that lied about fsync. We cannot have what is not there, but must not make anything up."""
    server, stream, segment = killed
    (server.data_dir / "SYNCED").write_bytes(b"")
    overwrite(segment, max(0, end_of(segment) - cut), bytes(cut))
    server.start()
    assert_a_true_prefix(server, stream, journal)
    k.client(server).put_record(StreamName=stream, PartitionKey="a", Data=b"p0-k0:0:")


def test_a_shortened_newest_segment_stops_the_start_until_the_loss_is_accepted(killed, journal):
    server, stream, segment = killed
    os.truncate(segment, end_of(segment) // 2)
    with pytest.raises(RuntimeError, match="has lost acknowledged writes"):
        server.start()

    for flags, code in [([], 3), (["--repair"], 0)]:
        done = subprocess.run([binary(), "check", *flags, server.data_dir], capture_output=True, text=True, timeout=60)
        assert done.returncode == code, done
    server.start()
    assert_a_true_prefix(server, stream, journal)
    new = k.client(server).put_record(StreamName=stream, PartitionKey="a", Data=b"goes on")
    assert new["ShardId"] not in {acked.shard for acked in journal.acked.values()}


@pytest.mark.parametrize("place", [0.1, 0.5, 0.9])
def test_a_flipped_bit_is_never_served(killed, journal, place):
    """The server does not start, or refuses to read the damaged record, or serves only what is right."""
    server, stream, segment = killed
    at = int(end_of(segment) * place)
    overwrite(segment, at, bytes([segment.read_bytes()[at] ^ 0x10]))
    server.spawn()
    try:
        server.wait_ready(20)
    except RuntimeError as refusal:
        assert "corrupt" in str(refusal), refusal
        return
    try:
        assert_a_true_prefix(server, stream, journal)
    except ClientError as refusal:
        assert refusal.response["Error"]["Code"] == "InternalFailure"
        assert f"segment {int(segment.stem)}" in server.log()


@pytest.mark.core
def test_a_flipped_bit_in_a_stored_record_is_an_error_with_its_place(server, journal, new_stream):
    """The checksum of the entry notices, and `anabranch check` names it."""
    server.start()
    stream = new_stream(server, 1)
    kinesis = k.client(server)
    marker = b"MARK" * 2500
    for _ in range(20):
        kinesis.put_records(StreamName=stream, Records=[{"PartitionKey": "a", "Data": marker}] * 100)
    server.stop()
    segment = max((server.data_dir / "log").glob("*.segment"))
    overwrite(segment, segment.read_bytes().index(marker) + 5000, b"X")
    check = [binary(), "check", server.data_dir]
    checked = subprocess.run(check, stdout=subprocess.PIPE, text=True, check=False)
    assert checked.returncode == 3, checked.stdout
    assert "wrong checksum in segment" in checked.stdout and checked.stdout.endswith(" 1 are damaged\n")
    server.start()
    kinesis = k.client(server)
    with pytest.raises(ClientError, match="InternalFailure"):
        k.read_all(kinesis, stream, "shardId-000000000000")
    assert server.running()


def test_a_second_server_on_the_same_directory_is_refused(server, new_stream):
    from harness.server import Server

    server.start()
    stream = new_stream(server)
    second = Server(data_dir=server.data_dir)
    second.spawn()
    try:
        assert second.process.wait(10) != 0
        assert str(server.data_dir) in second.log(), "the refusal names the directory"
    finally:
        second.discard()
    k.client(server).put_record(StreamName=stream, PartitionKey="a", Data=b"d")
