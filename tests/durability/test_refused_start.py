"""A start that is refused and `anabranch check` leave every byte of the data directory as it was, and name the cause."""

from __future__ import annotations

import base64
import os
import socket
import subprocess

import pytest

from harness import kinesis as k
from harness.server import Server, binary

SHARD = "shardId-000000000000"


def files(server: Server) -> dict:
    return {path: path.is_file() and path.read_bytes() for path in server.data_dir.rglob("*")}


def refusal(server: Server) -> str:
    before, logged = files(server), len(server.log())
    assert server.spawn().process.wait(20) == 1
    assert files(server) == before
    return server.log()[logged:]


def check(server: Server, *flags: str) -> tuple[int, str]:
    before = files(server)
    done = subprocess.run([binary(), "check", server.data_dir, *flags], capture_output=True, text=True, timeout=60)
    assert flags or files(server) == before
    return done.returncode, done.stdout + done.stderr


def read(server: Server, stream: str) -> list[bytes]:
    return [record["Data"] for record in k.read_all(k.client(server), stream, SHARD)]


def test_a_damaged_manifest_costs_nothing_and_is_repaired_on_request(server, new_stream):
    kinesis = k.client(server.start())
    deleted = new_stream(server, 1)
    for _ in range(6):
        kinesis.put_record(StreamName=deleted, PartitionKey="a", Data=bytes(1_000_000))
    kinesis.delete_stream(StreamName=deleted)
    k.wait_gone(kinesis, deleted)
    kept = new_stream(server, 1)
    kinesis.put_record(StreamName=kept, PartitionKey="a", Data=b"kept")
    server.stop()
    # The first segment is free. Without it, the log does not have all that the tables have.
    (server.data_dir / "log/0000000000000000.segment").unlink(missing_ok=True)
    (manifest,) = (server.data_dir / "rocks").glob("MANIFEST-*")
    manifest.write_bytes(b"\xff" + manifest.read_bytes()[1:-1])

    code, said = check(server)
    assert code == 1 and manifest.name in said and "--repair" in said, said
    assert manifest.name in refusal(server)
    code, said = check(server, "--repair")
    assert code == 0 and "built the manifest again" in said, said
    assert read(server.start(), kept) == [b"kept"]


@pytest.mark.parametrize("is_empty", [False, True])
def test_a_lost_key_file_is_not_replaced_while_records_need_it(server, new_stream, is_empty):
    kinesis, stream = k.client(server.start()), new_stream(server, 1)
    encryption = {"StreamName": stream, "EncryptionType": "KMS", "KeyId": "alias/aws/kinesis"}
    # Neither the catalog nor the ends of the log show that a record is encrypted.
    start, stop = kinesis.start_stream_encryption, kinesis.stop_stream_encryption
    for change, data in ((None, b"before"), (start, b"secret"), (stop, b"after")):
        if change:
            change(**encryption)
            k.wait_active(kinesis, stream)
        kinesis.put_record(StreamName=stream, PartitionKey="a", Data=data)
    server.kill()
    keys = server.data_dir / "encryption-keys.yaml"
    intact = keys.read_bytes()
    keys.write_bytes(b"") if is_empty else keys.unlink()
    said = refusal(server)
    assert str(keys) in said and stream in said, said

    keys.write_bytes(b"default: " + base64.b64encode(os.urandom(32)))
    server.start().kill()
    keys.write_bytes(intact)
    assert read(server.start(), stream) == [b"before", b"secret", b"after"]


def test_a_lost_key_file_that_no_record_needs_is_replaced(server, new_stream):
    kinesis, stream = k.client(server.start()), new_stream(server, 1)
    kinesis.put_record(StreamName=stream, PartitionKey="a", Data=b"plain")
    server.stop()
    (server.data_dir / "encryption-keys.yaml").unlink()
    assert read(server.start(), stream) == [b"plain"]


def test_a_taken_port_is_found_before_the_directory_is_changed(server):
    server.start().kill()
    with socket.create_server(("127.0.0.1", server.port)):
        assert f"listen on 127.0.0.1:{server.port}" in refusal(server)
