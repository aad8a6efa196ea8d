"""A real API server rejects the losses of records that nobody has written, and warns of the others."""

from __future__ import annotations

import json
import os
import subprocess
import uuid
from collections.abc import Iterator

import pytest
from places import CHART, KUBERNETES

from cluster.kubectl import Kubectl

NAMESPACE = "kept-records"
ENCRYPTED = {"encryption": {"keyId": "default"}}
TOOLS = {"client-side": (), "server-side": ("--server-side", "--force-conflicts", "--field-manager=kustomize-controller")}


class Applied:
    """An object that one tool applies. Each request returns its errors and warnings."""

    def __init__(self, kubectl: Kubectl, tool: str, spec: dict, kind: str = "DataStream") -> None:
        self.kubectl = kubectl
        self.tool = tool
        self.kind = kind
        self.name = f"object-{uuid.uuid4().hex[:8]}"
        assert self.apply(spec) == ""
        if kind == "DataStream":
            self.patch({"status": {"streamUid": "1"}}, "--subresource=status")

    def request(self, *arguments: str, stdin: str | None = None) -> str:
        command = [self.kubectl.program, "--kubeconfig", self.kubectl.kubeconfig, f"--namespace={NAMESPACE}", *arguments]
        return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=120).stderr

    def manifest(self, spec: dict) -> str:
        whole = {"shards": 1, **spec} if self.kind == "DataStream" else spec
        metadata = {"name": self.name}
        return json.dumps({"apiVersion": "anabranch.dev/v1alpha1", "kind": self.kind, "metadata": metadata, "spec": whole})

    def apply(self, spec: dict, *flags: str) -> str:
        return self.request("apply", "--filename=-", *TOOLS[self.tool], *flags, stdin=self.manifest(spec))

    def patch(self, patch: dict, *flags: str) -> str:
        return self.request("patch", self.kind, self.name, "--type=merge", f"--patch={json.dumps(patch)}", *flags)

    def spec(self) -> dict:
        return self.kubectl.get(self.kind, self.name, f"--namespace={NAMESPACE}")["spec"]


def render(template: str) -> str:
    command = [os.environ["HELM"], "template", "anabranch", CHART, f"--namespace={NAMESPACE}", f"--kube-version={KUBERNETES}"]
    return subprocess.check_output([*command, f"--show-only=templates/{template}"], text=True)


@pytest.fixture(scope="module", autouse=True)
def policies(kubectl: Kubectl) -> Iterator[None]:
    rendered = render("records-policy.yaml")
    kubectl("create", "namespace", NAMESPACE)
    kubectl.apply(rendered)
    probe = Applied(kubectl, "server-side", ENCRYPTED)
    kubectl.until("one policy denies", lambda: "denied" in probe.apply({}, "--dry-run=server"))
    kubectl.until("the other warns", lambda: probe.apply({**ENCRYPTED, "durability": "Memory"}, "--dry-run=server"))
    yield
    kubectl("delete", "--filename=-", stdin=rendered)


@pytest.mark.parametrize("tool", TOOLS)
def test_a_sync_does_not_take_back_an_extended_retention(kubectl: Kubectl, tool: str) -> None:
    stream = Applied(kubectl, tool, {"retention": "1d 720 min"})
    assert stream.patch({"spec": {"retention": "7d"}}) == ""
    assert "older than 36 hours: write retention: 7d" in stream.apply({"retention": "1d 720 min"})
    assert stream.spec()["retention"] == "7d"
    assert stream.apply({"retention": "7d"}) == ""
    assert "falls from 168h to 48h" in stream.apply({"retention": "48h"})
    assert stream.spec()["retention"] == "48h"
    stream.patch({"spec": {"retention": "25h"}}, "--field-manager=anabranch")
    assert stream.spec()["retention"] == "25h"


@pytest.mark.parametrize("tool", TOOLS)
def test_a_dropped_line_does_not_stop_the_encryption(kubectl: Kubectl, tool: str) -> None:
    stream = Applied(kubectl, tool, ENCRYPTED)
    assert "spec.encryption is missing" in stream.apply({})
    if tool == "client-side":
        assert stream.apply({"encryption": None}, "--dry-run=server").endswith("stored unencrypted\n")
    assert "stored unencrypted" in stream.patch({"spec": {"encryption": None}}, "--field-manager=anabranch")
    assert stream.apply({}) == ""
    assert "encryption" not in stream.spec()


def test_a_replacement_or_a_release_that_omits_a_field_changes_nothing(kubectl: Kubectl) -> None:
    """Helm 3 and Flux send a plain patch with `null` for each field that an upgrade or a rollback drops."""
    whole = {**ENCRYPTED, "retention": "7d"}
    stream = Applied(kubectl, "server-side", whole)
    before = stream.spec()
    for field in whole:
        rest = {name: value for name, value in whole.items() if name != field}
        assert f"spec.{field} is missing" in stream.request("replace", "--filename=-", stdin=stream.manifest(rest))
        for manager in ("helm", "helm-controller"):
            assert f"spec.{field} is missing" in stream.patch({"spec": {field: None}}, f"--field-manager={manager}")
    assert stream.spec() == before
    assert "stored unencrypted" in stream.patch({"spec": {"encryption": None}})


def test_a_forced_apply_does_not_answer_a_denial_by_deleting_the_stream(kubectl: Kubectl) -> None:
    stream = Applied(kubectl, "client-side", {**ENCRYPTED, "retention": "48h"})
    stream.patch({"spec": {"retention": "7d"}})
    before = stream.spec()
    for spec in ({**ENCRYPTED, "retention": "48h"}, {"retention": "7d"}):
        assert "denied" in stream.apply(spec, "--force")
        assert stream.spec() == before


def test_only_someone_who_may_delete_a_stream_writes_its_purge(kubectl: Kubectl) -> None:
    here = f"--namespace={NAMESPACE}"
    for template in ("gateway/rbac.yaml", "operator/rbac.yaml"):
        kubectl("apply", here, "--filename=-", stdin=render(template))
    kubectl("create", "role", "editor", here, "--verb=get,create,patch", "--resource=datastreams.anabranch.dev")
    kubectl("create", "rolebinding", "editor", here, "--role=editor", "--user=editor")
    gateway, operator = (f"--as=system:serviceaccount:{NAMESPACE}:anabranch-{it}" for it in ("gateway", "operator"))
    editor = "--as=editor"
    stream = Applied(kubectl, "server-side", {})

    def annotate(who: str, name: str, value: str | None) -> str:
        return stream.patch({"metadata": {"annotations": {f"anabranch.dev/{name}": value}}}, who)

    kubectl.until("the roles apply", lambda: not any(annotate(who, "note", "a") for who in (gateway, operator, editor)))
    for value in ("first", "second"):
        assert "permission to delete" in annotate(editor, "purge", value)
        assert annotate(gateway, "purge", value) == ""
    assert annotate(operator, "note", "b") == annotate(editor, "note", "c") == annotate(editor, "purge", None) == ""

    def create(annotations: dict) -> str:
        metadata = {"name": "copy", "annotations": annotations}
        manifest = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": metadata, "spec": {"shards": 1}}
        return stream.request("create", "--filename=-", "--dry-run=server", editor, stdin=json.dumps(manifest))

    assert create({}) == ""
    assert "permission to delete" in create({"anabranch.dev/purge": "first"})


def test_each_weaker_setting_is_applied_with_a_warning(kubectl: Kubectl) -> None:
    strong = {"resourcePolicy": {"Statement": []}}
    weak = {"replication": {"factor": 1}, "durability": "Memory", "deletionPolicy": "Delete"}
    stream = Applied(kubectl, "server-side", strong)
    warnings = stream.apply(weak)
    assert all(it in warnings for it in ("from 3 to 1", "power loss", "policy is removed", "deletes all its records")), warnings
    assert stream.apply(weak) == stream.apply(strong) == stream.request("delete", "datastream", stream.name) == ""


def test_a_deletion_says_what_a_consumer_loses(kubectl: Kubectl) -> None:
    queue = Applied(kubectl, "server-side", {"stream": "orders"}, "Queue")
    queue.patch({"status": {"visible": 7, "dead": 2}}, "--subresource=status")
    assert "visible: 7, dead: 2" in queue.request("delete", "queue", queue.name)
    pipe = Applied(kubectl, "server-side", {"stream": "orders", "to": {"stream": {"name": "copy"}}}, "Pipe")
    assert "loses its position (lag: unknown)" in pipe.request("delete", "pipe", pipe.name)
