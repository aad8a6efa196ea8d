"""The console allows the holder of a Kubernetes token what a real API server allows."""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterator
from types import SimpleNamespace

import pytest
import yaml

from dashboards.installation import ApiServer, Installation
from harness.console import Console
from harness.ports import listens
from harness.waiting import eventually


def manifest(kind: str, name: str, **spec: object) -> dict:
    return {"apiVersion": "anabranch.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}


SMALL = {"shards": 1, "pool": "shared", "replication": {"factor": 1}}
OBJECTS = [
    manifest("DataStream", "orders", **SMALL),
    manifest("DataStream", "europe", streamName="orders-eu", **SMALL),
    manifest("Queue", "billing", stream="orders"),
    manifest("Queue", "shipping", stream="orders"),
    manifest("StreamConsumer", "audit", stream="orders"),
    manifest("StreamConsumer", "audit-2", stream="orders"),
]


@pytest.fixture(scope="module")
def installation() -> Iterator[Installation]:
    with ApiServer() as api:
        installation = Installation(api)
        installation.start("")
        installation.apply(yaml.safe_dump_all(OBJECTS))
        installation.wait_ready("datastreams", "--all")
        installation.start_gateway("--console=on")
        eventually(lambda: listens(installation.port), what="the gateway")
        yield installation


def rule(resource: str, verb: str, *names: str) -> dict:
    return {"apiGroups": ["anabranch.dev"], "resources": [resource], "verbs": [verb], "resourceNames": names}


def sign_in(installation: Installation, token: str) -> Console:
    console = Console(SimpleNamespace(admin_port=installation.admin_ports["gateway"]))
    console.call("session", Token=token)
    return console


def user_with(installation: Installation, *rules: dict) -> Console:
    return sign_in(installation, token_with(installation, *rules))


def token_with(installation: Installation, *rules: dict) -> str:
    name = f"user-{secrets.token_hex(4)}"
    here = f"--namespace={installation.namespace}"
    account = f"{installation.namespace}:{name}"
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": name}, "rules": rules}
    installation.apply(json.dumps(role))
    installation.kubectl("create", "serviceaccount", name, here)
    installation.kubectl("create", "rolebinding", name, f"--role={name}", f"--serviceaccount={account}", here)
    question = ("auth", "can-i", "--list", f"--as=system:serviceaccount:{account}", here)
    installation.kubectl.until("the Role is in effect", lambda: "anabranch.dev" in installation.kubectl(*question))
    return installation.kubectl("create", "token", name, here).strip()


def may(console: Console, operation: str, **body: object) -> bool:
    status, output = console.request("POST", operation, body)
    assert status == 200 or output["__type"] == "AccessDeniedException", output
    return status == 200


def editable(console: Console) -> set[str]:
    tagged = [it | {"spec": it["spec"] | {"tags": {"team": "shop"}}} for it in OBJECTS]
    return {it["metadata"]["name"] for it in tagged if may(console, "ApplyManifests", Manifests=[it], DryRun=True)}


@pytest.mark.parametrize(
    ("granted", "expected"),
    [
        (rule("datastreams", "update"), {"orders", "europe"}),
        (rule("datastreams", "patch", "europe"), {"europe"}),
        (rule("datastreams", "update", "orders-eu", "*"), set()),
        (rule("datastreams/status", "update", "orders"), set()),
        (rule("queues", "update"), {"billing", "shipping"}),
        (rule("*", "*", "billing", "audit"), {"billing", "audit"}),
    ],
)
def test_a_role_edits_only_its_objects(installation: Installation, granted: dict, expected: set[str]) -> None:
    console = user_with(installation, rule("datastreams", "get"), granted)
    assert editable(console) == expected
    assert not may(console, "UpdateAccountSettings", MinimumThroughputBillingCommitment={"Status": "ENABLED"})


@pytest.mark.parametrize("name", ["europe", "orders-eu"])
def test_records_are_named_by_their_object_or_their_stream(installation: Installation, name: str) -> None:
    console = user_with(installation, rule("*/records", "get", name))
    assert may(console, "SearchRecords", StreamName="orders-eu")
    assert not may(console, "SearchRecords", StreamName="orders")


def test_permissions_that_no_rule_lists_count(installation: Installation) -> None:
    """The group system:masters needs no binding, like a user whom a webhook authorizes."""
    installation.kubectl("delete", "clusterrolebinding", "cluster-admin")
    installation.kubectl.until("the rule is gone", lambda: "*.*" not in installation.kubectl("auth", "can-i", "--list"))
    token = yaml.safe_load(installation.kubectl.kubeconfig.read_text())["users"][0]["user"]["token"]
    assert editable(sign_in(installation, token)) == {it["metadata"]["name"] for it in OBJECTS}
