"""`kubectl anabranch`, and the console of a gateway with Kubernetes tokens."""

from __future__ import annotations

import base64
import http.client
import json
import os
import subprocess
import tarfile
from pathlib import Path

import pytest

from e2e.installation import Installation
from harness.server import binary

ROLE = {
    "apiVersion": "rbac.authorization.k8s.io/v1",
    "kind": "Role",
    "metadata": {"name": "stream-viewer"},
    "rules": [{"apiGroups": ["anabranch.dev"], "resources": ["datastreams"], "verbs": ["get", "list"]}],
}


@pytest.fixture
def plugin(installation: Installation, tmp_path: Path):
    """Runs `kubectl anabranch` as a user does."""
    (tmp_path / "kubectl-anabranch").symlink_to(binary())
    kubectl = installation.cluster.kubectl
    environment = {**os.environ, "PATH": f"{tmp_path}:{kubectl.program.parent}:{os.environ['PATH']}"}
    environment["KUBECONFIG"] = str(kubectl.kubeconfig)

    def run(*arguments: str) -> str:
        command = ["kubectl", "anabranch", *arguments, "-n", installation.namespace]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done.stderr
        return done.stdout

    return run


def call(address: str, operation: str, body: dict, cookie: str = "") -> tuple[int, dict, str]:
    connection = http.client.HTTPConnection(address, 9567, timeout=30)
    headers = {"x-console": "1", "content-type": "application/json", "cookie": cookie}
    connection.request("POST", f"/console/api/{operation}", json.dumps(body), headers)
    response = connection.getresponse()
    cookie = (response.getheader("set-cookie") or "").split(";")[0]
    return response.status, json.loads(response.read() or "{}"), cookie


@pytest.mark.nightly
@pytest.mark.every_night
def test_the_plugin_shows_and_changes_the_streams_of_a_namespace(installation: Installation, plugin) -> None:
    installation.stream("shown", 1)
    installation.kinesis().put_record(StreamName="shown", PartitionKey="k", Data=b"hello")
    assert "shown" in plugin("status")
    assert plugin("records", "shown").endswith("k\thello\n")
    plugin("reshard", "shown", "--to", "2")
    installation.until("two shards", lambda: installation.has_shards("shown", 2))
    installation.until("the gateway knows them", lambda: "2 shards" in plugin("status", "shown"))


@pytest.mark.nightly
def test_the_plugin_applies_and_deletes_manifests(installation: Installation, plugin, tmp_path: Path) -> None:
    plugin("streams", "create", "source", "--retention", "2d")
    common = {"apiVersion": "anabranch.dev/v1alpha1", "metadata": {"name": "applied"}}
    queue = common | {"kind": "Queue", "spec": {"stream": "source"}}
    pipe = common | {"kind": "Pipe", "spec": {"stream": "source", "paused": True, "to": {"stream": {"name": "copy"}}}}
    file = tmp_path / "all.yaml"
    file.write_text("\n---\n".join([plugin("streams", "get", "source"), json.dumps(queue), json.dumps(pipe)]))
    applied = plugin("apply", "-f", str(file)).splitlines()
    assert applied == ["datastream/source unchanged", "queue/applied created", "pipe.anabranch.dev/applied created"]
    assert installation.get("pipe", "applied")["spec"]["paused"]
    assert "queue/applied deleted" in plugin("delete", "-f", str(file))
    assert "source" not in plugin("streams")


def test_a_kubernetes_token_allows_what_its_roles_allow(installation: Installation) -> None:
    installation.stream("viewed", 2)
    installation.kubectl("create", "serviceaccount", "viewer")
    installation.cluster.kubectl.apply(json.dumps(ROLE), "--namespace", installation.namespace)
    account = f"{installation.namespace}:viewer"
    installation.kubectl("create", "rolebinding", "viewer", "--role=stream-viewer", f"--serviceaccount={account}")
    token = installation.kubectl("create", "token", "viewer").strip()
    first, second = (pod["status"]["podIP"] for pod in installation.gateways())
    status, session, cookie = call(first, "session", {"Token": token})
    assert status == 200 and session["User"].endswith(".viewer"), session
    # The session is valid at each gateway.
    status, details, _ = call(second, "DescribeStreamStatus", {"StreamName": "viewed"}, cookie)
    assert status == 200 and details["Allowed"] == ["ListStreamConsumers"] and len(details["Shards"]) == 2
    status, error, _ = call(first, "SearchRecords", {"StreamName": "viewed"}, cookie)
    assert (status, error["__type"]) == (400, "AccessDeniedException")
    assert call(first, "session", {"Token": "wrong"})[0] == 400


@pytest.mark.nightly
@pytest.mark.every_night
def test_the_load_of_a_shard_is_known_although_its_leader_changes(installation: Installation) -> None:
    installation.stream("loaded", 1, replication={"factor": 3})
    secret = installation.get("secret", "anabranch-credentials")["data"]
    address = installation.gateways()[0]["status"]["podIP"]
    kinesis = installation.kinesis()
    key = {name: base64.b64decode(secret[name]).decode() for name in ("accessKeyId", "secretAccessKey")}
    body = {"AccessKeyId": key["accessKeyId"], "SecretAccessKey": key["secretAccessKey"]}
    cookie = call(address, "session", body)[2]

    def written() -> int:
        _, history, _ = call(address, "DescribeStreamHistory", {"StreamName": "loaded"}, cookie)
        return sum(value or 0 for value in history["Shards"][0]["IncomingBytes"])

    def put() -> None:
        """Without a leader, all records can fail in a call that succeeds, and no SDK repeats that."""
        request = {"StreamName": "loaded", "Records": [{"Data": b"x" * 1000, "PartitionKey": "k"}] * 400}
        installation.until("records are accepted", lambda: kinesis.put_records(**request)["FailedRecordCount"] < 400)

    def leader() -> str | None:
        _, shard, _ = call(address, "DescribeShardStatus", {"StreamName": "loaded", "ShardId": "shardId-000000000000"}, cookie)
        return next((it["PodName"] for it in shard["Replicas"] if it["IsLeader"]), None)

    def leader_after_deleting(pod: str) -> str | None:
        installation.kubectl("delete", "pod", pod)
        put()
        return leader()

    put()
    before = installation.until("the load is known", written)
    first = installation.until("the leader is known", leader)
    # The operator returns the leadership to the pod a few seconds after its start. A busy machine can miss these seconds.
    installation.until("another replica leads", lambda: leader_after_deleting(first) not in (first, None))
    installation.until("both loads are known", lambda: written() > before)


@pytest.mark.nightly
def test_a_support_bundle_has_the_status_the_logs_and_the_objects(plugin, tmp_path: Path):
    plugin("support-bundle", "--file", str(tmp_path / "bundle.tar.gz"))
    with tarfile.open(tmp_path / "bundle.tar.gz") as archive:
        sizes = {member.name.removeprefix("anabranch-support/"): member.size for member in archive}
    assert {"status/streams.json", "objects/pods.json", "objects/shardpools.json", "events.json"} <= set(sizes)
    assert any(name.startswith("logs/") and "gateway" in name and size > 100 for name, size in sizes.items()), sizes
