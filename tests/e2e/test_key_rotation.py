"""Encryption keys, the token key and the key of the workers rotate under load. The commands are those of the manual."""

from __future__ import annotations

import base64
import os
import re
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster import binaries
from e2e.installation import CHART, LIGHT, Installation, LightLoad, make_namespace, release_with_kinds
from e2e.test_workload_identity import assume, blocks, create_role, endpoints, put_at_every_gateway
from harness import kinesis as k
from harness.server import binary
from image import anabranch as image

PAGE = "secure/key-rotation.md"
OLD, NEW = (base64.b64encode(os.urandom(32)).decode() for _ in range(2))
GATEWAYS, SHARDS, WORKERS = (f"--selector=app.kubernetes.io/component={it}" for it in ("gateway", "shard", "worker"))


def run(installation: Installation, block: str, folder: Path) -> None:
    kubectl = installation.cluster.kubectl
    alias = f'kubectl() {{ {kubectl.program} --kubeconfig={kubectl.kubeconfig} --namespace={installation.namespace} "$@"; }}\n'
    subprocess.run(["bash", "-euo", "pipefail", "-c", alias + re.sub(r"(?m)^\$ ", "", block)], cwd=folder, check=True)


class Reader(threading.Thread):
    """Follows a shard without retries, and takes each iterator to the next gateway."""

    def __init__(self, clients: list, stream: str):
        super().__init__(daemon=True)
        self.clients, self.iterator = clients, k.iterator(clients[0], stream)
        self.records, self.failures, self.stop = 0, [], threading.Event()

    def run(self) -> None:
        while not self.stop.wait(0.3):
            self.clients.reverse()
            try:
                response = self.clients[0].get_records(ShardIterator=self.iterator)
            except Exception as error:  # noqa: BLE001  whatever it is, the story is about it
                self.failures.append(error)
            else:
                self.iterator = response["NextShardIterator"]
                self.records += len(response["Records"])


class WithOwnKey(Installation):
    """The load has its own access key, because the chart's key rotates."""

    def access(self) -> tuple[str, str, str]:
        return super().access()[0], "AKIALOAD", "secret-of-the-load"


@pytest.fixture
def with_key_file(cluster, tmp_path) -> Iterator[Installation]:
    """With a key file, which must exist before the pods."""
    cluster.load_image("anabranch", lambda file: image.build(file, Path(binary()).parent))
    make_namespace(cluster, "key-rotation")
    installation = WithOwnKey(cluster, "key-rotation", [])
    entries = ("--from-literal=accessKeyId=AKIALOAD", "--from-literal=secretAccessKey=secret-of-the-load")
    installation.kubectl("create", "secret", "generic", "load", *entries)
    installation.kubectl("label", "secret", "load", "anabranch.dev/credentials=true")
    (tmp_path / "encryption-keys.yaml").write_text(f"default: {OLD}")
    run(installation, blocks(PAGE, "console")[0], tmp_path)
    values = "--set=encryption.keysSecretName=record-keys,pool.minReplicas=3"
    installation.helm = release_with_kinds(cluster, "key-rotation", values).helm
    yield installation
    installation.kubectl("delete", "namespace", "key-rotation", "--wait=false")


@pytest.mark.nightly
def test_a_gateway_generates_the_keys_of_a_rendered_chart(cluster) -> None:
    """As under Argo CD, where Helm has no cluster."""
    cluster.load_image("anabranch", lambda file: image.build(file, Path(binary()).parent))
    make_namespace(cluster, "rendered")
    installation = Installation(cluster, "rendered", [])
    helm = [binaries.helm(), "template", "anabranch", CHART, "--namespace=rendered", "--set=image.pullPolicy=Never"]
    rendered = subprocess.run([*helm, *LIGHT, "--no-hooks"], capture_output=True, text=True, check=True).stdout
    with cluster.once("kinds"):
        installation.kubectl("apply", "--server-side", "--force-conflicts", "--filename", CHART / "crds")
        installation.cluster.kubectl.until_established("--filename", CHART / "crds")
    keys = []
    for _ in range(2):
        cluster.kubectl.apply(rendered, "--namespace=rendered")
        installation.kubectl("rollout", "status", "deployment/anabranch-gateway", "--timeout=180s")
        keys.append([installation.get("secret", f"anabranch-{it}")["data"] for it in ("credentials", "token-key")])
    assert keys[0] == keys[1]
    installation.stream("orders", 1, pool="shared")
    assert installation.kinesis().put_record(StreamName="orders", PartitionKey="k", Data="x")["SequenceNumber"]
    installation.kubectl("delete", "namespace", "rendered", "--wait=false")


@pytest.mark.nightly
@pytest.mark.timeout(700)
def test_all_keys_rotate_under_load(with_key_file: Installation, tmp_path) -> None:
    installation = with_key_file
    update_key_file, rotate_access_key, rotate_token_key = blocks(PAGE, "console")
    installation.stream("orders", 1, pool="shared", replication={"factor": 3})
    installation.stream("copy", 1, pool="shared")
    kinesis = installation.kinesis()
    kinesis.start_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId="alias/orders")
    k.wait_active(kinesis, "orders")
    installation.pipe("copy", {"stream": "orders", "to": {"stream": {"name": "copy"}}})
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=90s", "pipe/copy")
    gateways = endpoints(installation)
    session = assume(gateways[0], create_role(installation, "orders"))

    def logs(selector: str) -> str:
        return installation.kubectl("logs", selector, "--tail=-1")

    def pods() -> dict[str, int]:
        return {
            it["metadata"]["uid"]: it["status"]["containerStatuses"][0]["restartCount"]
            for it in installation.get("pods")["items"]
        }

    def default_keys(pod: str) -> set[str]:
        return set(re.findall(r'"default":"([0-9a-f]{32})"', installation.kubectl("logs", pod)))

    started, earlier_log = pods(), logs(WORKERS)
    shard_pods = installation.kubectl("get", "pods", SHARDS, "--output=name").split()
    reader = Reader([installation.kinesis(endpoint, attempts=1) for endpoint in gateways], "orders")
    reader.start()
    with LightLoad(installation, "orders", producers=1) as load:
        key_file = re.sub("NEW|OLD", lambda it: {"NEW": NEW, "OLD": OLD}[it[0]], blocks(PAGE, "yaml")[0])
        (tmp_path / "encryption-keys.yaml").write_text(key_file)
        run(installation, update_key_file + rotate_token_key, tmp_path)
        # A change of a pod makes its kubelet update its volumes: these pods get the keys before the others.
        first_gateway = f"pod/{installation.gateways()[0]['metadata']['name']}"
        installation.kubectl("annotate", *shard_pods, first_gateway, "example.com/first=true")
        for _ in range(5):
            run(installation, rotate_access_key, tmp_path)
            time.sleep(2)
        time.sleep(160)
        installation.until(
            "all shard pods encrypt with the new key", lambda: all(len(default_keys(it)) == 2 for it in shard_pods), 150
        )
        is_rotated = '"known":2,"is_current":true'
        installation.until("a gateway seals with the new key", lambda: is_rotated in logs(GATEWAYS), 150)
        put_at_every_gateway(session, gateways, "orders")
        time.sleep(5)
    count = len(load.acknowledged["producer-0"])
    installation.until("the reader has all records", lambda: reader.failures or reader.records >= count)
    reader.stop.set()
    assert reader.failures == []
    load.check()
    installation.until(
        "the pipe has all records", lambda: len({it for _, it in installation.records("copy")["producer-0"]}) == count
    )
    worker_log = logs(WORKERS).removeprefix(earlier_log)
    assert worker_log.count("access key loaded") == 5 and "Exception" not in worker_log, worker_log
    assert pods() == started
