"""Snapshots of the cluster's etcd, with the etcdctl of conda-forge."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

from cluster import binaries, control_plane, network, processes
from cluster.kubectl import Kubectl
from cluster.state import State


def find_etcdctl() -> str | None:
    command = [binaries.SETUP / "conda.sh", "conda/kubernetes", *binaries.CONDA_PACKAGES]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    return None if done.returncode else shutil.which("etcdctl", path=f"{done.stdout.strip()}/bin")


class Etcd:
    def __init__(self, state: State, etcdctl: str) -> None:
        self._state, self._etcdctl = state, etcdctl

    def save(self, file: Path) -> None:
        self._run("snapshot", "save", file)

    def restore(self, file: Path, programs: Path, kubectl: Kubectl) -> None:
        """Leaves the API server stopped. This etcdctl lacks --bump-revision and --mark-compacted, so writes do their work."""
        control_plane.stop_api(self._state)
        reached, data = self._write(), self._state.directory / "etcd"
        processes.kill(self._state, "etcd")
        shutil.rmtree(data)
        self._run("snapshot", "restore", file, "--data-dir", data)
        control_plane.start_etcd(self._state, programs)
        revision = kubectl.until("etcd answers", self._try_write)
        while revision <= reached:
            revision = self._write()
        self._run("compaction", revision)

    def _try_write(self) -> int:
        try:
            return self._write()
        except subprocess.CalledProcessError:
            return 0

    def _write(self) -> int:
        """Returns the revision."""
        return json.loads(self._run("put", "/tests/revision", "-", "--write-out=json"))["header"]["revision"]

    def _run(self, *arguments: object) -> str:
        command = network.inside(
            network.switch_namespace(self._state), self._etcdctl, "--endpoints=http://127.0.0.1:2379", *arguments
        )
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout
