"""TLS between pods with the operator's certificate: turned on by one upgrade, and renewed, under load."""

from __future__ import annotations

import base64
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest

from e2e.installation import Installation, Load, make_namespace, release
from e2e.test_internal_tls import address_of, answers_plain, connections, modes, serial_of
from harness.cluster import Cluster

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(900)]
SECRET = "anabranch-internal-tls"
SMALL = "worker.replicas=0,crds.upgrade=false"
POD = "shared-shards-0"
#: The kubelet updates a volume within 90 seconds.
STEP_SECONDS = 100


@pytest.fixture
def own(cluster: Cluster) -> Iterator[Installation]:
    """The installation of all stories has loaded the image."""
    make_namespace(cluster, "managed-tls")
    found = release(cluster, "managed-tls", "--set", SMALL)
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


def test_one_upgrade_ends_plain_text(own: Installation, tmp_path: Path) -> None:
    assert answers_plain(address_of(own, POD))
    with Load(own, "proven") as load:
        own.upgrade("internalTls.managed=true")
        own.until("the pool has the certificate", lambda: modes(own) == {"auto"})
        own.until_rolled_out("shared")
        wait_for(own, "mode", "strict", 90)
        address = address_of(own, POD)
        own.until("the pod refuses plain text", lambda: not answers_plain(address), 180)
        assert serial_of(client(own, tmp_path), address)
        assert connections(address)["tls"] > 0
        for values, refusal in (
            (["internalTls.managed=false"], "cannot change from Auto to Off"),
            (["internalTls.managed=false", "internalTls.secretName=other"], "cannot change while TLS is on"),
        ):
            assert refusal in own.try_upgrade(*values).stderr
    load.check()
    print(f"the slowest put took {load.slowest_seconds:.2f} s")


def test_a_renewal_restarts_no_pod_and_refuses_no_connection(cluster: Cluster, tmp_path: Path) -> None:
    make_namespace(cluster, "renewed-tls")
    step = f"operator.extraArgs={{--internal-tls-renewal-step={STEP_SECONDS}}}"
    own = release(cluster, "renewed-tls", "--set", f"{SMALL},internalTls.managed=true,{step}")
    own.stream("proven", 2, pool="shared", replication={"factor": 3})
    address = address_of(own, POD)
    first = serial_of(client(own, tmp_path), address)
    with Load(own, "proven") as load:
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
