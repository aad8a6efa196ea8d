"""Stories in which the volumes are all that is left, or most of them are lost."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from cluster.etcd import Etcd, find_etcdctl
from e2e.installation import OPERATOR_LOOK_SECONDS, Installation, Load, install
from e2e.test_replication import THREE, until_voters
from e2e.test_storage import events, put
from harness.cluster import Cluster

Records = dict[str, list[tuple[int, str]]]
REOPENED = {"phase": "Open", "closedAt": None, "endingSequenceNumber": None}
ONE = {"replication": {"factor": 1}}
#: A shard pod has stored a change of the catalog within this time.
COPY_SECONDS = 1


def put_more(installation: Installation, stream: str, sent: Records, count: int = 20) -> None:
    for key, records in put(installation, stream, count).items():
        sent[key] = sent.get(key, []) + records


def split(installation: Installation, stream: str, parts: int) -> None:
    """Of a stream with one shard, as a user's Reshard."""
    keys = [str(part * 2**128 // parts) for part in range(1, parts)]
    installation.apply("Reshard", f"{stream}-split", {"stream": stream, "boundaries": {"add": keys}})
    installation.until(f"{parts} shards", lambda: installation.has_shards(stream, parts), 120)


def shards(installation: Installation, stream: str) -> list[dict]:
    return installation.kinesis().list_shards(StreamName=stream)["Shards"]


def objects(installation: Installation, kind: str, stream: str) -> list[dict]:
    return [it for it in installation.get(kind)["items"] if it["spec"]["stream"] == stream]


def lose_objects(installation: Installation, stream: str) -> None:
    """The volumes stay."""
    time.sleep(COPY_SECONDS)
    installation.kubectl("delete", "datastream", stream, "--timeout=60s")
    installation.kubectl("delete", "shards", "--selector", f"anabranch.dev/stream={stream}")
    for reshard in objects(installation, "reshards", stream):
        installation.kubectl("delete", "reshard", reshard["metadata"]["name"], "--ignore-not-found")


@contextmanager
def without_operator(installation: Installation) -> Iterator[None]:
    operator = ("pods", "--selector", "app.kubernetes.io/component=operator")
    installation.kubectl("scale", "deployment/anabranch-operator", "--replicas=0")
    try:
        installation.until("no operator runs", lambda: not installation.get(*operator)["items"])
        yield
    finally:
        installation.kubectl("scale", "deployment/anabranch-operator", "--replicas=1")


def patch_status(installation: Installation, name: str, status: dict) -> None:
    installation.kubectl("patch", name, "--subresource=status", "--type=merge", "--patch", json.dumps({"status": status}))


def until_pods_are_gone(installation: Installation, pool: str) -> None:
    installation.until(
        "its pods are gone", lambda: not installation.get("pods", "--selector", f"anabranch.dev/pool={pool}")["items"]
    )


def until_serves(installation: Installation, stream: str, listed: list[dict], sent: Records) -> None:
    """With the same shards and sequence numbers, and for new records."""
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=120s", f"datastream/{stream}")
    installation.until("the same shards", lambda: shards(installation, stream) == listed)
    assert installation.records(stream) == sent
    put_more(installation, stream, sent)
    assert installation.records(stream) == sent


def create_table(installation: Installation, table: str, item: dict) -> str:
    """Returns the name of the DataStream that replicates the tables."""
    dynamodb = installation.client("dynamodb")
    dynamodb.create_table(
        TableName=table,
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    dynamodb.put_item(TableName=table, Item=item)
    return installation.stream_of_tables()


@pytest.mark.nightly
@pytest.mark.parametrize(("factor", "parts"), [pytest.param(1, 2, marks=pytest.mark.every_night), (3, 16)])
def test_a_stream_comes_back_from_its_volumes_alone(installation: Installation, factor: int, parts: int) -> None:
    name, spec = f"alone-{factor}", {"replication": {"factor": factor}}
    installation.stream(name, 1, **spec)
    sent = put(installation, name, 20)
    split(installation, name, parts)
    put_more(installation, name, sent)
    installation.until_gateways_know(name, parts)
    listed = shards(installation, name)
    created = installation.get("datastream", name)["status"]["streamCreationTimestamp"]
    lose_objects(installation, name)
    if factor > 1:
        until_pods_are_gone(installation, name)

    installation.stream(name, parts, **spec)
    until_serves(installation, name, listed, sent)
    assert installation.get("datastream", name)["status"]["streamCreationTimestamp"] == created
    assert f"the volumes have {parts + 1} shards" in events(installation, name)["RecoveredFromVolumes"]


@pytest.mark.nightly
def test_a_restore_without_status_and_uids_works_in_any_order_and_repeats_no_reshard(installation: Installation) -> None:
    installation.stream("velero", 1, **THREE)
    sent = put(installation, "velero", 20)
    split(installation, "velero", 3)
    installation.kubectl("scale", "datastream/velero", "--replicas=2")
    installation.until("2 shards", lambda: installation.has_shards("velero", 2))
    put_more(installation, "velero", sent)
    listed = shards(installation, "velero")
    backup = {kind: objects(installation, kind, "velero") for kind in ("shards", "reshards")}
    backup |= {kind: [installation.get(kind, "velero")] for kind in ("datastreams", "shardpools")}

    def restore(kind: str) -> None:
        """As Velero, which keeps objects that exist."""
        for saved in backup[kind]:
            metadata = {
                key: saved["metadata"][key] for key in ("name", "labels", "annotations", "finalizers") if key in saved["metadata"]
            }
            restored = {key: saved[key] for key in ("apiVersion", "kind", "spec")} | {"metadata": metadata}
            if not installation.kubectl("get", kind, metadata["name"], "--ignore-not-found"):
                installation.cluster.kubectl.apply(json.dumps(restored), "--namespace", installation.namespace)

    def phases() -> set[str | None]:
        return {it.get("status", {}).get("phase") for it in objects(installation, "reshards", "velero")}

    for first, later in ((("reshards", "shards", "shardpools", "datastreams"), ()), (("datastreams",), ("shards", "reshards"))):
        lose_objects(installation, "velero")
        until_pods_are_gone(installation, "velero")
        for kind in first:
            restore(kind)
        until_serves(installation, "velero", listed, sent)
        for kind in later:
            restore(kind)
        installation.until("no reshard is repeated", lambda: phases() == {"Failed"})
        assert shards(installation, "velero") == listed
    installation.kubectl("scale", "datastream/velero", "--replicas=4")
    installation.until("it can be resharded", lambda: installation.has_shards("velero", 4))
    assert installation.records("velero") == sent


@pytest.mark.nightly
def test_objects_from_before_a_split_get_the_children_and_the_parent_is_not_split_again(installation: Installation) -> None:
    installation.stream("older", 1, **THREE)
    sent = put(installation, "older", 20)
    status = installation.get("datastream", "older")["status"]
    split(installation, "older", 2)
    put_more(installation, "older", sent)
    listed = shards(installation, "older")

    with without_operator(installation):
        installation.kubectl("delete", "shard/older-1", "shard/older-2", "reshard/older-split")
        patch_status(installation, "shard/older-0", REOPENED)
        patch_status(installation, "datastream/older", status)
        # As a deployment tool would, right after the restore.
        installation.kubectl("scale", "datastream/older", "--replicas=2")
    installation.until("the children are back", lambda: installation.has_shards("older", 2), 120)
    until_serves(installation, "older", listed, sent)


@pytest.mark.nightly
@pytest.mark.parametrize("has_pods", [True, False])
def test_objects_from_the_middle_of_a_split_change_no_sequence_number(installation: Installation, has_pods: bool) -> None:
    name = "placed" if has_pods else "unplaced"
    installation.stream(name, 1, pool="shared", deletionPolicy="Delete")
    sent = put(installation, name, 20)
    split(installation, name, 2)
    put_more(installation, name, sent)
    listed = shards(installation, name)

    with without_operator(installation):
        patch_status(installation, f"datastream/{name}", {"phase": "Updating"})
        patch_status(installation, f"reshard/{name}-split", {"phase": "Running", "operationsDone": 0})
        patch_status(installation, f"shard/{name}-0", REOPENED)
        for child in (f"shard/{name}-1", f"shard/{name}-2"):
            patch_status(installation, child, {"phase": "Creating", "openedAt": None})
            # A stored child can have a provisional time in whole seconds, which is replaced when it opens.
            created = installation.get("shard", f"{name}-0")["spec"]["created"].split(".")[0] + ".000Z"
            spec = {"created": created} | ({} if has_pods else {"replicas": []})
            installation.kubectl("patch", child, "--type=merge", "--patch", json.dumps({"spec": spec}))
    installation.until("the parent is closed", lambda: installation.get("shard", f"{name}-0")["status"].get("closedAt"), 120)
    until_serves(installation, name, listed, sent)


@pytest.mark.nightly
def test_orphaned_logs_are_listed_and_deleted_and_a_deleted_stream_stays_deleted(installation: Installation) -> None:
    spec = {"pool": "shared", "retention": "48h", **ONE}

    def listed() -> list[dict]:
        orphans = installation.get("shardpool", "shared")["status"].get("orphanedLogs", [])
        return [it for it in orphans if it["streamName"] == "orphan"]

    installation.stream("orphan", 2, **spec)
    put(installation, "orphan", 5)
    lose_objects(installation, "orphan")
    (orphan,) = installation.until("its logs are listed", listed)
    assert orphan["shards"] == 2 and orphan["lastWrite"]

    installation.apply("DataStream", "orphan", {"shards": 2, **spec, "retention": "24h"})
    installation.until("it is refused", lambda: installation.condition("orphan", "Valid").get("status") == "False")
    message = installation.condition("orphan", "Valid")["message"]
    command = f"annotate shardpool shared anabranch.dev/delete-logs={orphan['id']}"
    assert "their retention is 48h" in message and message.endswith(f"kubectl {command}")
    installation.kubectl(*command.split())
    installation.stream("orphan", 2, **spec | {"retention": "24h", "deletionPolicy": "Delete"})
    assert installation.records("orphan") == {}
    installation.until("nothing is listed", lambda: not listed())
    assert "anabranch.dev/delete-logs" not in installation.get("shardpool", "shared")["metadata"].get("annotations", {})

    put(installation, "orphan", 5)
    installation.kubectl("delete", "datastream", "orphan", "--timeout=60s")
    installation.stream("orphan", 2, deletionPolicy="Delete", **spec)
    assert installation.records("orphan") == {}


@pytest.mark.nightly
def test_one_volume_of_three_is_enough_when_told_and_no_number_is_used_twice(installation: Installation) -> None:
    installation.stream("third", 1, **THREE)
    sent = put(installation, "third", 20)
    split(installation, "third", 2)
    put_more(installation, "third", sent)
    until_voters(installation, "third", 3)
    before = shards(installation, "third")
    lost = [f"{kind}third-shards-{ordinal}" for ordinal in (0, 1) for kind in ("pvc/data-", "pod/")]
    installation.kubectl("delete", "--wait=false", *lost)

    needed = installation.until("it is said", lambda: installation.condition("third", "RecoveryNeeded"), 120)
    command = "annotate --overwrite datastream third anabranch.dev/force-recovery=accept-data-loss"
    assert "third-shards-2 has the first 20 records of shardId-000000000000" in needed["message"]
    assert needed["message"].endswith(f"kubectl {command}")
    assert shards(installation, "third") == before
    installation.kubectl(*command.split())

    annotations = lambda: installation.get("datastream", "third")["metadata"].get("annotations", {})  # noqa: E731
    installation.until("it is complete", lambda: "anabranch.dev/force-recovery" not in annotations(), 180)
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=60s", "datastream/third")
    assert "may be lost" in events(installation, "third")["ForcedRecovery"]
    assert installation.records("third") == sent
    now_open = [it for it in shards(installation, "third") if "EndingSequenceNumber" not in it["SequenceNumberRange"]]
    assert [it["HashKeyRange"] for it in now_open] == [it["HashKeyRange"] for it in before[1:]]
    assert min(it["ShardId"] for it in now_open) > before[-1]["ShardId"]
    with Load(installation, "third") as load:
        until_voters(installation, "third", 3)
    load.check()
    assert installation.condition("third", "RecoveryNeeded") == {}


@pytest.mark.nightly
@pytest.mark.every_night
def test_a_lost_shard_costs_only_its_own_records(installation: Installation) -> None:
    name, annotation = "halved", "anabranch.dev/force-recovery"
    installation.pool(name, {"replicas": 2})
    installation.stream(name, 2, pool=name)
    kinesis = installation.kinesis()
    sent = put(installation, name, 20)
    last = kinesis.put_record(StreamName=name, PartitionKey="gone", Data=b"gone")
    pods = {it["spec"]["shardId"]: it["spec"]["replicas"][0] for it in objects(installation, "shards", name)}
    assert len(set(pods.values())) == 2

    def request_recovery(value: str) -> None:
        installation.kubectl("annotate", "datastream", name, f"{annotation}={value}")
        metadata = lambda: installation.get("datastream", name)["metadata"]  # noqa: E731
        installation.until("the annotation is removed", lambda: annotation not in metadata().get("annotations", {}), 180)

    pod = pods[last["ShardId"]]
    installation.kubectl("delete", "--wait=false", f"pvc/data-{pod}", f"pod/{pod}")
    remedy = f"{annotation}=accept-data-loss"
    installation.until("the remedy is named", lambda: remedy in installation.condition(name, "DataLost").get("message", ""), 180)
    request_recovery("true")
    installation.until("an event says why", lambda: remedy in events(installation, name).get("ForcedRecoveryIgnored", ""))
    assert len(shards(installation, name)) == 2

    request_recovery("accept-data-loss")
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=60s", f"datastream/{name}")
    installation.until_gateways_know(name, 2)
    assert f"no record of {last['ShardId']}" in events(installation, name)["ForcedRecovery"]
    kept = installation.records(name)
    assert kept and kept.keys() < sent.keys() and all(kept[key] == sent[key] for key in kept)
    new = put(installation, name, 20)
    assert all(new[key][0][0] > sent[key][-1][0] for key in sent)
    assert installation.records(name) == {key: kept.get(key, []) + new[key] for key in new}
    checkpoint = {"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "StartingSequenceNumber": last["SequenceNumber"]}
    with pytest.raises(ClientError, match=r"ResourceNotFoundException.*has lost all its records"):
        kinesis.get_shard_iterator(StreamName=name, ShardId=last["ShardId"], **checkpoint)


@pytest.mark.nightly
def test_create_stream_recovers_a_stream_with_its_retention(installation: Installation) -> None:
    name, kinesis = "extended", installation.kinesis()

    def create() -> None:
        kinesis.create_stream(StreamName=name, ShardCount=1)
        installation.kubectl("wait", "--for=condition=Ready", "--timeout=120s", f"datastream/{name}")
        installation.until_gateways_know(name, 1)

    create()
    kinesis.increase_stream_retention_period(StreamName=name, RetentionPeriodHours=48)
    installation.until_gateways_know(name, 1)
    sent = put(installation, name, 5)
    installation.kubectl("patch", "datastream", name, "--type=merge", "--patch", '{"spec":{"deletionPolicy":"Retain"}}')
    lose_objects(installation, name)
    installation.until("the name is free", lambda: name not in kinesis.list_streams()["StreamNames"])

    create()
    assert kinesis.describe_stream_summary(StreamName=name)["StreamDescriptionSummary"]["RetentionPeriodHours"] == 48
    assert installation.records(name) == sent
    kinesis.delete_stream(StreamName=name)


@pytest.mark.nightly
def test_children_that_the_last_volume_does_not_know_are_replaced_by_a_forced_recovery(installation: Installation) -> None:
    """The last volume looks as if it had missed the creation of the children and the close of their parent."""
    installation.stream("missed", 1, **THREE)
    sent = put(installation, "missed", 20)
    until_voters(installation, "missed", 3)
    lost = [f"{kind}missed-shards-{ordinal}" for ordinal in (0, 1) for kind in ("pvc/data-", "pod/")]
    installation.kubectl("delete", "--wait=false", *lost)
    installation.until("it is said", lambda: installation.condition("missed", "RecoveryNeeded"), 120)
    installation.apply("Reshard", "missed-split", {"stream": "missed", "boundaries": {"add": [str(2**127)]}})
    installation.until("the catalog has the children", lambda: len(objects(installation, "shards", "missed")) == 3)
    annotation = "anabranch.dev/force-recovery"
    installation.kubectl("annotate", "datastream", "missed", f"{annotation}=accept-data-loss")

    def is_complete() -> bool:
        return annotation not in installation.get("datastream", "missed")["metadata"].get("annotations", {})

    installation.until("it is complete", is_complete, 180)
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=60s", "datastream/missed")
    listed = shards(installation, "missed")
    now_open = [it["ShardId"] for it in listed if "EndingSequenceNumber" not in it["SequenceNumberRange"]]
    assert len(now_open) == 2 and min(now_open) > "shardId-000000000002"
    put_more(installation, "missed", sent)
    assert installation.records("missed") == sent


@pytest.mark.nightly
def test_a_released_volume_is_enough_with_a_claim_made_by_hand(installation: Installation) -> None:
    installation.stream("released", 2)
    sent = put(installation, "released", 20)
    listed = shards(installation, "released")
    claim = installation.get("pvc", "data-released-shards-0")
    volume = claim["spec"]["volumeName"]
    installation.kubectl("patch", "pv", volume, "--patch", '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}')
    lose_objects(installation, "released")
    installation.kubectl("delete", "pvc", "data-released-shards-0", "--timeout=90s")

    installation.patch("pv", volume, {"claimRef": {"uid": None, "resourceVersion": None}})
    installation.cluster.kubectl.apply(
        json.dumps(claim | {"metadata": {"name": "data-released-shards-0"}, "status": {}}), "--namespace", installation.namespace
    )
    installation.stream("released", 2)
    until_serves(installation, "released", listed, sent)


def test_lease_tables_come_back_with_their_first_use(installation: Installation) -> None:
    dynamodb = installation.client("dynamodb")
    key, table = {"leaseKey": {"S": "shardId-000000000000"}}, {"TableName": "recovered"}
    item = key | {"checkpoint": {"S": "42"}}
    name = create_table(installation, "recovered", item)
    installation.kubectl("patch", "datastream", name, "--type=merge", "--patch", '{"spec":{"deletionPolicy":"Retain"}}')
    lose_objects(installation, name)

    assert dynamodb.get_item(**table, Key=key, ConsistentRead=True)["Item"] == item
    installation.until("it is told", lambda: events(installation, name).get("RecoveredFromVolumes"))

    # A request waits for the recovery also if the stream still exists.
    installation.kubectl("delete", "shards", "--selector", f"anabranch.dev/stream={name}")
    assert dynamodb.get_item(**table, Key=key, ConsistentRead=True)["Item"] == item
    dynamodb.delete_table(**table)


@pytest.mark.nightly
def test_a_restore_under_load_keeps_every_acknowledged_record(installation: Installation) -> None:
    spec = {"pool": "shared", **THREE}
    installation.stream("busy", 1, **spec)
    with Load(installation, "busy", producers=2) as load:
        split(installation, "busy", 2)
        listed = shards(installation, "busy")
        lose_objects(installation, "busy")
        installation.stream("busy", 2, deletionPolicy="Delete", **spec)
        counts = {key: len(records) for key, records in load.acknowledged.items()}
        installation.until("puts continue", lambda: all(len(load.acknowledged[key]) > counts[key] + 20 for key in counts))
    # As for any stream that does not exist.
    load.failures = [it for it in load.failures if "ResourceNotFoundException" not in str(it)]
    load.check()
    assert shards(installation, "busy") == listed


@pytest.mark.nightly
@pytest.mark.exclusive
def test_a_snapshot_of_etcd_from_before_a_split_loses_no_shard(installation: Installation, tmp_path: Path) -> None:
    cluster, etcdctl = installation.cluster, find_etcdctl()
    if etcdctl is None:
        pytest.skip("etcdctl comes from conda-forge")
    etcd = Etcd(cluster.state, etcdctl)
    installation.stream("snapshot", 1, **THREE)
    sent = put(installation, "snapshot", 20)
    etcd.save(tmp_path / "etcd.db")
    split(installation, "snapshot", 2)
    put_more(installation, "snapshot", sent)
    listed = shards(installation, "snapshot")

    etcd.restore(tmp_path / "etcd.db", cluster.programs, cluster.kubectl)
    cluster.make_whole()
    assert not objects(installation, "reshards", "snapshot"), "etcd went back"
    installation.until("the children are back", lambda: installation.has_shards("snapshot", 2), 120)
    until_serves(installation, "snapshot", listed, sent)


@pytest.mark.nightly
def test_lease_tables_continue_from_one_volume_of_three(cluster: Cluster) -> None:
    """In an installation of its own: the shared pool loses two volumes."""
    own = install(cluster, "forced-tables", "--set", "gateway.defaultReplicationFactor=3,gateway.replicas=1")
    try:
        dynamodb, key = own.client("dynamodb"), {"leaseKey": {"S": "shardId-000000000000"}}
        name = create_table(own, "forced", key | {"checkpoint": {"S": "42"}})
        until_voters(own, name, 3)
        own.kubectl("delete", "--wait=false", *(f"{kind}shared-shards-{it}" for it in (1, 2) for kind in ("pvc/data-", "pod/")))

        own.until("it is said", lambda: own.condition(name, "RecoveryNeeded"), 120)
        time.sleep(OPERATOR_LOOK_SECONDS)
        command = own.condition(name, "RecoveryNeeded")["message"].rpartition("kubectl ")[2]
        own.kubectl(*command.split())
        own.kubectl("wait", "--for=condition=Ready", "--timeout=120s", f"datastream/{name}")
        until_voters(own, name, 3)
        assert dynamodb.get_item(TableName="forced", Key=key, ConsistentRead=True)["Item"]["checkpoint"] == {"S": "42"}
        dynamodb.put_item(TableName="forced", Item=key | {"checkpoint": {"S": "43"}})
        own.until("nothing is needed", lambda: own.condition(name, "RecoveryNeeded") == {})
    finally:
        cluster.kubectl("delete", "namespace", own.namespace, "--wait=false")
