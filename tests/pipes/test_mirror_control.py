"""The commands that control a pipe apply to a mirror, and its positions outlast a restart."""

from __future__ import annotations

import json
import subprocess
from pipes.mirrors import Mirror, OtherSite, split
from pipes.stand_ins import Moto
from pipes.test_catalog import apply, pipe
from pipes.test_control import anabranch
from pipes.workers import call

import pytest

from harness import kinesis as k
from harness.server import Server, binary
from harness.waiting import eventually


@pytest.fixture(scope="module")
def site():
    with OtherSite() as running:
        yield running


def try_pipe(server: Server, manifest: str) -> subprocess.CompletedProcess:
    file = server.scratch / "tried.yaml"
    file.write_text(manifest)
    command = [binary(), "pipe", "try", "-f", str(file), "--endpoint-url", server.endpoint]
    return subprocess.run(command, capture_output=True, text=True, timeout=60)


def test_try_reads_the_source_and_writes_nothing(site, server):
    mirror = Mirror(site, server)
    mirror.write(keys=2)
    tried = try_pipe(server, mirror.manifest())
    assert (tried.returncode, tried.stdout.count(f"would put it into {mirror.target}")) == (0, 2), tried
    for source, cause in (
        ({"arn": mirror.spec["arn"] + "x"}, "does not exist: check source.arn"),
        ({"arn": k.stream_arn(mirror.target), "endpoint": server.endpoint}, "of this server: correct source.endpoint"),
        ({"arn": mirror.name}, "arn must look like"),
    ):
        refused = try_pipe(server, mirror.manifest(**source))
        assert refused.returncode != 0 and cause in refused.stderr, refused
    assert mirror.copies() == []


def test_a_mirror_counts_what_a_purge_of_its_source_has_taken():
    """The shards are closed or open, and have had a copied record or not."""
    with Server() as source, Server() as server:
        mirror = Mirror(source, server, shards=2)
        mirror.write(keys=3)
        anabranch(source, "streams", "purge", mirror.name, "--yes")
        mirror.write(keys=1)
        apply(server, mirror.manifest())
        anabranch(server, "pipe", "wait", mirror.name)
        server.stop()
        mirror.write(keys=20)
        split(mirror.there, mirror.name)
        mirror.write(keys=30)
        anabranch(source, "streams", "purge", mirror.name, "--yes")
        server.start()
        command = [binary(), "pipe", "wait", mirror.name, "--endpoint-url", server.endpoint]
        waited = subprocess.run(command, capture_output=True, text=True, timeout=60)
        assert waited.returncode == 3 and "50 records expired or were purged" in waited.stderr, waited
        assert "were purged before the pipe read them" in mirror.listed()["LastError"]
        assert len(mirror.copies()) == 1


@pytest.mark.nightly
def test_skip_pause_move_and_delete(site):
    with Server() as server:
        mirror = Mirror(site, server, shards=1)
        mirror.there.update_max_record_size(StreamARN=mirror.spec["arn"], MaxRecordSizeInKiB=2048)
        k.wait_active(mirror.there, mirror.name)
        large = mirror.there.put_record(StreamName=mirror.name, PartitionKey="large", Data=bytes(1100 << 10))
        apply(server, mirror.manifest())
        mirror.wait_for(f"is blocked at record {large['SequenceNumber']}")
        k.patiently(mirror.write, keys=1)
        assert mirror.copied_until() == 0
        anabranch(server, "pipe", "skip", mirror.name)
        mirror.wait_for_copies()
        assert json.loads(anabranch(server, "consumers", "-o", "json")) == []

        eventually(mirror.copied_until, what="a copied time", details=mirror.listed)
        anabranch(server, "pipe", "pause", mirror.name)
        mirror.wait_for("paused")
        mirror.write(keys=1)
        assert mirror.copied_until() > 0

        anabranch(server, "pipe", "move", mirror.name, "--to", "trim-horizon")
        assert mirror.copied_until() == 0
        anabranch(server, "pipe", "resume", mirror.name)
        mirror.wait_for_copies()
        assert len(mirror.copies()) == 3

        assert pipe(server, "delete", mirror.name).returncode == 0
        left = lambda: call(server, "ListPipeState", Prefixes=["position/", "health/"])["Entries"]  # noqa: E731
        eventually(lambda: not left(), what="the removal of the positions", details=left)


@pytest.mark.nightly
def test_short_sequence_numbers_keep_their_order_across_a_restart():
    """moto counts from 1, so the number 10 would sort before 9."""
    with Moto() as moto, Server() as server:
        mirror = Mirror(moto, server, shards=1)
        mirror.write(keys=9)
        apply(server, mirror.manifest())
        mirror.wait_for_copies()
        server.stop()
        mirror.write(keys=100)
        server.start()
        mirror.wait_for_copies()
        assert len(mirror.copies()) == 109
