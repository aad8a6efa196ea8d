"""The status, the metrics and the commands say only what was observed."""

from __future__ import annotations

import json
import re
import time

import pytest

from backup.sites import STREAM, Site, put
from harness import kinesis as k
from harness.bucket_proxy import BucketProxy, Fault
from harness.buckets import Minio
from harness.clock import Clock, needs_faketime
from harness.server import Server

CURRENT = r"\n\nNewest restore point: \d+ s ago\. Last check of object names and sizes: \d+ s ago\n$"


def overview(site: Site) -> str:
    return site.run("status", "--endpoint-url", site.server.endpoint).stdout


def metric(site: Site, name: str) -> float:
    return float(re.findall(rf"(?m)^anabranch_backup_{name} (.*)$", site.server.metrics())[0])


def test_the_restore_points_are_listed(site: Site) -> None:
    site.start()
    point = site.back_up()["time"]
    times = [it["time"] for it in json.loads(site.run("backup", "list", site.url, "-o", "json").stdout)]
    assert point in times and times == sorted(times)
    assert f"\n{point} (" in site.run("backup", "list", site.url).stdout


def test_the_status_has_the_age_of_the_newest_point_and_of_the_last_check(site: Site) -> None:
    started = time.time()
    site.start()
    k.eventually(lambda: re.search(CURRENT, overview(site)), what="the ages")
    assert metric(site, "unchecked") == 0 and metric(site, "last_check_timestamp_seconds") >= int(started)


@pytest.mark.parametrize("site", ["minio"], indirect=True)
def test_a_bucket_that_denies_one_kind_of_request_is_in_the_status_and_the_metrics(site: Site, minio: Minio) -> None:
    with BucketProxy(minio.endpoint) as proxy:
        proxy.fault = lambda it: Fault.DENY if it.kind == "GET" else None
        site.env = minio.env(proxy.endpoint)
        put(site.start("--restore-window", "1s"), b"one")
        warning = r"warning: Newest restore point: \d+ s ago\. Last check of object names and sizes: unknown\. .*AccessDenied"
        k.eventually(lambda: re.search(warning, overview(site)), what="the failing check")
        assert metric(site, "unchecked") == 1

        proxy.fault = lambda it: Fault.DENY if it.kind == "DELETE" else None
        k.eventually(lambda: re.search(CURRENT, overview(site)), what="a check")
        k.eventually(lambda: re.search("Old objects stay.*AccessDenied", overview(site)), what="the failing deletion")
        assert (metric(site, "unchecked"), metric(site, "collection_failing")) == (0, 1)

        for kind in ("LIST", "PUT"):
            proxy.fault = lambda it, kind=kind: Fault.DENY if it.kind == kind else None
            site.server.kill()
            site.server.start()
            k.eventually(lambda: metric(site, "failures_total") > 1, what="failed rounds")
            assert "Last check of object names and sizes: unknown" in overview(site) and metric(site, "unchecked") == 1


@needs_faketime
def test_a_point_from_a_clock_that_was_ahead_is_not_current(site: Site) -> None:
    clock = Clock(site.scratch / "clock")
    clock.set("+5h")
    site.env = clock.environment()
    site.start()
    k.eventually(lambda: site.objects("points"), what="a point")
    site.env = {}
    assert "in the future" in site.run("backup", "status", site.url, code=3).stdout

    clock.set("+0")
    is_by_this_clock = lambda: abs(metric(site, "last_complete_point_timestamp_seconds") - time.time()) < 600  # noqa: E731
    k.eventually(is_by_this_clock, what="the time by the corrected clock")
    k.eventually(lambda: re.search(CURRENT, overview(site)), what="the ages by the corrected clock")


def test_now_accepts_no_point_that_lacks_an_object(site: Site) -> None:
    put(site.start(), b"only in the bucket")
    assert site.server.stop() == 0
    site.recover()
    site.back_up()
    for chunk in site.objects("shards"):
        chunk.unlink()
    error = site.run("backup", "now", site.url, "--timeout", "5s", code=1).stderr
    assert "the backup is damaged" in error and STREAM in error


def test_a_restore_window_needs_a_unit(site: Site) -> None:
    with pytest.raises(RuntimeError, match="needs a unit"):
        site.new_server("--restore-window", "24").start()


def test_a_start_without_the_bucket_needs_a_confirmation_each_time_that_it_ends_a_backup(site: Site) -> None:
    put(site.start(), b"one")
    directory = site.server.data_dir
    for _ in range(2):
        assert site.server.stop() == 0
        site.servers.append(Server(data_dir=directory))
        with pytest.raises(RuntimeError, match="a start without --object-store would end"):
            site.server.start()
        (directory / "no-backup").touch()
        assert site.server.start().stop() == 0
        site.new_server(data_dir=directory).start()
