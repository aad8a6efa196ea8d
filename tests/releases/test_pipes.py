"""Today's binary continues the mirror and the other pipes of each release."""

from __future__ import annotations

from pipes import kpl, mirrors
from pipes.stand_ins import put

import pytest
import yaml

from harness import kinesis as k
from harness.clock import needs_faketime
from releases.archive import assert_kept, releases, since, unpack
from releases.stored_pipes import running
from releases.stored_server import data_of

pytestmark = needs_faketime


@pytest.fixture(params=releases("pipes"))
def archive(request, tmp_path):
    return unpack(request.param, "pipes", tmp_path)


@pytest.fixture
def sites(archive, tmp_path):
    _, clock = archive
    with running(tmp_path, clock) as started:
        yield started


def test_the_state_of_pipes_and_the_settings_of_an_applied_stream_are_kept(archive, sites):
    facts, _ = archive
    assert_kept(facts["state"], sites.state())
    assert_kept(facts["applied"], yaml.safe_load(sites.output("streams", "get", "members")))


def test_a_mirror_resumes_at_its_position_and_reports_no_loss(sites):
    with sites.pipe("mirror"):
        sites.output("pipe", "wait", "mirror")
    assert data_of(k.client(sites.server), "mirror") == [b"parent", b"child", b"pending"]


def test_the_witnesses_of_a_mirror_show_that_its_target_was_replaced(sites):
    kinesis = k.client(sites.server)
    kinesis.delete_stream(StreamName="mirror")
    k.wait_gone(kinesis, "mirror")
    mirrors.create(kinesis, "mirror", 1)
    with sites.pipe("mirror"):
        waited = sites.run("pipe", "wait", "mirror")
    assert waited.returncode == 3 and "complete only from" in waited.stderr, waited


def test_a_discarded_dead_letter_stays_discarded_and_the_counts_continue(sites):
    kinesis = k.client(sites.server)
    put(kinesis, "checked", {"id": 2})
    with sites.pipe("checked"):
        k.eventually(lambda: sites.state()["totals/checked/0"]["records"]["Delivered"] == 2, what="the count")
        letters = sites.output("pipe", "dead", "checked")
    assert "{waiting" in letters and "{discarded" not in letters
    assert len(data_of(kinesis, "failed")) == 2


@pytest.mark.parametrize("archive", since("3edb26c"), indirect=True)
def test_discarded_records_are_listed_and_replayed(sites):
    sites.webhook.rejected = set()
    with sites.pipe("discards"):
        listed = k.eventually(lambda: sites.run("pipe", "dead", "discards").stdout, what="a worker that lists the records")
        letters = [line.split("\t")[2:] for line in listed.splitlines()]
        assert letters == [[data, "400 Bad Request: not wanted"] for data in ("bad-2", "bad-3")]
        sites.output("pipe", "replay", "discards", "--all")
        assert sites.output("pipe", "dead", "discards") == ""
    assert sites.webhook.taken == ["bad-2", "bad-3"]


def test_a_new_file_has_the_columns_that_were_inferred_from_an_encrypted_stream(sites):
    put(k.client(sites.server), "columns", {"id": 2})
    with sites.pipe("columns"):
        k.eventually(lambda: sites.lake.objects, what="a file")
    (file,) = sites.lake.objects.values()
    assert b"first_only" in file


def test_a_misrouted_aggregate_is_skipped(sites):
    kinesis, resent = k.client(sites.server), kpl.members(20, rounds=2)[20:]
    kpl.put_by_shard(kinesis, "members", resent)
    with sites.pipe("members"):
        k.eventually(lambda: set(resent) <= set(kpl.read_as_kcl(kinesis, "members-copy")), what="the later members")
    assert sorted(kpl.read_as_kcl(kinesis, "members-copy")) == sorted(resent)
