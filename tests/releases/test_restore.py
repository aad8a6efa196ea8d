"""`anabranch restore` accepts a backup of each release."""

from __future__ import annotations

import subprocess

import pytest

from harness import kinesis as k
from harness.clock import needs_faketime
from harness.server import binary
from releases.archive import assert_kept, releases, unpack
from releases.stored_server import plain, stored

pytestmark = needs_faketime


@pytest.mark.parametrize("release", releases("server"))
def test_a_backup_keeps_its_records_and_gets_new_shards(release, tmp_path):
    with stored(release, tmp_path) as (server, facts):
        backup, server.data_dir = server.data_dir, tmp_path / "restored"
        subprocess.run([binary(), "restore", backup, "--data-dir", server.data_dir], check=True, timeout=60)
        kinesis = k.client(server.start())
        for name in facts["answers"]["streams"]:
            old = facts["answers"][name]["records"]
            assert kinesis.put_record(StreamName=name, PartitionKey="key", Data=b"new")["ShardId"] not in old
            for shard, records in old.items():
                assert_kept(records, plain(k.read_all(kinesis, name, shard)))


@pytest.mark.parametrize("release", releases("pods"))
def test_the_volume_of_a_shard_pod_is_rejected(release, tmp_path):
    unpack(release, "pods", tmp_path)
    volume, target = next(tmp_path.rglob("FORMAT")).parent, tmp_path / "restored"
    done = subprocess.run([binary(), "restore", volume, "--data-dir", target], capture_output=True, text=True, timeout=60)
    assert (done.returncode, "shard pod" in done.stderr, target.exists()) == (1, True, False), done.stderr
