"""Today's binary continues with the bucket, the queue and the channel of each release, also from the bucket alone."""

from __future__ import annotations

import json
import os
import shutil
import subprocess

import pytest

from api.python.queue_client import Queue, data
from harness import kinesis as k
from harness.clock import needs_faketime
from harness.server import binary
from releases.archive import HOUR, assert_kept, releases, unpack
from releases.stored_bucket import BUCKET, STREAM, descriptions, run, set_freshness, site, wait_for_channel
from releases.stored_server import answers

pytestmark = [needs_faketime, pytest.mark.parametrize("release", releases("bucket"))]


def check_queue_and_channel(kinesis, lake, facts):
    wait_for_channel(kinesis, facts["channel"])
    assert_kept(facts["descriptions"], descriptions(kinesis, facts))
    queue = Queue(kinesis, STREAM, "work", facts["queue"])
    queue.put(b"new")
    assert data(records := queue.take(2)) == [b"new", b"waiting"]
    assert queue.acknowledge(records) == (2, [])
    assert data(queue.take(1, dead=True)) == [b"dead"]
    assert queue.receive() == []
    set_freshness(kinesis, facts["channel"], 1)
    k.eventually(lambda: {"new", "waiting"} <= set(lake.lines()), what="the objects of the channel")
    assert lake.lines() == ["new", "waiting"]
    return queue


def backup_status(folder, clock):
    command = [binary(), "backup", "status", BUCKET, "--age-max=100d", "--output=json"]
    done = subprocess.run(command, cwd=folder, env=os.environ | clock.environment(), capture_output=True, timeout=60, check=False)
    return json.loads(done.stdout)


def test_a_backup_is_good_only_after_the_keys_of_its_records_are_checked(release, tmp_path):
    _, clock = unpack(release, "bucket", tmp_path)
    if release == "cda7e7b":
        status = backup_status(tmp_path, clock)
        assert "stream secret" in status["uncheckedKeys"] and not status["isCurrent"]
    with site(tmp_path, clock) as (server, _):
        server.extra_args += ["--backup-interval=200ms"]
        server.start()
        k.eventually(lambda: backup_status(tmp_path, clock)["isCurrent"], what="a good backup")


def test_a_server_reads_its_bucket_and_continues_its_queue_and_its_channel(release, tmp_path):
    facts, clock = unpack(release, "bucket", tmp_path)
    with site(tmp_path, clock) as (server, lake):
        assert_kept(facts["answers"], answers(server.start(), has_tables=True))
        queue = check_queue_and_channel(k.client(server), lake, facts)
        assert queue.set_visibility([{"ReceiptHandle": facts["receiptHandle"]}], 0) == (1, [])
        assert data(queue.take(1)) == [b"in flight"]
        assert server.stop() == 0
    run(tmp_path, clock, "backup", "verify", BUCKET)


def test_a_restore_needs_only_the_bucket_and_the_recovery_key(release, tmp_path):
    facts, clock = unpack(release, "bucket", tmp_path)
    shutil.rmtree(tmp_path / "data")
    run(tmp_path, clock, "backup", "verify", BUCKET)
    run(tmp_path, clock, "restore", BUCKET, "--data-dir=data", "--recovery-key=recovery-key", "--take-over")
    with site(tmp_path, clock) as (server, lake):
        kinesis, expected = k.client(server.start()), facts["answers"]
        found = answers(server, has_tables=True)
        assert (found["streams"], found["tables"]) == (expected["streams"], expected["tables"])
        for name in expected["streams"]:
            # A restore closes the shards, and adds new ones.
            assert_kept({key: expected[name][key] for key in ("records", "tags", "policy", "consumers")}, found[name], name)
            hours = [it[name]["summary"]["StreamDescriptionSummary"]["RetentionPeriodHours"] for it in (expected, found)]
            assert hours[0] == hours[1], name
        queue = check_queue_and_channel(kinesis, lake, facts)
        # A restored server accepts no earlier receipt handle, so the record returns with the end of its visibility timeout.
        assert server.stop() == 0
        clock.move_to(clock.now() + 6 * HOUR)
        server.env["ANABRANCH_TRUST_CLOCK"] = "true"
        server.start()
        assert data(queue.take(1)) == [b"in flight"]
