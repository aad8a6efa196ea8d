"""The load balancer of docs/deploy/expose.md.

The cluster has no controller for it, so the put goes to the node port that a load balancer would forward to.
"""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest
import yaml
from botocore.exceptions import ConnectionError as NoConnection

from e2e.installation import CHART, Installation, release
from e2e.test_workload_identity import blocks
from harness.cluster import Cluster
from harness.waiting import eventually

pytestmark = pytest.mark.nightly
LOAD_BALANCER, INGRESS, *_ = blocks("deploy/expose.md", "yaml")


def backends(installation: Installation, service: str, port: int) -> set[tuple[str, int]]:
    """The addresses and ports of the ready pods behind a port of a Service."""
    (name,) = (it["name"] for it in installation.get("service", service)["spec"]["ports"] if it["port"] == port)
    slices = installation.get("endpointslices", "--selector", f"kubernetes.io/service-name={service}")["items"]
    return {
        (endpoint["addresses"][0], target["port"])
        for it in slices
        for endpoint in it["endpoints"] or []
        for target in it["ports"] or []
        if endpoint["conditions"]["ready"] and target["name"] == name
    }


def until_gateways_are_behind(installation: Installation, service: str, port: int, target: int) -> None:
    def are_behind() -> bool:
        gateways = {(pod["status"]["podIP"], target) for pod in installation.gateways()}
        return bool(gateways) and backends(installation, service, port) == gateways

    installation.until(f"port {port} leads to port {target} of the gateways", are_behind, 120)


def create_certificate(installation: Installation, secret: str, alternative_name: str, folder: Path) -> Path:
    key, certificate = folder / "server.key", folder / "server.crt"
    names = f"subjectAltName=DNS:anabranch.{installation.namespace}.svc,{alternative_name}"
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=anabranch"]
    subprocess.run([*request, "-addext", names, "-keyout", key, "-out", certificate], check=True, capture_output=True)
    files = {"tls.crt": certificate, "tls.key": key, "ca.crt": certificate}
    installation.kubectl("create", "secret", "generic", secret, *(f"--from-file={name}={file}" for name, file in files.items()))
    return certificate


def test_exposed_api(cluster: Cluster, namespace: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    exposed = release(cluster, namespace, "--set", "gateway.replicas=1,crds.upgrade=false")
    exposed.stream("orders", 1, pool="shared", deletionPolicy="Delete")

    node = exposed.gateways()[0]["status"]["hostIP"]
    values = yaml.safe_load(LOAD_BALANCER)
    monkeypatch.setenv("AWS_CA_BUNDLE", str(create_certificate(exposed, values["tls"]["secretName"], f"IP:{node}", tmp_path)))
    # With --wait, Helm would wait for the address of the load balancer.
    upgrade = [*exposed.helm, "upgrade", "anabranch", str(CHART), "--reuse-values", "--values", "-"]
    done = subprocess.run(upgrade, input=json.dumps(values), capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    until_gateways_are_behind(exposed, "anabranch", 443, 4568)

    service = exposed.get("service", "anabranch")["spec"]
    (port,) = service["ports"]
    assert service["type"] == "LoadBalancer"
    kinesis = exposed.kinesis(f"https://{node}:{port['nodePort']}")
    shards = eventually(
        lambda: kinesis.list_shards(StreamName="orders")["Shards"],
        seconds=60,
        what="the node port answers",
        tolerated=(NoConnection,),
    )
    kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"hello")
    start = kinesis.get_shard_iterator(StreamName="orders", ShardId=shards[0]["ShardId"], ShardIteratorType="TRIM_HORIZON")
    assert [it["Data"] for it in kinesis.get_records(ShardIterator=start["ShardIterator"])["Records"]] == [b"hello"]
    exposed.remove_objects()
