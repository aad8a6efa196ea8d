"""A stream from `CreateStream` moves into Git, and keeps its records and shards through syncs, a prune and a revert."""

from __future__ import annotations

import json

import pytest

from cluster.kubectl import KubectlError
from e2e.installation import Installation
from e2e.test_recovery import shards, until_serves, without_operator
from e2e.test_storage import events, put


def manifest(name: str, **spec: object) -> str:
    whole = {"shards": 1, "pool": "shared", "replication": {"factor": 1}, **spec}
    return json.dumps({"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": {"name": name}, "spec": whole})


def sync(installation: Installation, name: str, **spec: object) -> None:
    as_flux = ("--server-side", "--force-conflicts", "--field-manager=kustomize-controller")
    installation.kubectl("apply", "--filename=-", *as_flux, stdin=manifest(name, **spec))


def create(installation: Installation, name: str) -> None:
    installation.kinesis().create_stream(StreamName=name, ShardCount=1)
    installation.until_gateways_know(name, 1)


def delete(installation: Installation, name: str) -> None:
    installation.kinesis().delete_stream(StreamName=name)
    selector = f"--selector=anabranch.dev/stream={name}"
    installation.until("its shards are deleted", lambda: not installation.get("shards", selector)["items"])


@pytest.mark.nightly
def test_only_written_values_change_an_adopted_stream(installation: Installation) -> None:
    name = "adopted"
    create(installation, name)
    sync(installation, name, retention="7d")
    sent = put(installation, name, 20)
    installation.until("it is retained", lambda: installation.get("datastream", name)["spec"]["deletionPolicy"] == "Retain")
    installation.kinesis().update_shard_count(StreamName=name, TargetShardCount=2, ScalingType="UNIFORM_SCALING")
    installation.until_gateways_know(name, 2)
    listed = shards(installation, name)
    assert installation.get("datastream", name)["spec"]["shards"] == 1
    with pytest.raises(KubectlError, match="spec.retention is missing"):
        sync(installation, name)

    installation.kubectl("delete", "datastream", name, "--cascade=foreground", "--timeout=60s")
    sync(installation, name)
    installation.until("it waits", lambda: "their retention is 168h" in installation.condition(name, "Valid").get("message", ""))
    sync(installation, name, retention="7d")
    until_serves(installation, name, listed, sent)

    # A forced apply answers the rejection by deleting the object. It waits for the finalizer only with a timeout.
    installation.kubectl("apply", "--filename=-", stdin=manifest(name, retention="7d"))
    installation.kubectl("apply", "--filename=-", "--force", "--timeout=120s", stdin=manifest(name))
    installation.until("it waits", lambda: "their retention is 168h" in installation.condition(name, "Valid").get("message", ""))
    sync(installation, name, retention="7d")
    until_serves(installation, name, listed, sent)

    sync(installation, name, retention="48h")
    installation.until("it warns", lambda: "from 168h to 48h" in events(installation, name).get("RetentionShortened", ""))
    assert shards(installation, name) == listed
    delete(installation, name)


@pytest.mark.nightly
def test_a_prune_keeps_the_records_without_the_operator_and_delete_stream_does_not(installation: Installation) -> None:
    for name in ("pruned", "unwanted"):
        create(installation, name)
    sent = put(installation, "pruned", 5)
    listed = shards(installation, "pruned")
    with without_operator(installation):
        sync(installation, "unwanted")
        sync(installation, "pruned")
        installation.kubectl("delete", "datastream", "pruned", "--wait=false")
    installation.kubectl("wait", "--for=delete", "--timeout=120s", "datastream/pruned")
    sync(installation, "pruned")
    until_serves(installation, "pruned", listed, sent)
    for name in ("pruned", "unwanted"):
        delete(installation, name)
