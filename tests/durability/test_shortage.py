"""A shortage that passes leaves no failure behind, a failed store shows in the probes, and consumers work on a low disk."""

from __future__ import annotations

import contextlib
import http.client
import os
import resource
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import kinesis as k
from harness.console import Console
from harness.load import Connection
from harness.server import Server, binary

SHARD = "shardId-000000000000"


def probes(server: Server) -> tuple[int | None, int | None]:
    return server.admin_status("/healthz"), server.admin_status("/readyz")


@pytest.mark.parametrize("lasts", [False, pytest.param(True, marks=pytest.mark.nightly)])
def test_a_put_waits_for_a_file_descriptor(server, new_stream, lasts):
    stream = new_stream(server.start(), 1)
    connection, admin = Connection(server), http.client.HTTPConnection("127.0.0.1", server.admin_port, timeout=10)

    def put() -> dict:
        return connection.call("PutRecord", {"StreamName": stream, "PartitionKey": "a", "Data": bytes(1_000_000)})

    def status(path: str) -> int:
        admin.request("GET", path)
        response = admin.getresponse()
        response.read()
        return response.status

    # The fifth record needs the second segment.
    for _ in range(4):
        put()
    assert status("/readyz") == 200
    usual = resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE, (0, usual[1]))
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(put)
        k.eventually(lambda: "writes wait for a shortage to pass" in server.log(), what="the wait")
        if lasts:
            k.eventually(lambda: (status("/healthz"), status("/readyz")) == (503, 503), what="failing probes")
        resource.prlimit(server.process.pid, resource.RLIMIT_NOFILE, usual)
        assert "SequenceNumber" in waiting.result()
    assert probes(server) == (200, 200)
    assert len(k.read_all(k.client(server), stream, SHARD)) == 5


@pytest.mark.core
def test_a_store_that_has_failed_fails_both_probes(server, new_stream):
    server.env = {"ANABRANCH_FAILPOINTS": "1", "FAILPOINTS": "store-commit-before-write=30*off->return(eio)"}
    kinesis, stream = k.client(server.start()), new_stream(server, 1)
    assert probes(server) == (200, 200)
    with k.refused("InternalFailure"):
        for _ in range(31):
            kinesis.put_record(StreamName=stream, PartitionKey="a", Data=b"d")
    assert probes(server) == (503, 503)
    health = Console(server).call("DescribeStreamStatus", StreamName=stream)["Health"]
    assert health["Level"] == "Error" and health["Text"].startswith("The store cannot write")


@pytest.mark.core
def test_leases_and_checkpoints_are_written_on_a_low_disk(server, new_stream):
    kinesis, stream = k.client(server.start()), new_stream(server, 1)
    number = kinesis.put_record(StreamName=stream, PartitionKey="a", Data=b"unread")["SequenceNumber"]
    server.extra_args.append(f"--reserve-bytes={2 * shutil.disk_usage(server.data_dir).total}")
    kinesis, tables = k.client(server.restart()), k.client(server, "dynamodb")
    with k.refused("ProvisionedThroughputExceededException", contains="too little free disk space"):
        kinesis.put_record(StreamName=stream, PartitionKey="a", Data=b"more")
    assert f'anabranch_stream_put_failed_records_total{{stream="{stream}"}} 1\n' in server.metrics()
    health = Console(server).call("DescribeStreamStatus", StreamName=stream)["Health"]
    assert health["Level"] == "Error" and health["Text"].startswith("The volume is full"), health
    command = [binary(), "put", stream, f"--endpoint-url=http://127.0.0.1:{server.port}", "--retries=0"]
    keys = {"AWS_ACCESS_KEY_ID": "AKIDEXAMPLE", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_EC2_METADATA_DISABLED": "true"}
    put = subprocess.run(command, input="a\nb\n", env=keys, capture_output=True, text=True, timeout=60)
    assert put.returncode == 1 and "too little free disk space" in put.stderr and "may" not in put.stderr, put.stderr
    tables.create_table(
        TableName="leases",
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    lease = {"leaseKey": {"S": SHARD}, "checkpoint": {"S": number}}
    tables.put_item(TableName="leases", Item=lease)
    assert probes(server) == (200, 200)
    assert k.client(server.restart(), "dynamodb").scan(TableName="leases")["Items"] == [lease]


def test_direct_io_can_be_turned_off(server):
    def uses_direct_io() -> bool:
        flags = []
        for descriptor in Path(f"/proc/{server.process.pid}/fd").iterdir():
            # The server closes other descriptors meanwhile, such as that of the last probe.
            with contextlib.suppress(FileNotFoundError):
                if descriptor.readlink().suffix == ".segment":
                    flags.append(Path(f"/proc/{server.process.pid}/fdinfo/{descriptor.name}").read_text().split()[3])
        assert flags
        return any(int(it, 8) & os.O_DIRECT for it in flags)

    server.start()
    assert uses_direct_io() or "no direct I/O on this disk" in server.log()
    server.extra_args.append("--no-direct-io")
    server.restart()
    assert not uses_direct_io()
