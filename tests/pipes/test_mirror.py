"""A mirror copies each record of a stream elsewhere, in the order of its key, and its lag is never too low."""

from __future__ import annotations

import re
import shutil
import signal
import subprocess
import time
from dataclasses import replace
from pipes import kpl
from pipes.mirrors import MIRROR, Mirror, OtherSite, create, manifest, merge, owner, split
from pipes.programs import PipeProcess
from pipes.sources import Kinesalite
from pipes.stand_ins import Moto, put
from pipes.test_catalog import apply
from pipes.test_control import anabranch
from pipes.test_formats import SHARD, listed, stored
from pipes.test_import import FIRST, SECOND, imported, run, scan
from pipes.workers import crash

import pytest

from harness import kinesis as k
from harness.clock import Clock, needs_faketime
from harness.credentials import OWNER, Key
from harness.lossy_proxy import Link
from harness.server import Server, binary
from harness.waiting import eventually


@pytest.fixture(scope="module")
def site():
    with OtherSite() as running:
        yield running


@pytest.fixture(scope="module")
def kinesalite():
    with Kinesalite() as running:
        yield running


@pytest.fixture(scope="module")
def moto():
    with Moto() as running:
        yield running


@pytest.fixture
def mirror(request, server) -> Mirror:
    """The parameter is the fixture of the source, or `fan-out` for that of the second site."""
    is_fan_out = request.param == "fan-out"
    return Mirror(request.getfixturevalue("site" if is_fan_out else request.param), server, is_fan_out=is_fan_out)


def nightly(*values: str) -> list:
    return [pytest.param(it, marks=pytest.mark.nightly) for it in values]


@pytest.mark.parametrize("mirror", ["kinesalite", "fan-out", *nightly("site")], indirect=True)
def test_each_record_arrives_once_and_in_order_through_reshards_on_both_sides(mirror, start_pipe):
    mirror.write()
    split(mirror.there, mirror.name)
    mirror.write()
    start_pipe(mirror.manifest())
    mirror.wait_for_copies()
    for reshard in (merge, split):
        mirror.write()
        reshard(mirror.there, mirror.name)
        mirror.write()
        reshard(mirror.here, mirror.target)
    mirror.wait_for_copies()
    assert len(mirror.copies()) == len(mirror.written)
    assert not mirror.listed().get("LastError")


def test_the_state_names_what_is_wrong_with_the_source(site, server, start_pipe):
    mirror = Mirror(site, server)
    mirror.write()
    missing = mirror.spec["arn"].replace(mirror.name, "missing")
    itself = {"arn": k.stream_arn(mirror.target), "endpoint": server.endpoint}
    cases = {
        "secret": (mirror.spec, replace(MIRROR, secret_key="wrong"), "check source.credentials, and the region"),
        "key": (mirror.spec, replace(MIRROR, access_key="AKIAUNKNOWN000000000"), "check source.credentials"),
        "missing": (mirror.spec | {"arn": missing}, MIRROR, f"{missing} does not exist"),
        "itself": (itself, MIRROR, f"the source is the stream {mirror.target} of this server"),
    }
    put(mirror.here, mirror.target, "local")
    texts = [manifest(f"{mirror.name}-{name}", source, mirror.target, key) for name, (source, key, _) in cases.items()]
    process = start_pipe("---\n".join(texts))
    for name, (_, _, cause) in cases.items():
        pattern = f"{mirror.name}-{name}: .*{re.escape(cause)}"
        eventually(lambda: re.search(pattern, process.log()), what=pattern, details=process.log)  # noqa: B023
        assert listed(server, f"{mirror.name}-{name}").get("Mirror", {}).get("LagSeconds") is None
    assert mirror.copies() == [("k", b"local")]


@pytest.mark.nightly
@pytest.mark.parametrize("mirror", ["site", "fan-out"], indirect=True)
def test_the_lag_grows_and_nothing_is_lost_while_the_link_or_the_worker_is_away(mirror, server, start_pipe):
    def wait_for_lag(since: float) -> None:
        """The records that are written meanwhile cannot be copied."""
        mirror.write()
        eventually(lambda: time.time() - since > 3 and mirror.copied_until(), what="a lag of some seconds")
        assert mirror.listed()["Mirror"]["LagSeconds"] >= 3

    with Link(mirror.source.port) as link:
        text = mirror.manifest(endpoint=link.endpoint)
        worker = start_pipe(text)
        mirror.write()
        eventually(mirror.copied_until, what="a known lag", details=mirror.listed)
        mirror.write()
        link.cut()
        wait_for_lag(time.time())
        mirror.wait_for("waiting for the source")
        split(mirror.there, mirror.name)
        mirror.write()
        with pytest.raises(subprocess.CalledProcessError) as failed:
            anabranch(server, "pipe", "wait", mirror.name, "--wait", "1s")
        assert "has not caught up: waiting for the source" in failed.value.stderr
        link.repair()
        mirror.wait_for_copies()

        mirror.write()
        crash(worker, mirror.name)
        wait_for_lag(time.time())
        split(mirror.here, mirror.target)
        merge(mirror.there, mirror.name)
        mirror.write()
        start_pipe(text)
        anabranch(server, "pipe", "wait", mirror.name, "--wait", "50s")
        assert set(mirror.copies()) == mirror.written.keys()
        mirror.wait_for_copies()


@pytest.mark.nightly
def test_a_worker_that_may_not_describe_its_target_does_not_start(site, tmp_path):
    actions = ("anabranch:*", "kinesis:PutRecords")
    key = Key("AKIAWORKER0000000000", "workerSecret", "worker", rules=((actions, ("*",)),))
    keys = tmp_path / "credentials.yaml"
    keys.write_text(f"{OWNER.yaml()}\n{key.yaml()}\n")
    keys.chmod(0o600)
    with Server("--credentials", str(keys), anonymous=False) as server:
        name = k.unique_name("mirror")
        source = {"arn": create(owner(site), name, 1), "endpoint": site.endpoint}
        create(owner(server), name, 1)
        (tmp_path / "mirror.yaml").write_text(manifest(name, source))
        environment = {"AWS_ACCESS_KEY_ID": key.access_key, "AWS_SECRET_ACCESS_KEY": key.secret_key}
        worker = PipeProcess(server, tmp_path / "log", ("--file", str(tmp_path / "mirror.yaml")), environment)
        try:
            eventually(lambda: "kinesis:DescribeStreamSummary" in worker.log(), what="the permission", details=worker.log)
        finally:
            worker.kill()


@pytest.mark.nightly
@pytest.mark.parametrize("loss", ["restore", "rollback"])
def test_a_worker_that_outlives_a_loss_in_its_target_reports_it(site, tmp_path, loss):
    """The worker remembers its copies, also if it has to start again from the older positions."""
    with Server() as server:
        mirror = Mirror(site, server)
        (tmp_path / "mirror.yaml").write_text(mirror.manifest())
        worker = PipeProcess(server, tmp_path / "log", ("--file", str(tmp_path / "mirror.yaml")))
        try:
            mirror.write()
            assert run(server, "pipe", "wait", mirror.name).returncode == 0
            server.stop()
            shutil.copytree(server.data_dir, tmp_path / "backup")
            server.start()
            mirror.write()
            assert run(server, "pipe", "wait", mirror.name).returncode == 0
            server.stop()
            server.data_dir = backup = tmp_path / "backup"
            if loss == "restore":
                server.data_dir = tmp_path / "restored"
                subprocess.run([binary(), "restore", backup, "--data-dir", server.data_dir], check=True, timeout=60)
            # After a rollback, these copies take the places of the lost ones.
            mirror.write(100)
            server.start()
            waited = run(server, "pipe", "wait", mirror.name)
            assert waited.returncode == 3 and "complete only from" in waited.stderr, waited
            assert "the target has lost a copy" in worker.log()
            unprocessed = scan({FIRST: "TRIM_HORIZON", SECOND: "TRIM_HORIZON"})
            assert "the copy is complete only from" in imported(mirror, tmp_path, unprocessed).stderr

            anabranch(server, "pipe", "move", mirror.name, "--to", "trim-horizon")
            assert run(server, "pipe", "wait", mirror.name).returncode == 0
            assert set(mirror.copies()) == mirror.written.keys()
        finally:
            worker.kill()


@pytest.mark.nightly
def test_the_status_asks_for_a_move_after_the_source_was_restored(tmp_path):
    with OtherSite() as site, Server() as server:
        mirror = Mirror(site, server, shards=1)
        apply(server, mirror.manifest())
        site.stop()
        shutil.copytree(site.data_dir, tmp_path / "backup")
        site.start()
        mirror.write()
        mirror.wait_for_copies()
        site.stop()
        site.data_dir = tmp_path / "restored"
        subprocess.run([binary(), "restore", tmp_path / "backup", "--data-dir", site.data_dir], check=True, timeout=60)
        site.start()
        mirror.wait_for("the source rejects the position")
        status = run(server, "status", mirror.target).stdout
        assert "Move the mirror" in status and "by itself" not in status, status
        anabranch(server, "pipe", "move", mirror.name, "--to", "trim-horizon")
        mirror.write()
        mirror.wait_for_copies()


@pytest.mark.nightly
def test_the_lookups_of_many_mirrors_use_no_quota_of_their_target(site):
    with Server(limits=True) as server:
        there, names = owner(site), [k.unique_name("mirror") for _ in range(10)]
        create(k.client(server), "all", 1)
        texts = [manifest(name, {"arn": create(there, name, 1), "endpoint": site.endpoint}, "all") for name in names]
        for name in names:
            put(there, name, name)
        apply(server, "---\n".join(texts))
        lags = lambda: [listed(server, name).get("Mirror", {}).get("LagSeconds") for name in names]  # noqa: E731
        eventually(lambda: None not in lags(), what="a check by each mirror", details=lags)
        assert not re.findall(r'.*outcome="ProvisionedThroughputExceededException".* [1-9]\d*', server.metrics())


@pytest.mark.nightly
def test_a_replay_stores_the_witness_of_its_copy_before_it_ends():
    """The source hangs, so no check and no position stores the witness."""
    with OtherSite() as site, Server() as server:
        mirror = Mirror(site, server, shards=1)
        create(mirror.here, "failed", 1)
        mirror.there.update_max_record_size(StreamARN=mirror.spec["arn"], MaxRecordSizeInKiB=2048)
        k.wait_active(mirror.there, mirror.name)
        mirror.there.put_record(StreamName=mirror.name, PartitionKey="large", Data=bytes(1100 << 10))
        apply(server, mirror.manifest().replace('"to":', '"retry": {"attempts": 0}, "onFailure": {"stream": "failed"}, "to":'))
        assert run(server, "pipe", "wait", mirror.name).returncode == 3
        mirror.here.update_max_record_size(StreamARN=k.stream_arn(mirror.target), MaxRecordSizeInKiB=2048)
        k.wait_active(mirror.here, mirror.target)
        site.process.send_signal(signal.SIGSTOP)
        anabranch(server, "pipe", "replay", mirror.name, "--all")
        witnesses = stored(server, f"witnesses/{mirror.name}")["copies"]
        [copy] = [it for records in k.read_stream(mirror.here, mirror.target).values() for it in records]
        assert [it["number"] for it in witnesses] == [copy["SequenceNumber"]]


@pytest.mark.nightly
@pytest.mark.parametrize("mirror", ["kinesalite"], indirect=True)
def test_a_backlog_counts_as_lag_although_the_source_reports_none(mirror, server, start_pipe):
    """kinesalite sets MillisBehindLatest to 0 in each response of an open shard. A response has at most 10,000 records."""
    for _ in range(44):
        mirror.write(500)
    start_pipe(mirror.manifest())
    eventually(lambda: "Mirror" in mirror.listed(), what="the start of the worker")
    anabranch(server, "pipe", "wait", mirror.name, "--wait", "50s")
    assert mirror.copies() == kpl.by_key(list(mirror.written))


@pytest.mark.nightly
@pytest.mark.parametrize("mirror", ["kinesalite", "moto", "site"], indirect=True)
def test_a_source_that_is_created_again_is_read_from_its_start(mirror, server, start_pipe):
    """kinesalite and moto accept the iterators of the earlier stream, and moto its sequence numbers too."""
    mirror.write()
    start_pipe(mirror.manifest())
    mirror.wait_for_copies()
    mirror.there.delete_stream(StreamName=mirror.name)
    k.wait_gone(mirror.there, mirror.name)
    mirror.wait_for("does not exist")
    create(mirror.there, mirror.name, 2)
    mirror.write(100)
    mirror.wait_for_copies()
    mirror.wait_for("deleted and created again", "LastError")
    waited = run(server, "pipe", "wait", mirror.name)
    assert waited.returncode == 3 and "records may be lost" in waited.stderr, waited
    assert f"Mirror {mirror.name} may have lost records" in run(server, "status", mirror.target).stdout


@pytest.mark.nightly
def test_a_mirror_leaves_most_calls_of_a_shard_to_other_consumers(site, server, start_pipe):
    """A shard allows five calls a second. The other consumer makes three, and fails at a throttled one."""
    mirror = Mirror(site, server, shards=1)
    mirror.write()
    start_pipe(mirror.manifest())
    mirror.wait_for_copies()
    iterator, count = k.iterator(mirror.there, mirror.name), 0
    for _ in range(12):
        mirror.write()
        page = mirror.there.get_records(ShardIterator=iterator)
        iterator, count = page["NextShardIterator"], count + len(page["Records"])
        time.sleep(1 / 3)
    assert count == len(mirror.written)
    mirror.wait_for_copies()
    assert not re.search(rf'read_throttled\w*\{{[^}}]*stream="{mirror.name}"[^}}]*\}} [1-9]', site.metrics())


@needs_faketime
@pytest.mark.nightly
def test_records_that_expire_at_the_source_are_reported(tmp_path):
    clock = Clock(tmp_path / "clock")
    settings = ("--retention-interval", "200ms", "--trust-clock", "--clock-skew-max", "7d")
    with OtherSite(*settings, env=clock.environment()) as site, Server(*settings, env=clock.environment()) as server:
        mirror = Mirror(site, server, shards=1)
        mirror.here.increase_stream_retention_period(StreamName=mirror.target, RetentionPeriodHours=48)
        mirror.write()
        apply(server, mirror.manifest())
        eventually(mirror.copied_until, what="a known lag", details=mirror.listed)
        mirror.wait_for_copies()
        processed = k.read_all(mirror.there, mirror.name, SHARD)[-1]["SequenceNumber"]
        server.stop()
        put(mirror.there, mirror.name, "lost")
        site.stop()
        clock.set("+25h")
        site.start()
        eventually(lambda: not k.read_all(mirror.there, mirror.name, SHARD), what="the end of the retention", pause=0.5)
        mirror.there.increase_stream_retention_period(StreamName=mirror.name, RetentionPeriodHours=48)
        mirror.write()
        server.start()
        mirror.wait_for_copies()
        mirror.wait_for(f"1 records of {SHARD} expired or were purged", "LastError")
        assert re.search(rf'anabranch_pipe_records_expired_total\{{pipe="{mirror.name}"\}} [1-9]', server.metrics())
        for checkpoint in (processed, "TRIM_HORIZON"):
            refused = imported(mirror, tmp_path, scan({SHARD: checkpoint}))
            assert f"unprocessed records of {SHARD} may have expired at the source" in refused.stderr, refused


@needs_faketime
@pytest.mark.nightly
def test_the_lag_does_not_depend_on_the_clock_of_the_worker(site, server, tmp_path):
    clock = Clock(tmp_path / "clock")
    clock.set("+120")
    mirror = Mirror(site, server)
    (tmp_path / "mirror.yaml").write_text(mirror.manifest())
    worker = PipeProcess(server, tmp_path / "log", ("--file", str(tmp_path / "mirror.yaml")), clock.environment())
    try:
        assert eventually(mirror.copied_until, what="a known lag", details=worker.log) <= time.time()
        mirror.write()
        anabranch(server, "pipe", "wait", mirror.name, "--wait", "50s")
        assert set(mirror.copies()) == mirror.written.keys()
    finally:
        worker.kill()


def test_only_members_that_the_kpl_resends_after_a_split_are_left_out(site, server, start_pipe):
    mirror = Mirror(site, server, shards=1)
    split(mirror.there, mirror.name)
    of_kpl, of_others = kpl.members(20), [(key, b"other") for key, _ in kpl.members(20)]
    kpl.put_aggregate(mirror.there, mirror.name, of_kpl)
    kpl.put_aggregate(mirror.there, mirror.name, of_others, key=of_others[0][0])
    child = next(it for it in k.open_shards(mirror.there, mirror.name) if kpl.owns(it, kpl.hash_key(of_kpl[0][0])))
    kpl.put_by_shard(mirror.there, mirror.name, [it for it in of_kpl if not kpl.owns(child, kpl.hash_key(it[0]))])
    start_pipe(mirror.manifest())
    eventually(lambda: "Mirror" in mirror.listed(), what="the start of the worker")
    anabranch(server, "pipe", "wait", mirror.name, "--wait", "50s")
    assert sorted(mirror.copies()) == sorted(of_kpl + of_others)


@pytest.mark.nightly
def test_resent_members_have_the_order_of_their_own_shard_at_the_source(site, server, start_pipe):
    """The KPL puts a member into the wrong child, the next one of its key into the right child, and then resends the first."""
    mirror = Mirror(site, server, shards=1)
    split(mirror.there, mirror.name)
    key, other = (
        next(name for name, _ in kpl.members(20) if kpl.owns(child, kpl.hash_key(name)))
        for child in k.open_shards(mirror.there, mirror.name)
    )
    for aggregate in ([(other, b"1"), (key, b"1")], [(key, b"2")], [(key, b"1")]):
        kpl.put_aggregate(mirror.there, mirror.name, aggregate)
    at_source = kpl.read_as_kcl(mirror.there, mirror.name)
    assert at_source == [(key, b"2"), (key, b"1")]
    start_pipe(mirror.manifest())
    anabranch(server, "pipe", "wait", mirror.name, "--wait", "50s")
    assert mirror.copies() == kpl.by_key([*at_source, (other, b"1")])


@needs_faketime
@pytest.mark.nightly
def test_latest_skips_no_later_record_of_a_source_with_a_slow_clock(tmp_path):
    clock = Clock(tmp_path / "clock")
    clock.set("-20")
    with OtherSite(env=clock.environment()) as site, Server() as server:
        mirror = Mirror(site, server)
        apply(server, mirror.manifest().replace('"to":', '"from": "Latest", "to":'))
        eventually(lambda: "Mirror" in mirror.listed(), what="the start of the worker")
        mirror.write()
        mirror.wait_for_copies()
        anabranch(server, "pipe", "pause", mirror.name)
        mirror.wait_for("paused")
        anabranch(server, "pipe", "move", mirror.name, "--to", "latest")
        mirror.write()
        anabranch(server, "pipe", "resume", mirror.name)
        mirror.wait_for_copies()


@pytest.mark.nightly
@pytest.mark.parametrize("mirror", ["kinesalite"], indirect=True)
def test_latest_catches_up_with_an_idle_source(mirror, server, start_pipe):
    """kinesalite does not respond to GetShardIterator with a time after its last record."""
    put(mirror.there, mirror.name, "earlier")
    before = time.time()
    eventually(lambda: time.time() - before > 3, what="a time after the margin of the start")
    start_pipe(mirror.manifest().replace('"to":', '"from": "Latest", "to":'))
    anabranch(server, "pipe", "wait", mirror.name, "--wait", "50s")
    assert mirror.copies() == []
    mirror.write()
    mirror.wait_for_copies()
