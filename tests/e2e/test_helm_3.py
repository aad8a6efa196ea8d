"""A release of Helm 3, which patches objects on the client's side. All other stories use Helm 4."""

from __future__ import annotations

import subprocess

import pytest

from cluster import binaries
from e2e.installation import LightLoad, release
from harness.cluster import Cluster

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(900)]


def test_helm_3_upgrades_and_helm_4_takes_over(cluster: Cluster, namespace: str) -> None:
    own = release(cluster, namespace, "--set=worker.replicas=0", helm_major=3)
    own.stream("orders", 1, pool="shared")
    subprocess.run([*own.helm, "test", "anabranch"], check=True, timeout=180)
    access = own.access()
    with LightLoad(own, "orders") as load:
        own.upgrade("gateway.podAnnotations.changed=by-helm-3")
        done = own.run_helm("rollback")
        assert done.returncode == 0, done.stderr
        own.helm[0] = str(binaries.helm())
        own.upgrade("gateway.podAnnotations.changed=by-helm-4")
    load.check()
    assert own.access() == access
