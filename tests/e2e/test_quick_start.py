"""The commands of docs/start/kubernetes.md after the installation, with the chart's defaults."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster import binaries
from docs.pages import ROOT, Shell, blocks
from e2e.installation import Installation, install
from harness.cluster import Cluster
from harness.ports import free_port

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(900)]
NAMESPACE = "trial"


@pytest.fixture
def trial(cluster: Cluster) -> Iterator[Installation]:
    yield install(cluster, NAMESPACE, base=())
    cluster.kubectl("delete", "namespace", NAMESPACE, "--ignore-not-found", "--wait=false")


def test_the_stream_splits_and_the_trial_leaves_nothing(cluster: Cluster, trial: Installation, tmp_path: Path) -> None:
    (tmp_path / "tests").symlink_to(ROOT / "tests")
    kubeconfig = tmp_path / "kubeconfig"
    kubeconfig.write_text(cluster.kubectl("config", "view", "--raw", "--flatten"))
    variables = {"KUBECONFIG": str(kubeconfig), "PATH": f"{binaries.helm().parent}:{cluster.programs}"}
    *steps, removal = (it for it in blocks("docs/start/kubernetes.md") if it.directive != "not run")
    with Shell(tmp_path, replace={"4568": str(free_port())}, env=variables, seconds=240) as shell:
        shell.run(f"kubectl config set-context --current --namespace {NAMESPACE}").check_returncode()
        for step in steps:
            shell.run_block(step)
        trial.until("the stream has split", lambda: trial.get("reshards")["items"])
        assert " with 3 replicas, " in shell.run("anabranch status clicks").stdout
        shell.run_block(removal)

    def leftovers() -> list[str]:
        kinds = "clusterroles,clusterrolebindings,validatingadmissionpolicies,validatingadmissionpolicybindings,persistentvolumes"
        lines = cluster.kubectl("get", kinds).splitlines()
        return [line for line in lines if f"/{NAMESPACE}-" in line or f" {NAMESPACE}/" in line]

    trial.until("nothing is left", lambda: not leftovers())
