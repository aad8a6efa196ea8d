"""The installation of docs/deploy/production.md, with the commands of that page, an arbitrary user ID and pod templates."""

from __future__ import annotations

import http.client
import json
import os
import re
import socket
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster import binaries
from e2e import function_image
from e2e.installation import CHART, Installation
from e2e.test_internal_tls import answers_plain
from e2e.test_workload_identity import blocks
from harness.cluster import Cluster
from harness.server import binary

pytestmark = pytest.mark.nightly
NAMESPACE = "streams"
HOST = f"anabranch.{NAMESPACE}.svc"
USER = 1000680000
SMALL = {"requests": {"cpu": 0.01, "memory": "32Mi"}}
VALUES = {
    "image": {"pullPolicy": "Never"},
    "podUser": USER,
    "commonLabels": {"team": "shop"},
    "operator": {"resources": SMALL},
    "gateway": {"resources": SMALL},
    "worker": {"resources": SMALL, "serviceAccountName": "own-worker"},
    "pool": {"resources": SMALL, "serviceAccountName": "own-shard", "storage": {"size": "1Gi"}},
    "defaultResources": {"function": SMALL},
}


def shell(installation: Installation, directory: Path, script: str) -> str:
    environment = {**os.environ, "KUBECONFIG": str(installation.cluster.kubectl.kubeconfig)}
    environment["PATH"] = f"{directory}:{binaries.helm().parent}:{installation.cluster.programs}:{os.environ['PATH']}"
    done = subprocess.run(["bash", "-ec", script], cwd=directory, env=environment, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def production(cluster: Cluster, tmp_path: Path) -> Iterator[Installation]:
    """The installation of all stories has loaded the image."""
    prepare, install = (re.sub(r"^\$ ", "", it, flags=re.MULTILINE) for it in blocks("deploy/production.md", "console"))
    (tmp_path / "charts").symlink_to(CHART.parent)
    (tmp_path / "kubectl-anabranch").symlink_to(binary())
    (tmp_path / "my-values.yaml").write_text(json.dumps(VALUES))
    installation = Installation(cluster, NAMESPACE, [])
    shell(installation, tmp_path, prepare)
    cluster.kubectl("label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
    for account in ("own-worker", "own-shard", "score"):
        installation.kubectl("create", "serviceaccount", account)
    shell(installation, tmp_path, install)
    yield installation
    cluster.kubectl("delete", "namespace", NAMESPACE, "--wait=false")


def pods(installation: Installation, component: str) -> list[dict]:
    return installation.get("pods", "--selector", f"app.kubernetes.io/component={component}")["items"]


def status(address: str, port: int, path: str, ca: Path | None = None) -> int:
    connection = http.client.HTTPConnection(HOST, port, timeout=10)
    connection.sock = socket.create_connection((address, port), timeout=10)
    if ca:
        connection.sock = ssl.create_default_context(cafile=ca).wrap_socket(connection.sock, server_hostname=HOST)
    try:
        connection.request("GET", path)
        return connection.getresponse().status
    finally:
        connection.close()


def check_only_tls(production: Installation, ca: Path) -> None:
    assert [port["port"] for port in production.get("service", "anabranch")["spec"]["ports"]] == [443]
    address = production.gateways()[0]["status"]["podIP"]
    with pytest.raises(ConnectionRefusedError):
        status(address, 4567, "/")
    assert status(address, 9567, "/metrics") == 200
    assert status(address, 9567, "/console/") == status(address, 9567, "/console/api/session") == 404
    assert status(address, 9568, "/console/", ca) == 200


def check_function(production: Installation, directory: Path) -> None:
    """The plugin puts a record, and a worker reads it over TLS."""
    production.cluster.load_image("function", function_image.build)
    production.stream("payments", 1, pool="shared", replication={"factor": 3})
    production.kubectl("create", "secret", "generic", "database", "--from-literal=PASSWORD=secret")
    template = {
        "labels": {"tier": "scoring"},
        "serviceAccountName": "score",
        "volumes": [{"name": "id", "serviceAccountToken": {"audience": "sts.amazonaws.com"}}],
        "volumeMounts": [{"name": "id", "mountPath": "/id"}],
    }
    sources = [{"secretRef": {"name": "database"}}]
    function = {"image": function_image.NAME, "args": ["app.handler"], "envFrom": sources, "podTemplate": template}
    production.pipe("score", {"stream": "payments", "to": {"function": function}})
    shell(production, directory, f"kubectl anabranch -n {NAMESPACE} put payments hello --key k")
    (pod, *_) = production.until("the function runs", lambda: [it for it in pods(production, "function") if is_running(it)], 120)
    where = (pod["metadata"]["name"], "--container", "function")
    production.until("the record arrives", lambda: "processed hello" in production.kubectl("logs", *where), 120)
    program = "import os; print(os.getuid(), os.environ['PASSWORD'], open('/id/token').read().count('.'))"
    seen = production.cluster.kubectl("exec", f"--namespace={NAMESPACE}", *where, "--", "/usr/bin/python3", "-c", program)
    assert seen.split() == [str(USER), "secret", "2"]
    assert pod["metadata"]["labels"].items() >= {"tier": "scoring", "team": "shop"}.items()
    assert pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] == "10m"


def is_running(pod: dict) -> bool:
    return pod["status"]["phase"] == "Running"


def check_spread(production: Installation) -> None:
    shards = pods(production, "shard")
    assert len(set(production.zones("shared").values())) == 3
    for pod in shards:
        assert not answers_plain(pod["status"]["podIP"])
        assert (pod["spec"]["securityContext"]["runAsUser"], pod["spec"]["serviceAccountName"]) == (USER, "own-shard")


def check_roles(production: Installation) -> None:
    for role in ("view", "edit", "admin"):
        production.kubectl("create", "rolebinding", role, f"--clusterrole={role}", f"--user={role}-user")

    def may(role: str, verb: str, resource: str, subresource: str = "") -> bool:
        attributes = {"namespace": NAMESPACE, "group": "anabranch.dev", "verb": verb, "resource": resource}
        spec = {"user": f"{role}-user", "resourceAttributes": {**attributes, "subresource": subresource}}
        review = json.dumps({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec})
        return production.kubectl("create", "--filename=-", "--output=jsonpath={.status.allowed}", stdin=review) == "true"

    production.until("the bindings apply", lambda: may("admin", "create", "datastreams"))
    assert may("view", "list", "pipes") and may("edit", "list", "shards") and may("edit", "get", "datastreams", "records")
    assert not may("view", "create", "datastreams") and not may("view", "get", "datastreams", "records")
    assert not may("admin", "delete", "shards") and not may("admin", "patch", "datastreams", "status")


def test_the_production_values_give_a_working_installation(production: Installation, tmp_path: Path) -> None:
    check_only_tls(production, tmp_path / "server.crt")
    check_roles(production)
    check_function(production, tmp_path)
    check_spread(production)
