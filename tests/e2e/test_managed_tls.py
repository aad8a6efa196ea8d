"""TLS between pods with the operator's certificate: required from the start, and turned off, on and renewed under load."""

from __future__ import annotations

import base64
import os
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest

from e2e.installation import Installation, LightLoad, make_namespace, release
from e2e.test_internal_tls import address_of, answers_plain, connections, modes, serial_of, until_tls_is_required
from harness.cluster import Cluster

pytestmark = pytest.mark.timeout(900)
SECRET = "anabranch-internal-tls"
SMALL = "worker.replicas=0,crds.upgrade=false"
POD = "shared-shards-0"
#: A kubelet updates a volume within 90 seconds, and that of the test cluster within 15. A pod reads it within 5 more.
STEP_SECONDS = 100 if os.environ.get("KUBECONFIG") else 30


@pytest.fixture
def own(cluster: Cluster) -> Iterator[Installation]:
    """The installation of all stories has loaded the image."""
    make_namespace(cluster, "managed-tls")
    found = release(cluster, "managed-tls", "--set", f"{SMALL},internalTls.managed=false")
    found.stream("proven", 2, pool="shared", replication={"factor": 3})
    yield found
    cluster.kubectl("delete", "namespace", found.namespace, "--wait=false")


def wait_for(own: Installation, annotation: str, value: str, seconds: int) -> None:
    condition = rf"--for=jsonpath={{.metadata.annotations.anabranch\.dev/{annotation}}}={value}"
    own.until(f"{annotation} is {value}", lambda: own.kubectl("wait", f"secret/{SECRET}", condition, "--timeout=5s"), seconds)


def client(own: Installation, directory: Path) -> ssl.SSLContext:
    """With the files that the Secret has now."""
    data = own.get("secret", SECRET)["data"]
    for name in ("ca.crt", "tls.crt", "tls.key"):
        (directory / name).write_bytes(base64.b64decode(data[name]))
    context = ssl.create_default_context(cafile=directory / "ca.crt")
    context.load_cert_chain(directory / "tls.crt", directory / "tls.key")
    return context


def test_a_default_installation_requires_tls(installation: Installation, tmp_path: Path) -> None:
    installation.until_rolled_out("shared")
    address = address_of(installation, POD)
    assert not answers_plain(address)
    assert serial_of(client(installation, tmp_path), address)
    assert connections(address)["plain"] == 0


@pytest.mark.nightly
def test_one_upgrade_ends_plain_text_and_one_brings_it_back(own: Installation, tmp_path: Path) -> None:
    assert answers_plain(address_of(own, POD))
    with LightLoad(own, "proven") as load:
        own.upgrade("internalTls.managed=true")
        own.until("the pool has the certificate", lambda: modes(own) == {"auto"})
        own.until_rolled_out("shared")
        until_tls_is_required(own)
        address = address_of(own, POD)
        assert serial_of(client(own, tmp_path), address)
        assert connections(address)["tls"] > 0
        assert "cannot change while TLS is on" in own.try_upgrade("internalTls.secretName=other").stderr

        own.upgrade("internalTls.managed=false")
        own.until("the pool has no certificate", lambda: modes(own) == {"off"})
        own.until_rolled_out("shared")
        assert answers_plain(address_of(own, POD))
    load.check()
    print(f"the slowest put took {load.slowest_seconds:.2f} s")


@pytest.mark.nightly
def test_a_deleted_secret_comes_back_and_a_deleted_mode_is_reported(cluster: Cluster) -> None:
    make_namespace(cluster, "deleted-tls")
    own = release(cluster, "deleted-tls", "--set", SMALL)
    own.stream("proven", 1, pool="shared")
    before = own.get("secret", SECRET)["data"]
    own.kubectl("delete", f"secret/{SECRET}", f"configmap/{SECRET}")
    own.until("it is said", lambda: "run `helm upgrade`" in own.condition("proven", "Reconciled").get("message", ""), 90)
    wait_for(own, "renewing", "true", 10)
    after = own.get("secret", SECRET)["data"]
    assert after["tls.key"] == before["tls.key"] and after["ca.crt"] != before["ca.crt"]
    own.upgrade("commonLabels.team=shop")
    own.until("the pool has the label", lambda: "shop" in str(own.get("statefulset", "shared-shards")["spec"]["template"]))
    own.until_rolled_out("shared")
    until_tls_is_required(own)
    own.kinesis().put_record(StreamName="proven", PartitionKey="k", Data=b"x")
    cluster.kubectl("delete", "namespace", own.namespace, "--wait=false")


@pytest.mark.nightly
def test_a_renewal_restarts_no_pod_and_refuses_no_connection(cluster: Cluster, tmp_path: Path) -> None:
    make_namespace(cluster, "renewed-tls")
    step = f"operator.extraArgs={{--internal-tls-renewal-step={STEP_SECONDS}}}"
    own = release(cluster, "renewed-tls", "--set", f"{SMALL},{step}")
    own.stream("proven", 2, pool="shared", replication={"factor": 3})
    address = address_of(own, POD)
    first = serial_of(client(own, tmp_path), address)
    with LightLoad(own, "proven") as load:
        own.kubectl("annotate", "secret", SECRET, "anabranch.dev/renew=true")
        wait_for(own, "renewing", "true", 60)
        wait_for(own, "renewing", "false", 2 * (STEP_SECONDS + 45))
        assert serial_of(client(own, tmp_path), address) != first
        # Open connections prove nothing about the new certificate.
        own.kubectl("rollout", "restart", "deployment/anabranch-gateway")
        own.kubectl("rollout", "status", "deployment/anabranch-gateway", "--timeout=100s")
    load.check()
    assert address_of(own, POD) == address
    assert connections(address)["refused"] == connections(address)["plain"] == 0
    cluster.kubectl("delete", "namespace", own.namespace, "--wait=false")
