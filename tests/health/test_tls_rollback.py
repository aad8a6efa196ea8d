"""The operator's certificate without nodes. Helm, the chart's Role and the processes are real."""

import json
import subprocess

import yaml

from cluster import binaries
from dashboards.installation import ApiServer, Installation
from e2e.installation import CHART
from harness import kinesis as k
from harness.ports import listens
from health.test_health import PODS, create_stream, get

NAME = "anabranch-internal-tls"
VALUES = "--set=pool.create=false,crds.upgrade=false"


def helm(installation, *arguments):
    where = (f"--kubeconfig={installation.kubectl.kubeconfig}", f"--namespace={installation.namespace}")
    done = subprocess.run([binaries.helm(), *where, *arguments], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr


def copy_labels(installation):
    """As the controller of EndpointSlices."""
    metadata = {"name": "anabranch", "labels": get(installation, "service", "anabranch")["metadata"]["labels"]}
    kind = {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice"}
    installation.apply(json.dumps({**kind, "metadata": metadata, "addressType": "IPv4", "endpoints": []}))


def start_issuer(installation, directory):
    config = yaml.safe_load(installation.kubectl.kubeconfig.read_text())
    config["users"][0]["user"]["as"] = f"system:serviceaccount:{installation.namespace}:anabranch-operator"
    (directory / "kubeconfig").write_text(json.dumps(config))
    installation.environment = {
        "KUBECONFIG": str(directory / "kubeconfig"),
        "ANABRANCH_CERTIFICATES_DIR": str(directory),
        "ANABRANCH_INTERNAL_TLS_MANAGED": "true",
        "ANABRANCH_INTERNAL_TLS_MODE": "auto",
        "ANABRANCH_INTERNAL_TLS_SECRET": NAME,
    }
    installation.start_operator("")
    k.eventually((directory / installation.namespace / "tls.key").exists, seconds=60, what="the certificate")


def test_a_deleted_secret_comes_back_and_a_rollback_turns_tls_off_again(tmp_path):
    with ApiServer() as api:
        installation = Installation(api, pods=3)
        installation.start("")
        helm(installation, "install", "anabranch", CHART, VALUES, "--set=internalTls.managed=false", "--skip-crds")
        helm(installation, "upgrade", "anabranch", CHART, VALUES)
        copy_labels(installation)
        start_issuer(installation, tmp_path)
        assert get(installation, "configmap", NAME)["data"] == {"mode": "strict"}
        before = get(installation, "secret", NAME)["data"]
        installation.kubectl("delete", "secret", NAME, f"--namespace={installation.namespace}")

        mounted = str(tmp_path / installation.namespace)
        installation.environment = {"ANABRANCH_INTERNAL_TLS_DIR": mounted, "ANABRANCH_INTERNAL_TLS_MODE": "auto"}
        for pod in PODS:
            installation.kill(pod)
            installation.start_pod(pod)
        installation.start_gateway("--allow-anonymous")
        create_stream(installation, "orders", 1, 3)
        kinesis, sent = k.client(installation, retries={"total_max_attempts": 5}), set()

        def put(data):
            k.eventually(lambda: listens(installation.port), what="the gateway")
            kinesis.put_record(StreamName="orders", PartitionKey="k", Data=data)
            sent.add(data.encode())

        def restored():
            found = get(installation, "secrets", f"--field-selector=metadata.name={NAME}")["items"]
            return found and found[0].get("data")

        put("with TLS")
        after = k.eventually(restored, seconds=60, what="the Secret")
        assert after["tls.key"] == before["tls.key"] and after["ca.crt"] != before["ca.crt"]
        helm(installation, "upgrade", "anabranch", CHART, VALUES, "--set=commonLabels.team=shop")
        assert restored() == after

        helm(installation, "rollback", "anabranch", "1")
        copy_labels(installation)
        assert get(installation, "configmaps", f"--field-selector=metadata.name={NAME}")["items"] == []
        installation.environment = {}
        installation.start_gateway("--allow-anonymous")
        put("from a plain gateway")
        # The only majority is then one pod with TLS and one without.
        installation.kill(PODS[2])
        installation.start_pod(PODS[2])
        installation.kill(PODS[1])
        put("to a pod with TLS and one without")
        first = kinesis.get_shard_iterator(StreamName="orders", ShardId="shardId-000000000000", ShardIteratorType="TRIM_HORIZON")
        assert {it["Data"] for it in kinesis.get_records(ShardIterator=first["ShardIterator"])["Records"]} == sent
