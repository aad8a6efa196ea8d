"""Today's binary continues the opposite mirrors and the failover of each release."""

from __future__ import annotations

import pytest

from harness import kinesis as k
from harness.clock import needs_faketime
from releases.archive import assert_kept, releases, since, unpack
from releases.stored_sites import batches, two_sites

pytestmark = [needs_faketime, pytest.mark.parametrize("release", releases("sites"))]


def test_each_site_alone_keeps_its_roles_and_the_consumers_of_the_other(release, tmp_path):
    facts, clock = unpack(release, "sites", tmp_path)
    with two_sites(tmp_path, clock) as (first, second):
        first.server.start()
        assert_kept(facts["first"], first.state())
        first.server.kill()
        second.server.start()
        assert_kept(facts["second"], second.state())
        assert second.plan() == facts["plan"]


def test_the_sites_exchange_their_records_copy_none_back_and_fail_back(release, tmp_path):
    _, clock = unpack(release, "sites", tmp_path)
    with two_sites(tmp_path, clock) as (first, second):
        for site in (first, second):
            site.server.start()
        for site in (first, second):
            site.run("pipe", "resume", "mirror")
        for site in (first, second, first, second):
            site.run("pipe", "wait", "mirror", "--wait", "1m")
        assert first.records() == second.records() == batches("early", "marked", "only-first", "only-second")
        second.run("pipe", "wait", "audit", "--wait", "1m")
        assert second.records("audited") == batches("marked", "only-first", "only-second")
        assert first.records("audited") == batches("early")
        if release in since("3edb26c"):
            assert second.finish_jobs(18) == batches("marked", "only-first", "only-second"), "from where the failover moved it"

        first.run("failover", "--yes", "--wait", "2m", "--watch", "1s")
        second.wait_for_standby()
        first.put("new")
        k.eventually(lambda: set(batches("new")) <= set(first.records("audited")), what="the pipe of the first site")
