"""A mirror creates a target that fits its source, warns about one that does not, and keeps the spread of explicit hash keys."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from pipes import kpl
from pipes.mirrors import Mirror, OtherSite, by_range, create, manifest, merge, owner, split
from pipes.sources import Kinesalite
from pipes.test_catalog import apply
from pipes.test_formats import listed
from pipes.test_import import run
from pipes.test_mirror_control import try_pipe

import pytest

from harness import kinesis as k
from harness.server import Server
from harness.waiting import eventually

SETTINGS = ("StreamModeDetails", "RetentionPeriodHours", "MaxRecordSizeInKiB", "RecordDistributionStrategy", "EncryptionType")
QUARTER = 2**126


@pytest.fixture(scope="module")
def site():
    with OtherSite() as running:
        yield running


@pytest.fixture(scope="module")
def kinesalite():
    with Kinesalite() as running:
        yield running


@pytest.fixture(scope="module")
def server():
    """The tests apply pipes, which would stay in the server of the whole session."""
    with Server() as running:
        yield running


def summary(kinesis, stream: str) -> dict:
    return kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]


def demanding_source(site: OtherSite) -> tuple[str, dict]:
    """The name and the `source` of a stream that has no default setting. It has a record without a partition key."""
    there, name = owner(site), k.unique_name("mirror")
    settings = {"MaxRecordSizeInKiB": 2048, "RecordDistributionStrategy": "AUTO"}
    there.create_stream(StreamName=name, StreamModeDetails={"StreamMode": "ON_DEMAND"}, **settings)
    k.wait_active(there, name)
    there.increase_stream_retention_period(StreamName=name, RetentionPeriodHours=168)
    k.wait_active(there, name)
    there.start_stream_encryption(StreamName=name, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    k.wait_active(there, name)
    assert not there.put_records(StreamName=name, Records=[{"Data": b"no key"}])["FailedRecordCount"]
    return name, {"arn": summary(there, name)["StreamARN"], "endpoint": site.endpoint}


def sizes(kinesis, stream: str) -> list[int]:
    return sorted(len(it["Data"]) for records in k.read_stream(kinesis, stream).values() for it in records)


def differences(server: Server, name: str) -> dict[str, dict]:
    return {it["Field"]: it for it in listed(server, name).get("Mirror", {}).get("TargetDifferences", [])}


def test_a_missing_target_gets_the_settings_of_the_source_and_a_manifest_adopts_it(site, server):
    name, source = demanding_source(site)
    owner(site).put_record(StreamName=name, PartitionKey="large", Data=bytes(1100 << 10))
    here, target = k.client(server), f"Copy_of.{name}"
    tried = try_pipe(server, manifest(name, source, target))
    assert tried.returncode == 0 and 'a new mirror creates it with {"' in tried.stderr, tried
    assert target not in here.list_streams()["StreamNames"]

    apply(server, manifest(name, source, target))
    waited = run(server, "pipe", "wait", name, "--wait", "40s")
    assert waited.returncode == 0 and "warning" not in waited.stderr, waited
    created, original = summary(here, target), summary(owner(site), name)
    assert [created[it] for it in (*SETTINGS, "OpenShardCount")] == [original[it] for it in (*SETTINGS, "OpenShardCount")]
    assert not listed(server, name).get("LastError")

    spec = {"streamName": target, "mode": "OnDemand", "recordDistribution": "Auto", "retention": "30d", "maxRecordSize": "2Mi"}
    spec["encryption"] = {"keyId": "alias/aws/kinesis"}
    stream = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": {"name": name}, "spec": spec}
    (server.scratch / "stream.yaml").write_text(json.dumps(stream))
    applied = run(server, "apply", "-f", server.scratch / "stream.yaml", "--data-dir", server.data_dir)
    assert applied.returncode == 0, applied
    assert summary(here, target)["RetentionPeriodHours"] == 720
    assert sizes(here, target) == [6, 1100 << 10]


@pytest.mark.nightly
def test_a_running_mirror_follows_a_longer_retention_and_the_encryption_of_its_source(site, server):
    """It takes a minute, which is the pause between two comparisons."""
    there, here, name = owner(site), k.client(server), k.unique_name("mirror")
    source = {"arn": create(there, name, 1), "endpoint": site.endpoint}
    apply(server, manifest(name, source))
    assert run(server, "pipe", "wait", name, "--wait", "40s").returncode == 0
    there.increase_stream_retention_period(StreamName=name, RetentionPeriodHours=168)
    k.wait_active(there, name)
    there.start_stream_encryption(StreamName=name, EncryptionType="KMS", KeyId="alias/aws/kinesis")

    def settings():
        target = summary(here, name)
        return target["RetentionPeriodHours"], target.get("KeyId")

    eventually(lambda: settings() == (168, "alias/aws/kinesis"), seconds=150, what="the new settings", details=settings)
    eventually(lambda: not differences(server, name), what="a status without differences")


def test_each_difference_is_named_before_a_record_is_blocked(site, server):
    name, source = demanding_source(site)
    here = k.client(server)
    arn = create(here, name, 1)
    tried = try_pipe(server, manifest(name, source))
    apply(server, manifest(name, source))
    # The mirror raises these two itself.
    eventually(lambda: (found := differences(server, name)) and found.keys().isdisjoint({"retention", "encryption"}))
    protected = summary(here, name)
    assert (protected["RetentionPeriodHours"], protected["KeyId"]) == (168, "alias/aws/kinesis")
    waited = run(server, "pipe", "wait", name, "--wait", "40s")
    status = run(server, "status", name)
    assert (tried.returncode, waited.returncode) == (0, 0)
    assert sizes(here, name) == [6]

    found = differences(server, name)
    assert {field: (it["Source"], it["Target"], it["IsSevere"]) for field, it in found.items()} == {
        "maxRecordSize": ("2Mi", "1Mi", True),
        "recordDistribution": ("Auto", "UserPartitionKey", False),
        "mode": ("OnDemand", "Provisioned", False),
        "shards": ("4", "1", False),
    }
    for output in (tried.stderr, waited.stderr, status.stdout):
        assert all(it["Message"] in output for it in found.values()), output
    assert "Set maxRecordSize of this stream to 2Mi" in status.stdout

    here.update_max_record_size(StreamARN=arn, MaxRecordSizeInKiB=2048)
    eventually(lambda: differences(server, name).keys() == found.keys() - {"maxRecordSize"}, what="one difference less")
    assert "Set " not in run(server, "status", name).stdout


@pytest.mark.nightly
def test_a_later_change_of_the_source_is_named(site, server):
    mirror = Mirror(site, server)
    apply(server, mirror.manifest())
    assert run(server, "pipe", "wait", mirror.name).returncode == 0
    assert differences(server, mirror.name) == {}
    mirror.there.update_max_record_size(StreamARN=mirror.spec["arn"], MaxRecordSizeInKiB=2048)
    eventually(lambda: "maxRecordSize" in differences(server, mirror.name), what="the difference")


@pytest.mark.nightly
def test_a_deleted_or_unwanted_target_is_not_created(site):
    def wait_for_advice(name: str, text: str) -> None:
        message = lambda: differences(server, name).get("streamName", {}).get("Message", "")  # noqa: E731
        eventually(lambda: text in message(), what=text, details=lambda: listed(server, name))

    with Server() as server:
        here, name = k.client(server), k.unique_name("mirror")
        source = {"arn": create(owner(site), name, 1), "endpoint": site.endpoint}
        unwanted = manifest("unwanted", source).replace('"stream": {', '"stream": {"create": false, ')
        assert "the stream unwanted does not exist: create it" in try_pipe(server, unwanted).stderr
        apply(server, f"{manifest(name, source)}---\n{unwanted}")
        wait_for_advice("unwanted", "or set to.stream.create to true")
        assert run(server, "pipe", "wait", name, "--wait", "40s").returncode == 0

        # The mirror does not see the deletion before its worker starts again.
        run(server, "pipe", "pause", name)
        eventually(lambda: listed(server, name)["State"] == "paused", what="the pause")
        here.delete_stream(StreamName=name)
        k.wait_gone(here, name)
        for _ in range(2):
            server.stop()
            server.start()
            run(server, "pipe", "resume", name)
            wait_for_advice(name, "does not replace it")
        assert here.list_streams()["StreamNames"] == []
        run(server, "pipe", "move", name, "--to", "trim-horizon")
        eventually(lambda: here.list_streams()["StreamNames"] == [name], what="a new target after a move")


def put_with_hash_keys(kinesis, stream: str, written: list[bytes], keys: list[tuple[str, int]]) -> None:
    """One record for each pair of a partition key and an explicit hash key. Its data has both, and a rising number."""
    batch = [b"%s %d %d" % (key.encode(), hash_key, len(written) + offset) for offset, (key, hash_key) in enumerate(keys)]
    records = [
        {"PartitionKey": key, "ExplicitHashKey": str(hash_key), "Data": data}
        for (key, hash_key), data in zip(keys, batch, strict=True)
    ]
    assert not kinesis.put_records(StreamName=stream, Records=records).get("FailedRecordCount")
    written += batch


def wait_for_copies(kinesis, stream: str, written: list[bytes]) -> dict[str, list[bytes]]:
    """The data in each shard."""

    def read() -> dict[str, list[bytes]]:
        return {shard: [it["Data"] for it in records] for shard, records in k.read_stream(kinesis, stream).items()}

    eventually(lambda: {data for of_shard in read().values() for data in of_shard} == set(written), what="all copies")
    return read()


def assert_order_for_any_consumer(kinesis, stream: str, copies: dict[str, list[bytes]]) -> None:
    """A consumer only reads parents first. So the next record of a key must be in the same shard, or in a descendant."""
    lineage: dict[str, set[str]] = {}
    for shard in k.shards(kinesis, stream):
        parents = [shard[it] for it in ("ParentShardId", "AdjacentParentShardId") if it in shard]
        lineage[shard["ShardId"]] = {shard["ShardId"]}.union(*(lineage[it] for it in parents))
    places = defaultdict(list)
    for shard, of_shard in copies.items():
        for offset, data in enumerate(of_shard):
            key, _, number = data.rpartition(b" ")
            places[key].append((int(number), shard, offset))
    for key, found in places.items():
        found.sort()
        for (_, earlier, before), (_, later, after) in zip(found, found[1:], strict=False):
            assert earlier in lineage[later] and (earlier != later or before < after), (key, found)


@pytest.mark.parametrize("source", ["site", pytest.param("kinesalite", marks=pytest.mark.nightly)])
def test_explicit_hash_keys_keep_their_spread_and_their_order(request, source, server):
    """Only Anabranch tells hash keys, so only its reshards keep the order of a partition key that is in several shards."""
    running = request.getfixturevalue(source)
    there, here, name = owner(running), k.client(server), k.unique_name("mirror")
    spec = {"arn": create(there, name, 4), "endpoint": running.endpoint}
    create(here, name, 4)
    written: list[bytes] = []
    spread = [("same", eighth * QUARTER // 2 + 1_000) for eighth in range(8)]
    pinned = [(f"key-{number}", kpl.hash_key(f"other-{number}")) for number in range(40)]
    put_with_hash_keys(there, name, written, spread)
    apply(server, manifest(name, spec))
    assert Counter(map(len, wait_for_copies(here, name, written).values())) == {2: 4}

    for kinesis, reshard in [(here, split), (there, split), (there, merge), (here, merge)]:
        crosses_reshards = source == "site" or (kinesis, reshard) == (here, split)
        keys = pinned + spread if crosses_reshards else pinned
        put_with_hash_keys(there, name, written, keys)
        wait_for_copies(here, name, written)
        reshard(kinesis, name)
        put_with_hash_keys(there, name, written, keys)
    assert_order_for_any_consumer(here, name, wait_for_copies(here, name, written))


@pytest.mark.nightly
def test_the_shards_of_a_spread_key_keep_their_places_after_a_restart(kinesalite):
    with Server() as server:
        there, here, name = owner(kinesalite), k.client(server), k.unique_name("mirror")
        apply(server, manifest(name, {"arn": create(there, name, 4), "endpoint": kinesalite.endpoint}))
        keys = [("same", int(it["HashKeyRange"]["EndingHashKey"])) for it in by_range(there, name)]
        written: list[bytes] = []
        for order in (keys, keys[::-1]):
            for key in order:
                put_with_hash_keys(there, name, written, [key])
                assert run(server, "pipe", "wait", name).returncode == 0
            server.stop()
            server.start()
        assert_order_for_any_consumer(here, name, wait_for_copies(here, name, written))
