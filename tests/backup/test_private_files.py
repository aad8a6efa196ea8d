"""No other user of the machine can read the records and the secrets of a server."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from harness import kinesis as k
from harness.server import Server, binary

OPEN_UMASK = ("sh", "-c", 'umask 0 && exec "$@"', "sh")
# They have nothing of a stream.
HARMLESS = {"FORMAT", "LOCK", "SYNCED", "BIRTH", "BALLAST", "clock.json", "autoscaling.json"}
HARMLESS |= {"load-history.json", "load-gaps.json"}


def open_to_others(paths) -> list[str]:
    return [str(it) for it in paths if it.stat().st_mode & 0o077]


@pytest.mark.core
def test_new_and_existing_files_are_private(tmp_path: Path):
    data, bucket, restored = tmp_path / "data", tmp_path / "bucket", tmp_path / "restored"
    bucket.mkdir()
    with Server("--object-store", bucket.as_uri(), data_dir=data, wrapper=OPEN_UMASK) as server:
        kinesis = k.client(server)
        kinesis.create_stream(StreamName="orders", ShardCount=1)
        k.wait_active(kinesis, "orders")
        kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"private")
        assert server.stop() == 0
        assert open_to_others([data, *data.rglob("*"), *bucket.rglob("*")]) == []

        # As a careless copy leaves them.
        (data / "notes").touch()
        subprocess.run(["chmod", "-R", "a+rX", data, bucket], check=True)
        subprocess.run([*OPEN_UMASK, binary(), "restore", data, "--data-dir", restored], check=True, timeout=60)
        assert open_to_others([restored, *restored.rglob("*")]) == []
        server.start()
        kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"private")
        assert server.stop() == 0
        assert open_to_others(it for it in data.iterdir() if it.name not in HARMLESS) == [str(data / "notes")]
        assert open_to_others(bucket.iterdir()) == []


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files to another user")
def test_a_server_uses_the_files_of_another_user_through_their_group():
    """When the user of a pod changes, Kubernetes changes the group of its files, but not their owner."""
    with Server(wrapper=("setpriv", "--bounding-set=-all", "--inh-caps=-all")) as server:
        kinesis = k.client(server)
        kinesis.create_stream(StreamName="orders", ShardCount=1)
        k.wait_active(kinesis, "orders")
        kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"before")
        assert server.stop() == 0

        subprocess.run(["chown", "-R", "12345", server.data_dir], check=True)
        subprocess.run(["chmod", "-R", "g+rwX", server.data_dir], check=True)
        server.start()
        kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"after")
        [records] = k.read_stream(kinesis, "orders").values()
        assert [it["Data"] for it in records] == [b"before", b"after"]
