"""The bucket fails, is damaged or has another owner. The message names the cause, and nothing is lost or deleted."""

from __future__ import annotations

import re
import shutil
import signal
import time

import pytest

from backup.sites import FIRST, STREAM, create, on_both, put, read
from harness import kinesis as k
from harness.bucket_proxy import BucketProxy, Fault

on_minio = pytest.mark.parametrize("site", ["minio"], indirect=True)
SHORT_WINDOW = ("--restore-window", "1s")


def status(site) -> str:
    return site.run("status", STREAM, "--endpoint-url", site.server.endpoint).stdout


def metric(site, name) -> float:
    return float(re.search(rf"(?m)^anabranch_backup_{name} (.*)$", site.server.metrics())[1])


def close_first_shard(site, kinesis):
    """Returns the folder of its chunks."""
    kinesis.split_shard(StreamName=STREAM, ShardToSplit=FIRST, NewStartingHashKey="9")
    k.wait_active(kinesis, STREAM)
    return k.eventually(lambda: site.objects("shards"), what="a chunk")[0].parents[2]


@on_minio
def test_wrong_credentials_stop_no_put_and_the_status_names_them(site):
    """CloudNativePG 6137: healthy while archiving failed."""
    right = site.env
    site.env = {**right, "AWS_SECRET_ACCESS_KEY": "wrong"}
    kinesis = site.start()
    put(kinesis, b"waiting")
    k.eventually(lambda: "SignatureDoesNotMatch" in status(site), what="the cause in the status")
    assert metric(site, "failures_total") > 0 and metric(site, "last_complete_point_timestamp_seconds") == 0
    assert "SignatureDoesNotMatch" in site.restore(code=1)[1].stderr

    site.env = site.server.env = right
    site.server.restart()
    site.back_up()
    k.eventually(lambda: metric(site, "last_complete_point_timestamp_seconds") > 0, what="the metric")
    assert "backup" not in status(site).lower()
    site.lose_server()
    assert read(site.recover()) == [b"waiting"]


@pytest.mark.nightly
@on_minio
def test_lost_responses_and_failed_requests_lose_and_delete_nothing(site, minio):
    """SlateDB 766: puts were not repeated. Pulsar 21686: the cleanup after an unclear write lost data."""
    with BucketProxy(minio.endpoint) as proxy:
        seen = set()

        def lose_first_response(request):
            is_first = request.kind == "PUT" and request.key not in seen
            seen.add(request.key)
            return Fault.LOSE_RESPONSE if is_first else None

        proxy.fault = lose_first_response
        site.env = minio.env(proxy.endpoint)
        kinesis = site.start(*SHORT_WINDOW)
        site.env = minio.env()
        put(kinesis, b"first")
        site.back_up()

        proxy.fault = lambda it: Fault.DENY if it.kind == "PUT" and "/tails/" in it.key else None
        put(kinesis, b"second")
        k.eventually(lambda: "AccessDenied" in site.server.log(), what="the cause in the log")
        assert "partial" in site.run("backup", "status", site.url, code=3).stdout
        proxy.fault = lambda it: Fault.DENY if it.kind == "LIST" and "/shards/" in it.key else None
        time.sleep(2)
        proxy.fault = lambda _: None
        site.back_up()
        site.lose_server()
    assert read(site.recover()) == [b"first", b"second"]


@pytest.mark.core
@pytest.mark.parametrize("folder", ["tails", "catalogs", "points"])
def test_a_damaged_or_missing_object_is_named_and_nothing_is_claimed(site, folder):
    kinesis = site.start()
    put(kinesis, b"early")
    early = site.back_up()["time"]
    create(kinesis, "later")
    put(kinesis, b"late")
    # If the stop interrupted the round with that record, the last round would upload a second tail with it.
    site.back_up()
    assert site.server.stop() == 0
    victim = site.objects(folder)[-1]
    intact = victim.read_bytes()
    victim.write_bytes(intact[:12] + bytes([intact[12] ^ 1]) + intact[13:])
    assert victim.name in site.run("backup", "verify", site.url, code=1).stderr
    assert victim.name in site.restore(code=1)[1].stderr
    if folder != "points":
        victim.unlink()
        expected = f"{FIRST} of the stream {STREAM}" if folder == "tails" else victim.name
        assert expected in site.restore(code=1)[1].stderr
    assert len(site.objects("owners")) == 1
    assert read(site.recover("--to", early)) == [b"early"]


@pytest.mark.core
def test_a_missing_chunk_is_an_error_and_never_a_gap(site):
    kinesis = site.start(*SHORT_WINDOW)
    put(kinesis, b"only in a chunk")
    site.back_up()
    tails, chunks = site.objects("tails"), close_first_shard(site, kinesis)
    k.eventually(lambda: not any(it.exists() for it in tails), what="the deletion of the tails")
    site.lose_server()
    shutil.rmtree(chunks)
    assert f"{FIRST} of the stream {STREAM}" in site.run("backup", "verify", site.url, code=1).stderr
    assert f"{FIRST} of the stream {STREAM}" in site.restore(code=1)[1].stderr
    with k.refused("InternalFailure"):
        target, _ = site.restore("--allow-missing", code=3)
        read(k.client(site.new_server(data_dir=target).start()))


@pytest.mark.core
@on_both
def test_a_second_installation_is_refused_and_a_restore_supersedes_the_first(site):
    """CloudNativePG 6470: a restore refused its own archive."""
    put(site.start(), b"first")
    first = site.server
    site.back_up()
    with pytest.raises(RuntimeError, match="belongs to another installation.*anabranch restore.*another prefix"):
        site.new_server().start()

    kinesis = site.recover()
    assert first.process.wait(30) == 1
    assert "was restored elsewhere" in first.log()
    # It remembers that without the bucket.
    first.extra_args = []
    with pytest.raises(RuntimeError, match="was restored elsewhere"):
        first.start()
    put(kinesis, b"second")
    site.back_up()
    site.lose_server()
    assert read(site.recover()) == [b"first", b"second"]


def test_a_server_that_learns_of_a_restore_while_it_stops_remembers_it(site):
    put(site.start(), b"first")
    server = site.server
    assert server.stop() == 0
    server.extra_args = ["--object-store", site.url, "--backup-interval", "10m"]
    server.start()
    site.restore()
    server.stop()
    server.extra_args = []
    with pytest.raises(RuntimeError, match="was restored elsewhere"):
        server.start()


@pytest.mark.parametrize("is_restored", [False, True])
def test_an_outdated_copy_of_the_data_directory_does_not_start(site, is_restored):
    kinesis = site.start()
    put(kinesis, b"old")
    assert site.server.stop() == 0
    copy = shutil.copytree(site.server.data_dir, site.scratch / "copy")
    site.server.start()
    put(kinesis, b"newer")
    assert site.server.stop() == 0
    if is_restored:
        site.run("restore", copy, "--data-dir", copy := site.scratch / "restored")
    with pytest.raises(RuntimeError, match="must be an old copy"):
        site.new_server(data_dir=copy).start()
    assert read(site.recover()) == [b"old", b"newer"]


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_fresh_snapshot_leaves_a_running_server_its_bucket(site, is_restored):
    original = site.new_server()
    original.extra_args[original.extra_args.index("--backup-interval") + 1] = "8s"
    kinesis = k.client(original.start())
    k.eventually(lambda: site.objects("points"), what="the first point")
    original.process.send_signal(signal.SIGSTOP)
    copy = shutil.copytree(original.data_dir, site.scratch / "copy")
    original.process.send_signal(signal.SIGCONT)
    if is_restored:
        site.run("restore", copy, "--data-dir", copy := site.scratch / "restored")
    with pytest.raises(RuntimeError, match="(is a copy, and .* still writes|must be an old copy).*create the folder drill"):
        site.new_server(data_dir=copy).start()
    kinesis.list_streams()
    assert original.stop() == 0


def test_an_outdated_copy_remembers_that_while_the_bucket_cannot_be_read(site):
    kinesis = site.start()
    put(kinesis, b"old")
    assert site.server.stop() == 0
    copy = shutil.copytree(site.server.data_dir, site.scratch / "copy")
    site.server.start()
    put(kinesis, b"newer")
    assert site.server.stop() == 0
    with pytest.raises(RuntimeError, match="must be an old copy"):
        site.new_server(data_dir=copy).start()
    (site.scratch / "bucket").rename(site.scratch / "unmounted")
    (site.scratch / "bucket").mkdir()
    with pytest.raises(RuntimeError, match="cannot be read.*must be an old copy"):
        site.new_server(data_dir=copy).start()
    (site.scratch / "own").mkdir()
    site.url = f"file://{site.scratch}/own"
    assert read(k.client(site.new_server(data_dir=copy).start())) == [b"old"]


def test_the_acceptance_of_a_loss_ends_with_the_next_complete_point(site):
    put(site.start(), b"kept")
    acceptance = site.server.data_dir / "accept-loss"
    acceptance.touch()
    k.eventually(lambda: not acceptance.exists(), what="the removal of the file")


@pytest.mark.core
def test_a_deleted_stream_can_be_restored_within_the_window_and_then_leaves_no_object(site):
    """Pulsar 9962: deleted topics left objects."""
    kinesis = site.start()
    put(kinesis, b"deleted")
    chunks = close_first_shard(site, kinesis)
    before = site.back_up()["time"]
    owner = site.server
    kinesis.delete_stream(StreamName=STREAM)
    k.wait_gone(kinesis, STREAM)
    create(kinesis, "kept")
    put(kinesis, b"kept", stream="kept")
    site.back_up()
    assert read(site.recover("--stream", STREAM, "--to", before)) == [b"deleted"]

    stranger = site.scratch / "bucket/shards" / ("0" * 32) / "unknown"
    stranger.parent.mkdir()
    stranger.write_text("No point names it, and that deletes nothing.")
    owner.extra_args += SHORT_WINDOW
    owner.restart()
    is_collected = lambda: not site.objects(f"shards/{chunks.name}") and not site.objects("deletions")  # noqa: E731
    k.eventually(lambda: is_collected() and len(site.objects("catalogs")) == 1, what="the collection")
    assert len(site.objects("points")) < 20 and stranger.exists()
    owner.kill()
    assert read(site.recover(), "kept") == [b"kept"]


def test_a_stream_that_a_restore_has_lost_leaves_no_object_after_the_window(site):
    kinesis = k.client(site.new_server().start())
    create(kinesis, "kept")
    put(kinesis, b"kept", stream="kept")
    before = site.back_up()["time"]
    create(kinesis, STREAM)
    put(kinesis, b"lost")
    chunks = close_first_shard(site, kinesis)
    site.lose_server()
    kinesis = site.recover("--to", before, server_flags=SHORT_WINDOW)
    k.eventually(lambda: not site.objects(f"shards/{chunks.name}") and not site.objects("deletions"), what="the collection")
    assert read(kinesis, "kept") == [b"kept"]


@pytest.mark.parametrize("folder", ["tails", "catalogs", "shards"])
def test_deleted_objects_are_reported_and_uploaded_again(site, folder):
    kinesis = site.start()
    put(kinesis, b"again")
    if folder == "shards":
        close_first_shard(site, kinesis)
    site.back_up()
    site.server.process.send_signal(signal.SIGSTOP)
    for victim in site.objects(folder) + site.objects("tails"):
        victim.unlink(missing_ok=True)
    assert "the backup is damaged" in site.run("backup", "status", site.url, code=3).stdout
    site.server.process.send_signal(signal.SIGCONT)
    k.eventually(lambda: "the backup is intact again" in site.server.log(), what="the repair")
    assert ("catalogs/" if folder == "catalogs" else f"{FIRST} of the stream {STREAM}") in site.server.log()
    site.run("backup", "status", site.url)
    site.lose_server()
    assert read(site.recover()) == [b"again"]


def test_a_chunk_that_only_the_bucket_had_and_a_deleted_prefix_are_in_the_status(site):
    put(site.start(), b"cold")
    assert site.server.stop() == 0
    site.recover()
    site.back_up()
    (chunk,) = site.objects("shards")
    content = chunk.read_bytes()
    chunk.unlink()
    k.eventually(lambda: "The backup is damaged" in status(site), what="the loss")
    assert f"shards/{chunk.parents[2].name}" in status(site) and metric(site, "damaged") == 1
    chunk.write_bytes(content)
    k.eventually(lambda: metric(site, "damaged") == 0, what="the end of the loss")
    shutil.rmtree(site.scratch / "bucket/owners")
    k.eventually(lambda: "has vanished" in status(site), what="the lost claim")


def test_a_collector_that_cannot_delete_is_in_the_status(site):
    site.start(*SHORT_WINDOW)
    hold = site.scratch / f"bucket/holds/0000000001/{int(time.time() / 600):012}-point"
    hold.parent.mkdir(parents=True)
    hold.touch()
    k.eventually(lambda: "Old objects stay in the bucket" in status(site), what="the warning")
    assert metric(site, "collection_failing") == 1
    hold.unlink()
    k.eventually(lambda: metric(site, "collection_failing") == 0, what="the next collection")
