"""The restore window decides what stays in the bucket, also after a restore and after a wrong clock."""

from __future__ import annotations

import os

import pytest

from backup.sites import STREAM, Site, create, put, read
from harness import kinesis as k
from harness.clock import Clock, needs_faketime


@needs_faketime
def test_a_start_without_the_flag_keeps_the_window_also_after_a_restore(site: Site) -> None:
    clock = Clock(site.scratch / "clock")
    site.env |= clock.environment()
    put(site.start("--restore-window", "30d"), b"one")
    site.back_up()
    assert site.server.stop() == 0
    old = site.objects("points")
    directory = site.server.data_dir

    def run_later(offset: str, *flags: str) -> None:
        clock.set(offset)
        site.new_server("--trust-clock", *flags, data_dir=directory).start()
        site.back_up()

    run_later("+3d")
    assert site.server.stop() == 0
    assert all(point.exists() for point in old)

    directory, _ = site.restore()
    run_later("+6d")
    assert site.server.stop() == 0
    assert all(point.exists() for point in old)

    run_later("+9d", "--restore-window", "24h")
    k.eventually(lambda: not old[0].exists(), what="the deletion of the old points")


@needs_faketime
def test_a_drill_fails_for_records_that_the_original_has_deleted(site: Site) -> None:
    clock = Clock(site.scratch / "clock")
    site.env |= clock.environment()
    kinesis = site.start("--retention-interval", "1s")
    original = site.server
    kinesis.increase_stream_retention_period(StreamName=STREAM, RetentionPeriodHours=168)
    k.wait_active(kinesis, STREAM)
    put(kinesis, b"old")
    assert original.stop() == 0
    clock.set("+2d")
    original.extra_args += ["--trust-clock"]
    original.start()
    (chunk,) = k.eventually(lambda: site.objects("shards"), what="a chunk")
    put(kinesis, b"new")
    site.back_up()
    drill = site.recover("--read-only")

    kinesis.decrease_stream_retention_period(StreamName=STREAM, RetentionPeriodHours=24)
    original.extra_args += ["--restore-window", "1s"]
    original.restart()
    k.eventually(lambda: not chunk.exists(), what="the deletion of the chunk")
    with k.refused("InternalFailure"):
        read(drill)


@pytest.mark.nightly
def test_a_stream_that_no_point_has_seen_leaves_the_bucket(site: Site) -> None:
    server = site.new_server("--restore-window", "1s")
    interval = server.extra_args.index("--backup-interval") + 1
    server.extra_args[interval] = "1h"
    kinesis = k.client(server.start())
    k.eventually(lambda: site.objects("points"), what="the only point")
    create(kinesis, STREAM)
    for _ in range(10):
        put(kinesis, os.urandom(1_000_000))
    k.eventually(lambda: site.objects("shards"), what="a chunk")
    kinesis.delete_stream(StreamName=STREAM)
    server.extra_args[interval] = "200ms"
    server.restart()
    k.eventually(lambda: not site.objects("shards"), what="the deletion of the chunks")
