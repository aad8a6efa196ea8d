"""A stream finds its records although its manifest names another pool than the one that has them."""

from __future__ import annotations

import json

import pytest

from e2e.installation import Installation
from e2e.test_moves import claims
from e2e.test_recovery import ONE, lose_objects, shards, until_pods_are_gone, until_serves
from e2e.test_storage import put

pytestmark = pytest.mark.nightly


def until_listed(installation: Installation, claim: str, stream: str) -> None:
    def is_listed() -> bool:
        annotations = installation.get("pvc", claim)["metadata"].get("annotations", {})
        return stream in annotations.get("anabranch.dev/streams", "").split(",")

    installation.until(f"{claim} lists {stream}", is_listed)


def until_in(installation: Installation, stream: str, pool: str) -> None:
    installation.kubectl("wait", f"--for=jsonpath={{.status.pool}}={pool}", "--timeout=120s", f"datastream/{stream}")


def test_the_records_of_a_dedicated_stream_reach_a_stream_of_the_api_and_come_back(installation: Installation) -> None:
    installation.stream("wanders", 2)
    sent = put(installation, "wanders", 20)
    listed = shards(installation, "wanders")
    lose_objects(installation, "wanders")
    until_pods_are_gone(installation, "wanders")

    installation.kinesis().create_stream(StreamName="wanders", ShardCount=2)
    until_serves(installation, "wanders", listed, sent)
    until_in(installation, "wanders", "shared")
    installation.until("the old claim is deleted", lambda: not claims(installation, "wanders"))

    installation.kubectl("patch", "datastream", "wanders", "--type=merge", "--patch", '{"spec":{"deletionPolicy":"Retain"}}')
    lose_objects(installation, "wanders")
    installation.stream("wanders", 2)
    until_serves(installation, "wanders", listed, sent)
    until_in(installation, "wanders", "wanders")
    assert installation.records("wanders") == sent


def test_a_stream_waits_for_the_lost_pool_that_has_its_records(installation: Installation) -> None:
    installation.apply("ShardPool", "blue", {})
    installation.stream("misled", 1, pool="blue")
    sent = put(installation, "misled", 20)
    listed = shards(installation, "misled")
    until_listed(installation, "data-blue-shards-0", "misled")
    lose_objects(installation, "misled")
    installation.until("the pool is unused", lambda: installation.get("shardpool", "blue")["status"]["streams"] == 0)
    installation.kubectl("delete", "shardpool", "blue")
    until_pods_are_gone(installation, "blue")

    installation.apply("DataStream", "misled", {"shards": 1, "pool": "shared", **ONE})
    installation.until("it is refused", lambda: installation.condition("misled", "Valid").get("status") == "False")
    assert "the volumes of ShardPool blue have records of this stream" in installation.condition("misled", "Valid")["message"]
    installation.stream("bystander", 1, pool="shared", deletionPolicy="Delete")
    installation.apply("ShardPool", "blue", {})
    until_serves(installation, "misled", listed, sent)
    until_in(installation, "misled", "shared")
    assert installation.records("misled") == sent
    installation.until("the pool is unused", lambda: installation.get("shardpool", "blue")["status"]["streams"] == 0)
    installation.kubectl("delete", "shardpool", "blue")


def test_a_stream_that_starts_beside_an_unread_claim_says_so_until_the_claim_is_read(installation: Installation) -> None:
    def needed(stream: str) -> dict:
        return installation.condition(stream, "RecoveryNeeded")

    def delete_pool() -> None:
        installation.until("the pool is unused", lambda: installation.get("shardpool", "grey")["status"]["streams"] == 0)
        installation.kubectl("delete", "shardpool", "grey")
        until_pods_are_gone(installation, "grey")

    def forget_the_streams() -> None:
        """A stored claim can lack the list of its streams."""
        installation.kubectl("annotate", "pvc/data-grey-shards-0", "anabranch.dev/streams-", "anabranch.dev/streams-read-from-")

    spec = {"pool": "shared", "deletionPolicy": "Delete"}
    installation.apply("ShardPool", "grey", {})
    installation.stream("senior", 1, **spec)
    installation.stream("unaware", 1, pool="grey")
    put(installation, "unaware", 5)
    lose_objects(installation, "unaware")
    delete_pool()
    forget_the_streams()

    installation.stream("unaware", 1, **spec)
    installation.until_the_operator_looked()
    assert needed("unaware")["status"] == "Unknown" and needed("senior") == {}
    installation.kubectl(*needed("unaware")["message"].rpartition("kubectl ")[2].split())
    installation.until("the command ends it", lambda: needed("unaware") == {})

    installation.kubectl("delete", "datastream", "unaware", "--timeout=60s")
    forget_the_streams()
    installation.stream("unaware", 1, **spec)
    installation.apply("ShardPool", "grey", {})
    installation.until("its records are found", lambda: needed("unaware")["reason"] == "OrphanedLogs", 90)
    delete_pool()
    installation.kubectl("delete", "pvc", "data-grey-shards-0")


def test_a_claim_that_is_restored_beyond_the_pods_of_a_running_pool_is_read(installation: Installation) -> None:
    installation.stream("late", 1)
    put(installation, "late", 20)
    claim = installation.get("pvc", "data-late-shards-0")
    volume = claim["spec"]["volumeName"]
    installation.kubectl("patch", "pv", volume, "--patch", '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}')
    lose_objects(installation, "late")
    installation.apply("ShardPool", "green", {})
    installation.stream("earlier", 1, pool="green", deletionPolicy="Delete")
    installation.kubectl("delete", "pvc", "data-late-shards-0", "--timeout=90s")

    # Without a reference, the next claim of any other story would get the volume.
    installation.patch("pv", volume, {"claimRef": {"name": "data-green-shards-1", "uid": None, "resourceVersion": None}})
    restored = claim | {"metadata": {"name": "data-green-shards-1"}, "status": {}}
    installation.cluster.kubectl.apply(json.dumps(restored), "--namespace", installation.namespace)
    installation.apply("DataStream", "late", {"shards": 1, "pool": "green", "deletionPolicy": "Delete", **ONE})
    # A log names its voters by pod, so under another name it is no voter.
    refusal = "the volumes have records of this stream"
    installation.until("it is refused", lambda: refusal in installation.condition("late", "Valid").get("message", ""), 90)
    assert installation.condition("late", "Ready")["status"] == "False"
    installation.kubectl("delete", "datastream", "late", "earlier", "--timeout=60s")
    installation.until("the pool is unused", lambda: installation.get("shardpool", "green")["status"]["streams"] == 0)
    installation.kubectl("delete", "shardpool", "green")
