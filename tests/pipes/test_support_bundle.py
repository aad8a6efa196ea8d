"""`anabranch support-bundle` collects what it can, lists the rest, and has no secret and no record."""

from __future__ import annotations

import base64
import hashlib
import json
import os
import subprocess
import sys
import tarfile
from pathlib import Path
from pipes.stand_ins import StandIn, manifests, put
from pipes.test_catalog import apply, create
from pipes.test_formats import listed

import pytest

from harness.server import Server, binary
from harness.waiting import eventually

SECRET = "plantedsecret"
CONTENT = "plantedcontent"
KEY = "plantedkey"
NUMBER = 471108154711
#: Prints the file that the first two words of its arguments name, and refuses all else.
KUBECTL = """#!{python} -IS
import pathlib, sys
words = [word for word in sys.argv[1:] if word not in ("-n", "--namespace", "shop")]
reply = pathlib.Path(__file__).with_name(" ".join(words[:2]).replace("/", " "))
if not reply.exists():
    sys.exit("Forbidden: {secret}")
print(reply.read_text(), flush=True)
"""


@pytest.fixture(scope="module")
def blocked():
    """A server with a pipe whose target rejects a record, and quotes it."""
    with Server() as server, StandIn(lambda _: (400, {}, f"bad record stream={CONTENT}")) as target:
        put(create(server, "orders"), "orders", {"card": CONTENT, "id": NUMBER}, key=KEY)
        headers = [{"name": "X-Plain", "value": SECRET}, {"name": "X-Token", "valueFrom": {"name": "chat", "key": "token"}}]
        webhook = {"url": f"{target.url}/{SECRET}?token={SECRET}", "headers": headers}
        spec = {"from": "TRIM_HORIZON", "filter": [{"data": {"id": [NUMBER]}}], "to": {"webhook": webhook}}
        apply(server, manifests({"orders": spec}, chat={"token": SECRET}))
        eventually(lambda: listed(server, "orders")["Blocked"], what="the blocked record", details=server.log)
        eventually(lambda: CONTENT in json.dumps(listed(server, "orders")), what="the quoted record")
        yield server


def collect(folder: Path, *arguments: str | Path, program: str | Path | None = None) -> dict[str, str]:
    """The files of a new bundle, after a search for all that was planted."""
    command = [program or binary(), "support-bundle", *arguments]
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "ANABRANCH_"))}
    done = subprocess.run(command, cwd=folder, env={**inherited, "PATH": str(folder)}, capture_output=True, text=True, timeout=90)
    assert done.returncode == 0, done.stderr
    path = folder / done.stdout.strip()
    assert path.stat().st_mode & 0o077 == 0
    with tarfile.open(path) as archive:
        files = {it.name.removeprefix("anabranch-support/"): archive.extractfile(it).read().decode() for it in archive}
    hash_key = int(hashlib.md5(KEY.encode()).hexdigest(), 16)
    for planted in ("planted", base64.b64encode(b"plante").decode(), str(NUMBER), str(hash_key)):
        assert [name for name, text in files.items() if planted in text] == [], planted
    return files


def test_the_bundle_of_a_single_server(blocked, tmp_path):
    (tmp_path / "server.log").write_text(blocked.log() + CONTENT)
    server = ["--endpoint-url", blocked.endpoint, "--admin-url", blocked.admin, "--data-dir", blocked.data_dir]
    files = collect(tmp_path, *server, "--log", "server.log")
    assert files["not-collected.txt"] == ""
    assert files["versions/server.txt"].strip() in files["versions/client.txt"]
    assert json.loads(files["status/streams/1-orders.json"])["Pipes"][0]["Level"] == "Error"
    [pipe] = json.loads(files["objects/pipes.json"])
    assert pipe["Manifest"]["spec"]["to"]["webhook"]["url"].startswith("http://127.0.0.1:")
    assert "\nanabranch_" in files["metrics/server.txt"]
    assert "operation=" in files["logs/1.log"] or " WARN anabranch" in files["logs/1.log"]
    assert (blocked.data_dir / "admin-key").read_text().strip() not in "".join(files.values())


def test_what_is_missing_is_listed(blocked, tmp_path):
    files = collect(tmp_path, "--endpoint-url", blocked.endpoint, "--file", "a.tar.gz")
    missing = [line.partition(": ")[0] for line in files["not-collected.txt"].splitlines()]
    assert missing == ["objects/pipes.json", "metrics/server.txt", "logs"]
    assert "orders" in files["objects/datastreams.json"]

    written = (tmp_path / "a.tar.gz").read_bytes()
    command = [binary(), "support-bundle", "--endpoint-url", blocked.endpoint, "--file", "a.tar.gz"]
    assert subprocess.run(command, cwd=tmp_path, capture_output=True, timeout=90).returncode == 1
    assert (tmp_path / "a.tar.gz").read_bytes() == written


def test_the_bundle_of_a_cluster_with_a_stand_in_for_kubectl(blocked, tmp_path):
    def pod(component: str) -> dict:
        metadata = {"name": component, "namespace": "shop", "labels": {"app.kubernetes.io/component": component}}
        container = {"image": "anabranch:1", "args": [SECRET], "env": [{"name": "TOKEN", "value": SECRET}]}
        status = {"restartCount": 1, "lastState": {"terminated": {"reason": "OOMKilled", "message": CONTENT}}}
        return {"metadata": metadata, "spec": {"containers": [container]}, "status": {"containerStatuses": [status]}}

    pipe = {
        "metadata": {"name": "orders", "annotations": {"kubectl.kubernetes.io/last-applied-configuration": SECRET}},
        "spec": {"to": {"postgresql": {"url": f"postgresql://app:{SECRET}@db/app"}}},
        "status": {"state": f"is blocked: {CONTENT}", "conditions": [{"reason": "Blocked", "message": CONTENT}]},
    }
    objects = {
        "pods": [pod("gateway"), pod("function")],
        "pipes.anabranch.dev": [pipe],
        "datastreams.anabranch.dev": [{"status": {"autoscaling": {"hotKey": KEY, "lastDecision": KEY}}}],
        "events": [{"reason": "PipeBlocked", "message": CONTENT}, {"reason": "FailedScheduling", "message": "0/3 nodes"}],
        "service": [{"metadata": {"name": "gateway"}, "spec": {"ports": [{"name": "kinesis", "port": 4567}]}}],
        "secret": [],
    }
    line = {"timestamp": "2026-01-31T12:00:00Z", "level": "WARN", "target": "anabranch_gateway"}
    replies = {
        **{f"get {kind}": json.dumps({"items": items}) for kind, items in objects.items()},
        "get --raw": blocked.metrics(),
        "port-forward service gateway": f"Forwarding from 127.0.0.1:{blocked.port} -> 4567",
        "logs gateway": json.dumps({**line, "fields": {"message": "put failed", "stream": "orders", "error": CONTENT}}),
        "logs function": json.dumps({**line, "fields": {"message": CONTENT}}),
        "kubectl": KUBECTL.format(python=sys.executable, secret=SECRET),
    }
    for name, text in replies.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "kubectl").chmod(0o755)
    (tmp_path / "kubectl-anabranch").symlink_to(binary())

    files = collect(tmp_path, "-n", "shop", program=tmp_path / "kubectl-anabranch")
    assert "postgresql://db" in files["objects/pipes.json"]
    assert "OOMKilled" in files["objects/pods.json"]
    assert "0/3 nodes" in files["events.json"]
    assert "orders" in files["status/streams.json"]
    assert 'put failed stream="orders"' in files["logs/gateway.previous.log"]
    assert "metrics/gateway.txt" in files
    assert "objects/shards.json: `kubectl get shards.anabranch.dev --output=json` failed" in files["not-collected.txt"]

    (tmp_path / "port-forward service gateway").unlink()
    files = collect(tmp_path, "--namespace", "shop", "--file", "without-gateway.tar.gz")
    assert "status: `kubectl port-forward` opened no port" in files["not-collected.txt"]
    assert "logs/gateway.log" in files
