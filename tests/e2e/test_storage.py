"""Stories about what lies on disks: records that outlive their stream, and volumes that grow."""

from __future__ import annotations

import json
import time

import pytest

from e2e.installation import Installation, Load
from harness import argocd

pytestmark = pytest.mark.timeout(300)


def put(installation: Installation, stream: str, count: int) -> dict[str, list[tuple[int, str]]]:
    kinesis = installation.kinesis()
    sent: dict[str, list[tuple[int, str]]] = {}
    for number in range(count):
        key, data = f"key-{number % 7}", f"{stream}-{number}"
        answer = kinesis.put_record(StreamName=stream, PartitionKey=key, Data=data)
        sent.setdefault(key, []).append((int(answer["SequenceNumber"]), data))
    return sent


def delete(installation: Installation, stream: str) -> None:
    installation.kubectl("delete", "datastream", stream, "--timeout=60s")


def events(installation: Installation, name: str) -> dict[str, str]:
    """What was told of an object: sentences by reason."""
    found = installation.get("events.events.k8s.io")["items"]
    told: dict[str, list[str]] = {}
    for event in found:
        if event["regarding"].get("name") == name:
            told.setdefault(event["reason"], []).append(event.get("note", ""))
    return {reason: "\n".join(notes) for reason, notes in told.items()}


def test_a_stream_that_comes_back_has_its_records_under_their_numbers(installation: Installation) -> None:
    installation.stream("returns", 2)
    sent = put(installation, "returns", 20)
    installation.kubectl("scale", "datastream/returns", "--replicas=3")
    installation.until("3 shards", lambda: installation.has_shards("returns", 3))
    for key, records in put(installation, "returns", 10).items():
        sent[key] = sent.get(key, []) + records
    installation.until_gateways_know("returns", 3)
    shards = installation.kinesis().list_shards(StreamName="returns")["Shards"]

    delete(installation, "returns")
    # What is known of the records stays, and nobody owns it.
    left = installation.get("shards", "--selector", "anabranch.dev/stream=returns")["items"]
    assert len(left) == len(shards) and not any(it["metadata"].get("ownerReferences") for it in left)

    installation.stream("returns", 3)
    assert installation.records("returns") == sent
    assert installation.kinesis().list_shards(StreamName="returns")["Shards"] == shards
    told = installation.until("it is told", lambda: events(installation, "returns").get("Adopted"))
    assert "adopted" in str(told) and "returns-shards-0" in str(told)
    assert put(installation, "returns", 1)


@pytest.mark.nightly
@pytest.mark.every_night
def test_a_stream_that_returns_at_once_is_ready_when_its_pods_stay(installation: Installation) -> None:
    """Kubernetes removes the old pods some seconds after the stream."""
    installation.stream("hasty", 1)
    sent = put(installation, "hasty", 1)
    delete(installation, "hasty")
    installation.stream("hasty", 1)
    pod = installation.get("pod", "hasty-shards-0")["metadata"]["uid"]
    with Load(installation, "hasty") as load:
        time.sleep(15)
    load.check()
    assert sent.items() <= installation.records("hasty").items()
    assert installation.get("pod", "hasty-shards-0")["metadata"]["uid"] == pod


@pytest.mark.nightly
def test_a_stream_whose_kept_records_are_gone_says_so_and_begins_anew_when_told_to(installation: Installation) -> None:
    installation.stream("erased", 1)
    put(installation, "erased", 3)
    delete(installation, "erased")
    pods = ("get", "pods", "--output", "name")
    installation.until("its pod is gone", lambda: "pod/erased-shards-0" not in installation.kubectl(*pods).split())
    installation.kubectl("delete", "pvc", "data-erased-shards-0", "--timeout=60s")

    installation.apply("DataStream", "erased", {"shards": 1, "replication": {"factor": 1}})
    refused = installation.until("it is refused", lambda: installation.condition("erased", "Valid").get("status") == "False")
    assert refused
    sentence = installation.condition("erased", "Valid")["message"]
    assert "missing on the volumes" in sentence and "kubectl delete shards -l anabranch.dev/stream=erased" in sentence

    installation.kubectl("delete", "shards", "--selector", "anabranch.dev/stream=erased")
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=90s", "datastream/erased")
    assert installation.records("erased") == {}


@pytest.mark.nightly
def test_volumes_grow_under_load_and_no_pod_notices(installation: Installation) -> None:
    storage = {"storage": {"size": "1Gi"}}
    installation.stream("grown", 1, podTemplate=storage)
    before = installation.get("pod", "grown-shards-0")["metadata"]["uid"]
    with Load(installation, "grown") as load:
        patch = {"spec": {"podTemplate": {"storage": {"size": "2Gi"}}}}
        installation.kubectl("patch", "datastream", "grown", "--type=merge", "--patch", json.dumps(patch))

        def sizes() -> tuple[str, str]:
            claim = installation.get("pvc", "data-grown-shards-0")
            template = installation.get("statefulset", "grown-shards")["spec"]["volumeClaimTemplates"][0]
            return claim["status"]["capacity"]["storage"], template["spec"]["resources"]["requests"]["storage"]

        installation.until("the volume has grown, and the next one will be as large", lambda: sizes() == ("2Gi", "2Gi"))
        installation.until(
            "nothing is left to do", lambda: installation.pool_condition("grown", "Progressing")["status"] == "False"
        )
    load.check()
    assert installation.get("pod", "grown-shards-0")["metadata"]["uid"] == before


@pytest.mark.nightly
@pytest.mark.every_night
def test_a_volume_that_cannot_grow_is_said_and_nothing_that_runs_is_touched(installation: Installation) -> None:
    provisioner = json.loads(installation.cluster.kubectl("get", "storageclasses", "--output", "json"))["items"][0]["provisioner"]
    rigid = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "anabranch-rigid"},
        "provisioner": provisioner,
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": False,
    }
    installation.cluster.kubectl.apply(json.dumps(rigid))
    try:
        storage = {"size": "1Gi", "storageClassName": "anabranch-rigid"}
        installation.stream("rigid", 1, podTemplate={"storage": storage})
        sent = put(installation, "rigid", 3)
        patch = {"spec": {"podTemplate": {"storage": {"size": "2Gi"}}}}
        installation.kubectl("patch", "datastream", "rigid", "--type=merge", "--patch", json.dumps(patch))

        def is_said() -> bool:
            """A pod that is slow to answer makes the stream Degraded too."""
            degraded = installation.condition("rigid", "Degraded")
            return degraded["status"] == "True" and "allowVolumeExpansion" in degraded["message"]

        installation.until("it is said", is_said)
        assert installation.condition("rigid", "Ready")["status"] == "True"
        assert argocd.health(installation.get("datastream", "rigid")) != "Healthy"
        assert installation.records("rigid") == sent
    finally:
        installation.cluster.kubectl("delete", "storageclass", "anabranch-rigid")
        installation.kubectl("delete", "datastream", "rigid", "--wait=false")


@pytest.mark.nightly
def test_a_stream_with_a_misspelt_storage_class_starts_when_it_is_created_again(installation: Installation) -> None:
    misspelt = {"storage": {"storageClassName": "misspelt"}}
    installation.apply("DataStream", "retyped", {"replication": {"factor": 1}, "podTemplate": misspelt})
    installation.until("it has a claim", lambda: installation.get("pvc", "data-retyped-shards-0"))
    assert argocd.health(installation.get("shardpool", "retyped")) == "Progressing"
    delete(installation, "retyped")
    installation.until("its pod is gone", lambda: "retyped" not in installation.kubectl("get", "pods", "--output=name"))

    installation.stream("retyped", 1)
    assert put(installation, "retyped", 1) == installation.records("retyped")
    both = ("datastream/retyped", "shardpool/retyped")
    installation.until("both are healthy", lambda: {argocd.health(installation.get(it)) for it in both} == {"Healthy"})


def test_a_stream_in_a_pool_that_is_not_there_says_so(installation: Installation) -> None:
    installation.apply("DataStream", "poolless", {"shards": 1, "replication": {"factor": 1}, "pool": "nowhere"})
    installation.until("it is said", lambda: installation.condition("poolless", "Valid").get("reason") == "ReferenceNotFound")
    assert "ShardPool nowhere does not exist" in installation.condition("poolless", "Valid")["message"]
    installation.kubectl("delete", "datastream", "poolless", "--timeout=60s")
