"""Helm 4 and the checks for Argo CD wait for each kind and fail on a broken one, and `Ready` holds at the gateway."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from dashboards.installation import ROOT, ApiServer, Installation
from harness import argocd
from harness import kinesis as k
from health.test_health import condition, create_stream, get

pytestmark = pytest.mark.nightly

STREAM = {"pool": "shared", "shards": 1, "replication": {"factor": 1}}
#: A working spec of each kind, and a change that breaks it.
SPECS = {
    "DataStream": (STREAM, {"pool": "misspelt"}),
    "Queue": ({"stream": "orders"}, {"stream": "misspelt"}),
    "Pipe": ({"stream": "orders", "to": {"stream": {"name": "copy"}}}, {"stream": "misspelt"}),
    "StreamConsumer": ({"stream": "orders"}, {"stream": "misspelt"}),
    "Reshard": ({"stream": "copy", "uniform": {"targetShardCount": 2}}, {"stream": "misspelt"}),
}


@pytest.fixture(scope="module")
def installation() -> Iterator[Installation]:
    with ApiServer() as api:
        running = Installation(api)
        running.start("")
        for name in ("orders", "copy"):
            create_stream(running, name, 1, 1)
        yield running
        print(running.log_tail())


def manifest(kind: str, name: str, spec: dict) -> str:
    return json.dumps({"apiVersion": "anabranch.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})


def deploy(installation: Installation, chart: Path, document: str, seconds: int = 120) -> bool:
    """Whether `helm upgrade --wait` succeeds for a chart with this one object."""
    (chart / "templates").mkdir(parents=True, exist_ok=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: application, version: 1.0.0}")
    (chart / "templates/object.yaml").write_text(document)
    helm = subprocess.check_output([ROOT / "tools/setup/helm.sh", "4"], text=True).strip()
    place = (f"--kubeconfig={installation.api.state.kubeconfig}", f"--namespace={installation.namespace}")
    command = [helm, "upgrade", "--install", chart.name.lower(), chart, "--wait", f"--timeout={seconds}s", *place]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0 or "not ready" in done.stderr, done.stderr
    return done.returncode == 0


def until_health(installation: Installation, name: str, expected: str) -> None:
    installation.kubectl.until(f"{name} is {expected}", lambda: argocd.health(get(installation, name)) == expected, 120)


@pytest.mark.parametrize("kind", ["DataStream", "ShardPool", "Queue", "Pipe"])
def test_an_object_without_an_operator_is_not_done(installation: Installation, tmp_path: Path, kind: str) -> None:
    empty = Installation(installation.api, "default")
    spec = SPECS[kind][0] if kind in SPECS else {}
    assert not deploy(empty, tmp_path / kind, manifest(kind, "alone", spec), seconds=10)
    assert argocd.health(get(empty, f"{kind}/alone")) == "Progressing"


@pytest.mark.parametrize("kind", SPECS)
def test_a_working_object_passes_and_a_broken_one_fails(installation: Installation, tmp_path: Path, kind: str) -> None:
    spec, mistake = SPECS[kind]
    assert deploy(installation, tmp_path / kind, manifest(kind, "working", spec))
    installation.wait_ready(f"{kind}/working")
    assert argocd.health(get(installation, f"{kind}/working")) == "Healthy"

    broken = manifest(kind, "broken", spec | mistake)
    # Helm can be quicker than the first status of a consumer or a reshard.
    deploy(installation, tmp_path / kind, broken, seconds=10)
    until_health(installation, f"{kind}/broken", "Degraded")
    assert not deploy(installation, tmp_path / kind, broken, seconds=10)
    # A pipe stalls only after five minutes.
    summary = "Reconciling" if kind == "Pipe" else "Stalled"
    installation.kubectl.until(f"it is {summary}", lambda: condition(installation, summary, f"{kind}/broken"), 120)


@pytest.mark.parametrize("kind", ["Pipe", "StreamConsumer", "Reshard"])
def test_an_object_without_a_tool_gets_the_same_conditions(installation: Installation, kind: str) -> None:
    spec, mistake = SPECS[kind]
    installation.apply(manifest(kind, "plain", spec | mistake))
    name = f"{kind}/plain"
    installation.kubectl.until("it is not ready", lambda: condition(installation, "Ready", name)["status"] == "False", 120)
    assert {it["type"] for it in get(installation, name)["status"]["conditions"]} & {"Reconciling", "Stalled"}


@pytest.mark.parametrize("kind", ["DataStream", "Pipe"])
def test_a_broken_edit_fails_and_its_correction_passes(installation: Installation, tmp_path: Path, kind: str) -> None:
    spec, mistake = SPECS[kind]
    chart = tmp_path / f"edited-{kind}"
    assert deploy(installation, chart, manifest(kind, "edited", spec))
    assert not deploy(installation, chart, manifest(kind, "edited", spec | mistake), seconds=10)
    until_health(installation, f"{kind}/edited", "Degraded")
    assert deploy(installation, chart, manifest(kind, "edited", spec))
    assert argocd.health(get(installation, f"{kind}/edited")) == "Healthy"


def test_helm_waits_for_the_shards_of_the_spec(installation: Installation, tmp_path: Path) -> None:
    for shards in (1, 8):
        assert deploy(installation, tmp_path / "scaled", manifest("DataStream", "scaled", STREAM | {"shards": shards}))
        assert get(installation, "datastream/scaled")["status"]["shards"]["open"] == shards
    until_health(installation, "shard/scaled-0", "Healthy")


@pytest.mark.parametrize(("name", "stream"), [("late", "late"), ("renamed", "Another_Name")])
def test_a_gateway_that_is_behind_takes_a_put_to_a_ready_stream(installation: Installation, name: str, stream: str) -> None:
    # The SDK retries an outdated catalog, and never a missing stream.
    kinesis = k.client(installation, retries={"total_max_attempts": 5})
    with k.refused("ResourceNotFoundException"):
        kinesis.put_record(StreamName=stream, PartitionKey="k", Data=b"early")
    gateway = installation.pid("gateway")
    with ThreadPoolExecutor() as threads:
        os.kill(gateway, signal.SIGSTOP)
        try:
            put = threads.submit(kinesis.put_record, StreamName=stream, PartitionKey="k", Data=b"first")
            installation.apply(manifest("DataStream", name, STREAM | {"streamName": stream, "shards": 8}))
            installation.wait_ready(f"datastream/{name}")
        finally:
            os.kill(gateway, signal.SIGCONT)
        assert put.result()["SequenceNumber"]


@pytest.mark.parametrize("policy", ["Retain", "Delete"])
def test_a_stream_that_never_started_leaves_its_name_free(installation: Installation, policy: str) -> None:
    name = policy.lower()
    # This installation has no nodes, so the stream's own pool gets no pods.
    installation.apply(manifest("DataStream", name, {"deletionPolicy": policy}))
    installation.kubectl.until("it has shards", lambda: get(installation, f"datastream/{name}")["status"]["streamUid"])
    installation.kubectl("delete", "datastream", name, "--timeout=60s", f"--namespace={installation.namespace}")
    create_stream(installation, name, 2, 1)
    assert condition(installation, "Ready", f"datastream/{name}")["message"] == "all 2 open shards take puts"
