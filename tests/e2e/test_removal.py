"""Deleting a stream, a pool, the release or the namespace finishes, and takes nothing else with it."""

from __future__ import annotations

import json

import pytest

from cluster.kubectl import KubectlError
from e2e.installation import Installation, Load, make_namespace, release
from e2e.test_recovery import without_operator

pytestmark = pytest.mark.nightly

FINALIZER = "anabranch.dev/records"


def uid(installation: Installation, kind: str, name: str) -> str:
    return installation.get(kind, name)["metadata"]["uid"]


def finalizers(installation: Installation) -> list[str]:
    return [name for it in installation.get("datastreams")["items"] for name in it["metadata"].get("finalizers", [])]


def test_a_stream_does_not_take_over_a_pool_with_its_name(installation: Installation) -> None:
    before = installation.get("shardpool", "shared")
    installation.apply("DataStream", "shared", {"shards": 1, "replication": {"factor": 1}})
    installation.until("it is refused", lambda: installation.condition("shared", "Valid").get("status") == "False")
    assert "pool: shared" in installation.condition("shared", "Valid")["message"]
    after = installation.get("shardpool", "shared")
    assert after["spec"] == before["spec"] and "ownerReferences" not in after["metadata"]
    installation.kubectl("delete", "datastream", "shared", "--timeout=30s")
    assert uid(installation, "shardpool", "shared") == before["metadata"]["uid"]


def test_a_pool_in_use_outlives_its_stream_and_cannot_be_deleted(installation: Installation) -> None:
    installation.stream("host", 1)
    installation.stream("guest", 1, pool="host")
    pod = uid(installation, "pod", "host-shards-0")
    with Load(installation, "guest") as load:
        installation.kubectl("delete", "datastream", "host", "--timeout=30s")
        installation.until("one stream is left", lambda: installation.get("shardpool", "host")["status"]["streams"] == 1)
        with pytest.raises(KubectlError, match="streams use this ShardPool"):
            installation.kubectl("delete", "shardpool", "host")
    load.check()
    assert uid(installation, "pod", "host-shards-0") == pod
    installation.kubectl("annotate", "shardpool", "host", "anabranch.dev/allow-deletion=true")
    installation.kubectl("delete", "shardpool", "host")
    installation.until("it is said", lambda: installation.condition("guest", "Valid")["reason"] == "ReferenceNotFound")


@pytest.mark.parametrize("name", ["orders.v1", "2024-orders", "long-" * 12 + "end"])
def test_a_name_that_no_service_can_have_gets_its_pods(installation: Installation, name: str) -> None:
    installation.stream(name, 1)
    installation.kinesis().put_record(StreamName=name, PartitionKey="k", Data=b"x")
    assert [data for _, data in installation.records(name)["k"]] == ["x"]


def test_an_error_of_the_operator_reaches_the_stream(installation: Installation) -> None:
    """A Service with an address is in the way of the pool's headless one."""
    installation.kubectl("create", "service", "clusterip", "hindered-shards", "--tcp=80")
    installation.apply("DataStream", "hindered", {"shards": 1, "replication": {"factor": 1}})
    installation.until("it is said", lambda: installation.condition("hindered", "Reconciled").get("reason") == "ReconcileFailed")
    assert "ShardPool hindered: apply the Service" in installation.condition("hindered", "Reconciled")["message"]
    installation.kubectl("delete", "service", "hindered-shards")
    installation.stream("hindered", 1)
    installation.kubectl("wait", "--for=condition=Reconciled", "datastream/hindered")


def test_a_claim_that_cannot_be_annotated_reaches_the_pool_and_its_stream(installation: Installation) -> None:
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["persistentvolumeclaims"]}
    check = "object.metadata.name != 'data-unlisted-shards-0' || !('anabranch.dev/streams' in object.metadata.annotations)"
    policy = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": check, "message": "no annotations"}]}
    specs = {
        "ValidatingAdmissionPolicy": policy,
        "ValidatingAdmissionPolicyBinding": {"policyName": "unlisted", "validationActions": ["Deny"]},
    }
    for kind, spec in specs.items():
        document = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": "unlisted"}, "spec": spec}
        installation.cluster.kubectl.apply(json.dumps(document))
    try:
        installation.stream("unlisted", 1)
        installation.until("it is said", lambda: installation.condition("unlisted", "Reconciled")["status"] == "False")
        message = installation.condition("unlisted", "Reconciled")["message"]
        assert message.startswith("ShardPool unlisted: listing the streams on a claim failed") and "no annotations" in message
    finally:
        installation.cluster.kubectl("delete", ",".join(specs), "unlisted")
    installation.kubectl("wait", "--for=condition=Reconciled", "datastream/unlisted")


def with_streams(installation: Installation, namespace: str, *values: str) -> Installation:
    """Another installation, with a stream of each deletion policy."""
    make_namespace(installation.cluster, namespace)
    other = release(installation.cluster, namespace, *values)
    other.stream("kept", 1, pool="shared")
    other.stream("dropped", 1, pool="shared", deletionPolicy="Delete")
    other.kinesis().put_record(StreamName="kept", PartitionKey="k", Data=b"x")
    return other


def uninstall(installation: Installation) -> None:
    done = installation.run_helm("uninstall")
    assert done.returncode == 0, done.stderr
    installation.until("the finalizers are removed", lambda: finalizers(installation) == [], 30)
    installation.until("no budget can block a drain", lambda: not installation.get("poddisruptionbudgets")["items"], 30)


def test_a_release_is_uninstalled_and_installed_again(installation: Installation) -> None:
    """With the commands of docs/operate/uninstall.md."""
    other = with_streams(installation, "reinstalled")
    before = other.records("kept")
    uninstall(other)
    other.kubectl("delete", "pod", "shared-shards-0")
    other.until_rolled_out("shared")
    other = release(installation.cluster, "reinstalled")
    other.until("the finalizers are back", lambda: finalizers(other) == [FINALIZER] * 2)
    other.until("the budget is back", lambda: other.get("pdb", "--selector", "anabranch.dev/pool=shared")["items"])
    assert other.records("kept") == before
    uninstall(other)
    installation.cluster.kubectl("delete", "namespace", "reinstalled", "--timeout=90s")


def test_a_namespace_is_deleted_and_a_retained_volume_stays(installation: Installation) -> None:
    other, kubectl = with_streams(installation, "deleted"), installation.cluster.kubectl
    volume = other.get("pvc", "data-shared-shards-0")["spec"]["volumeName"]
    kubectl("patch", "pv", volume, "--patch", json.dumps({"spec": {"persistentVolumeReclaimPolicy": "Retain"}}))
    kubectl("delete", "namespace", "deleted", "--timeout=90s")
    other.until("the volume is released", lambda: kubectl.get("pv", volume)["status"]["phase"] == "Released")


def test_an_operator_that_cannot_start_says_so(installation: Installation) -> None:
    other = with_streams(installation, "stalled")
    with without_operator(other):
        other.kubectl("delete", "secret", "anabranch-internal-tls")
    other.kubectl("wait", "--for=condition=Reconciled=False", "--timeout=60s", "datastream/kept", "shardpool/shared")
    assert "Secret anabranch-internal-tls does not exist" in other.condition("kept", "Reconciled")["message"]
    other.upgrade("gateway.replicas=1")
    other.kubectl("wait", "--for=condition=Reconciled", "--timeout=120s", "datastream/kept", "shardpool/shared")
    installation.cluster.kubectl("delete", "namespace", "stalled", "--wait=false")


def test_a_rollback_across_a_larger_size_keeps_the_larger_volumes(installation: Installation) -> None:
    def sizes() -> tuple[str, str]:
        template = installation.get("statefulset", "shared-shards")["spec"]["volumeClaimTemplates"][0]
        claim = installation.get("pvc", "data-shared-shards-0")
        return template["spec"]["resources"]["requests"]["storage"], claim["status"]["capacity"]["storage"]

    installation.until_rolled_out("shared")
    size, pod = sizes()[0], uid(installation, "pod", "shared-shards-0")
    installation.upgrade("pool.storage.size=11Gi")
    installation.until("the volume has grown", lambda: sizes() == ("11Gi", "11Gi"))
    done = installation.run_helm("rollback")
    assert done.returncode == 0, done.stderr
    installation.until("new volumes are as before", lambda: sizes() == (size, "11Gi"))
    installation.until_rolled_out("shared")
    conditions = {it["type"]: it["message"] for it in installation.get("shardpool", "shared")["status"]["conditions"]}
    assert "volumes never shrink" in conditions["Degraded"]
    assert uid(installation, "pod", "shared-shards-0") == pod
