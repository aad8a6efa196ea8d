"""A single server applies changes of its key file while it runs."""

import base64
import itertools
import os
import subprocess

from harness import kinesis as k
from harness.server import Server, binary

SHARD = "shardId-000000000000"


def test_an_encryption_key_rotates_between_puts_and_reads(tmp_path):
    old, new = (base64.b64encode(os.urandom(32)).decode() for _ in range(2))
    keys = tmp_path / "keys.yaml"
    keys.write_text(f"default: {old}")
    with Server(f"--encryption-keys={keys}") as server:
        kinesis, numbers = k.client(server), itertools.count()
        kinesis.create_stream(StreamName="orders", ShardCount=1)
        k.wait_active(kinesis, "orders")
        kinesis.start_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId="alias/orders")
        k.wait_active(kinesis, "orders")

        def read(sequence_number):
            iterator = k.iterator(kinesis, "orders", SHARD, "AT_SEQUENCE_NUMBER", StartingSequenceNumber=sequence_number)
            return kinesis.get_records(ShardIterator=iterator, Limit=1)["Records"][0]["Data"]

        def put_and_read():
            data = str(next(numbers)).encode()
            sequence_number = kinesis.put_record(StreamName="orders", PartitionKey="a", Data=data)["SequenceNumber"]
            assert read(sequence_number) == data
            return sequence_number

        def write(text, logged="encryption keys in use"):
            before = server.log().count(logged)
            # In one step: the server logs the same line for a file that is still empty.
            (tmp_path / "next.yaml").write_text(text)
            (tmp_path / "next.yaml").replace(keys)
            k.eventually(lambda: put_and_read() and server.log().count(logged) > before, what=logged)

        first = put_and_read()
        write(f"default: {new}\nretired: [{old}]")
        last = put_and_read()
        assert read(first) == b"0"

        # Without the old key, only the records from before the rotation are unreadable.
        write(f"default: {new}")
        assert read(last)
        with k.refused("InternalFailure"):
            read(first)
        assert "lacks their key" in status(server)
        write(f"default: {new}\nretired: [{old}]")
        assert read(first) == b"0"
        assert "lacks their key" not in status(server)


def test_a_key_file_without_keys_does_not_replace_the_keys():
    with Server() as server:
        kinesis = k.client(server)
        kinesis.create_stream(StreamName="orders", ShardCount=1)
        k.wait_active(kinesis, "orders")
        kinesis.start_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId="alias/orders")
        (server.data_dir / "encryption-keys.yaml").write_text("{}")
        k.eventually(lambda: "the key file has no keys" in server.log(), what="the warning")
        assert kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"one")["EncryptionType"] == "KMS"
        assert k.read_all(kinesis, "orders", SHARD, at_least=1)[0]["Data"] == b"one"


def status(server):
    command = [binary(), "status", "orders", f"--endpoint-url={server.endpoint}"]
    return subprocess.run(command, env={}, capture_output=True, text=True).stdout
