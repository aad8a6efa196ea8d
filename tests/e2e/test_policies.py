"""Everything that the chart, the operator and the gateways create meets required metadata, a quota and Pod Security.

The policy matches all kinds, so it also covers a kind that is added later.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.kubectl import KubectlError
from e2e import function_image, prometheus_image
from e2e.installation import Installation, load_image, make_namespace, release_with_kinds
from harness import kinesis as k
from harness.cluster import Cluster

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(900)]
NAMESPACE = "policies"
HERE = f"--namespace={NAMESPACE}"
RESOURCES = {"requests": {"cpu": "50m", "memory": "32Mi"}, "limits": {"cpu": "2", "memory": "1Gi"}}
VALUES = {
    "commonLabels": {"team": "shop"},
    "commonAnnotations": {"owner": "ann"},
    "defaultScheduling": {"nodeSelector": {"kubernetes.io/os": "linux"}},
    "defaultResources": dict.fromkeys(("shard", "function", "sidecar"), RESOURCES),
    **{component: {"resources": RESOURCES} for component in ("operator", "worker", "pool", "prometheus")},
    "gateway": {"resources": RESOURCES, "replicas": 1},
}
RULES = {
    "the label team is required": "object.metadata.?labels[?'team'].hasValue()",
    "the annotation owner is required": "object.metadata.?annotations[?'owner'].hasValue()",
    "a node selector is required": "request.resource.resource != 'pods' || has(object.spec.nodeSelector)",
    "this name is reserved": "request.?name.orValue('') != 'reserved'",
}
#: What Kubernetes, Helm and this test create for themselves.
FOREIGN = (
    "request.resource.resource in ['events', 'endpoints', 'endpointslices', 'resourcequotas']"
    " || request.?name.orValue('').matches('^(default|kube-root-ca.crt|sh.helm.release.*)$')"
)
FUNCTION = {"stream": "clicks", "to": {"function": {"image": function_image.NAME, "args": ["app.handler"]}}}


def policy() -> str:
    everything = {"apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*"], "operations": ["CREATE"], "scope": "Namespaced"}
    selector = {"matchLabels": {"kubernetes.io/metadata.name": NAMESPACE}}
    specs = {
        "ValidatingAdmissionPolicy": {
            "matchConstraints": {"resourceRules": [everything], "namespaceSelector": selector},
            "matchConditions": [{"name": "ours", "expression": f"!({FOREIGN})"}],
            "validations": [{"message": message, "expression": expression} for message, expression in RULES.items()],
        },
        "ValidatingAdmissionPolicyBinding": {"policyName": NAMESPACE, "validationActions": ["Deny"]},
    }
    head = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": NAMESPACE}}
    return "\n".join(json.dumps({**head, "kind": kind, "spec": spec}) for kind, spec in specs.items())


def add_quota(cluster: Cluster, name: str, *limits: str) -> None:
    cluster.kubectl("create", "quota", name, f"--hard={','.join(limits)}", HERE)

    def is_counted() -> bool:
        return len(cluster.kubectl.get("quota", name, HERE)["status"].get("used", {})) == len(limits)

    cluster.kubectl.until("the quota is counted", is_counted, 120)


@pytest.fixture(autouse=True)
def whole_again() -> None:
    """This story has an installation of its own."""


@pytest.fixture
def own(cluster: Cluster, tmp_path: Path) -> Iterator[Installation]:
    def is_enforced() -> bool:
        try:
            cluster.kubectl("create", "configmap", "bare", "--dry-run=server", HERE)
        except KubectlError as error:
            return "the label team is required" in str(error)
        return False

    load_image(cluster)
    cluster.load_image("function", function_image.build)
    cluster.load_image("prometheus", prometheus_image.build)
    make_namespace(cluster, NAMESPACE)
    cluster.kubectl.apply(policy())
    cluster.kubectl.until("the policy applies", is_enforced)
    add_quota(cluster, "compute", "requests.cpu=100", "limits.cpu=100", "requests.memory=100Gi", "limits.memory=100Gi")
    values = tmp_path / "values.json"
    values.write_text(json.dumps(VALUES))
    yield release_with_kinds(cluster, NAMESPACE, f"--values={values}", *(f"--set={it}" for it in prometheus_image.VALUES))
    cluster.kubectl("delete", "--filename=-", stdin=policy())
    cluster.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def apply(own: Installation, kind: str, name: str, spec: dict) -> None:
    metadata = {"name": name, "labels": VALUES["commonLabels"], "annotations": VALUES["commonAnnotations"]}
    document = {"apiVersion": "anabranch.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec}
    own.cluster.kubectl.apply(json.dumps(document), HERE)


def check_objects_of_the_api(own: Installation) -> None:
    kinesis = own.kinesis()
    kinesis.create_stream(StreamName="clicks", ShardCount=1)
    k.wait_active(kinesis, "clicks", 180)
    kinesis.register_stream_consumer(StreamARN=k.stream_arn("clicks"), ConsumerName="reader")
    kinesis.update_shard_count(StreamName="clicks", TargetShardCount=2, ScalingType="UNIFORM_SCALING")
    own.until("the stream is split", lambda: own.has_shards("clicks", 2), 120)
    kinesis.create_stream(StreamName="mails", StreamModeDetails={"StreamMode": "ON_DEMAND"})
    k.wait_active(kinesis, "mails", 120)
    kinesis.create_queue(QueueName="work", StreamConfigurationList=[{"StreamARN": k.stream_arn("mails")}])


def check_objects_of_the_operator(own: Installation) -> None:
    apply(own, "DataStream", "orders", {"replication": {"factor": 1}, "podTemplate": {"labels": {"team": "sales"}}})
    apply(own, "Pipe", "score", FUNCTION)
    own.kubectl("wait", "--for=condition=Ready", "--timeout=100s", "datastream/orders")
    kinds = "shardpools,statefulsets,services,poddisruptionbudgets,networkpolicies,persistentvolumeclaims,pods"
    assert len(own.get(kinds, "--selector=team=sales")["items"]) == len(kinds.split(","))

    def function_runs() -> bool:
        return any(it["status"]["phase"] == "Running" for it in own.get("pods", "--selector=anabranch.dev/pipe=score")["items"])

    own.until("the function runs", function_runs, 120)


def check_hooks_and_a_new_label(own: Installation) -> None:
    tested = subprocess.run([*own.helm, "test", "anabranch", "--timeout=3m"], capture_output=True, text=True)
    assert tested.returncode == 0, tested.stdout + tested.stderr
    own.upgrade("commonLabels.site=east")
    own.until("the claims have the new label", lambda: not own.get("pvc", "--selector=site!=east")["items"], 120)


def check_denials(own: Installation) -> None:
    kinesis = own.kinesis(attempts=1)
    with k.refused("LimitExceededException", contains="this name is reserved"):
        kinesis.create_stream(StreamName="reserved", ShardCount=1)
    add_quota(own.cluster, "full", "pods=0", "count/streamconsumers.anabranch.dev=0")
    with k.refused("LimitExceededException", contains="exceeded quota: full"):
        kinesis.register_stream_consumer(StreamARN=k.stream_arn("clicks"), ConsumerName="late")

    def names_quota(kind: str) -> bool:
        return "exceeded quota: full" in json.dumps(own.get(kind, "late").get("status", {}).get("conditions"))

    apply(own, "DataStream", "late", {"replication": {"factor": 1}})
    apply(own, "Pipe", "late", FUNCTION)
    for kind in ("pipe", "shardpool", "datastream"):
        own.until(f"the {kind} names the quota", lambda kind=kind: names_quota(kind), 120)
    own.kubectl("delete", "quota", "full")
    own.until("the stream starts", lambda: own.has_shards("late", 1), 240)
    own.until("the pipe recovers", lambda: not names_quota("pipe"), 240)


def test_an_installation_meets_the_policies_and_reports_what_they_deny(own: Installation) -> None:
    check_objects_of_the_api(own)
    check_objects_of_the_operator(own)
    check_denials(own)
    check_hooks_and_a_new_label(own)
