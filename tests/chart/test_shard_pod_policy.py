"""A real API server lets a team own streams and pools, but not the pod settings that reach beyond them."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest
import yaml
from places import DEFINITIONS
from test_chart import with_values
from test_pipe_policy import MANY, USERS, rule

from cluster.kubectl import Kubectl, KubectlError

HERE = "--namespace=stream-authors"
KINDS = ("DataStream", "ShardPool")
STREAMS = {"apiGroups": ["anabranch.dev"], "resources": ["datastreams", "shardpools"], "verbs": ["*"]}
ROLES = {
    "team": USERS["author"],
    "editor": [rule("create", "pods")],
    "operator": [{"apiGroups": ["apps"], "resources": ["statefulsets"], "verbs": ["create"]}],
}
#: Settings that the team may not make, each with a part of the message.
GUARDED = {
    "labels": ({"app": "shop"}, "sets labels"),
    "annotations": ({"inject": "true"}, "sets annotations"),
    "tolerations": ([{"operator": "Exists"}], "sets tolerations"),
    "priorityClassName": ("high", "sets priorityClassName"),
    "serviceAccountName": ("theirs", "run as theirs"),
    "imagePullSecrets": ([{"name": "theirs"}], "secrets/theirs"),
    "volumes": ([{"name": "a", "secret": {"secretName": "theirs"}}], "secrets/theirs"),
}
STORED = {field: value for field, (value, _) in GUARDED.items()}
ALLOWED = {
    "storage": {"size": "20Gi"},
    "resources": {"requests": {"cpu": "1"}},
    "shardsPerPod": 10,
    "topologySpread": "Required",
    "onePodPerNode": True,
    "requiredZones": 3,
    "nodeSelector": {"disk": "fast"},
    "affinity": {"nodeAffinity": {}},
    "serviceAccountName": "mine",
    "imagePullSecrets": [{"name": name} for name in MANY[:15]],
    "volumes": [{"name": "b", "configMap": {"name": "mine"}}],
    "volumeMounts": [{"name": "b", "mountPath": "/mnt/b"}],
}

pytestmark = pytest.mark.usefixtures("policy")
each_kind = pytest.mark.parametrize("kind", KINDS)


def manifest(kind: str, name: str, pods: dict) -> str:
    spec = {"podTemplate": pods} if kind == "DataStream" and pods else pods
    return json.dumps({"apiVersion": "anabranch.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})


def denial(kubectl: Kubectl, kind: str, pods: dict, name: str = "new", user: str = "team") -> str:
    try:
        kubectl("apply", "--filename=-", HERE, f"--as={user}", "--dry-run=server", stdin=manifest(kind, name, pods))
    except KubectlError as error:
        assert "denied request: the " in str(error), error
        return str(error).partition("denied request: ")[2]
    return ""


@pytest.fixture(scope="module")
def policy(kubectl: Kubectl) -> Iterator[None]:
    """The objects `stored` and `plain` are older than the policy."""
    kubectl("create", "namespace", "stream-authors")
    for user, rules in ROLES.items():
        role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": user}}
        kubectl.apply(json.dumps({**role, "rules": [STREAMS, *rules]}), HERE)
        kubectl("create", "rolebinding", user, f"--role={user}", f"--user={user}", HERE)
    for kind in KINDS:
        for name, pods in (("stored", STORED), ("plain", {})):
            kubectl("apply", "--filename=-", HERE, stdin=manifest(kind, name, pods))
    objects = yaml.safe_dump_all(it for it in with_values({}, HERE) if it["metadata"]["name"].endswith("-shard-pods"))
    kubectl.apply(objects)
    kubectl.until("the policy applies", lambda: denial(kubectl, "ShardPool", STORED))
    yield
    kubectl("delete", "--filename=-", stdin=objects)


@each_kind
def test_a_team_sizes_and_places_its_pods(kubectl: Kubectl, kind: str) -> None:
    of_pool = {"minReplicas": 3, "maxReplicas": 6, "disruptionBudget": "Enabled"} if kind == "ShardPool" else {}
    assert denial(kubectl, kind, {}) == denial(kubectl, kind, ALLOWED | of_pool) == ""
    if of_pool:
        (version,) = yaml.safe_load((DEFINITIONS / "shardpools.yaml").read_text())["spec"]["versions"]
        fields = version["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
        assert set(fields) == {*ALLOWED, *GUARDED, *of_pool, "replicas"}, "decide who may set the new field"


@each_kind
def test_other_settings_need_a_permission(kubectl: Kubectl, kind: str) -> None:
    for field, (value, message) in GUARDED.items():
        assert message in denial(kubectl, kind, {field: value})
    assert "sets labels" in denial(kubectl, kind, {"labels": {"a": "b"}}, "plain")
    assert [denial(kubectl, kind, STORED, user=user) for user in ("editor", "operator")] == ["", ""]


@each_kind
def test_only_what_an_edit_adds_is_checked(kubectl: Kubectl, kind: str) -> None:
    def edit(**fields: object) -> str:
        return denial(kubectl, kind, STORED | fields, "stored")

    assert edit(storage={"size": "20Gi"}, volumes=STORED["volumes"] + ALLOWED["volumes"]) == ""
    assert denial(kubectl, kind, {"shardsPerPod": 10}, "stored") == ""
    assert "sets annotations" in edit(annotations={"inject": "other"})
    assert "configmaps/theirs" in edit(volumes=[{"name": "c", "configMap": {"name": "theirs"}}])


def test_a_format_needs_the_permission_to_read_its_objects(kubectl: Kubectl) -> None:
    def with_format(schemas: str = "mine", **registry: object) -> str:
        settings = {"type": "Avro", "framing": "Confluent", "schemas": schemas, "registry": {"url": "https://r", **registry}}
        stream = json.loads(manifest("DataStream", "plain", {})) | {"spec": {"format": settings}}
        try:
            kubectl("apply", "--filename=-", HERE, "--as=team", "--dry-run=server", stdin=json.dumps(stream))
        except KubectlError as error:
            return str(error)
        return ""

    assert with_format(credentials="mine") == ""
    assert "configmaps/theirs" in with_format("theirs")
    assert "secrets/theirs" in with_format(credentials="theirs")
    assert "secrets/theirs" in with_format(tls={"ca": {"name": "theirs", "key": "ca"}})
    assert "secrets/theirs" in with_format(tls={"clientCertificate": "theirs"})
