"""Checks that the shards of a stream would keep their majority without any one zone."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections import Counter
from collections.abc import Collection
from typing import Self

from e2e.installation import Installation


def is_exposed(voters: Collection[str], zones: dict[str, str]) -> bool:
    """Whether one zone has half of the voters or more. `zones` has the zone of each pod."""
    return any(2 * count >= len(voters) for count in Counter(zones[pod] for pod in voters).values())


class VoterHistory:
    """Records `status.voters` of every version of a stream's `Shard` objects. Polling would miss the steps of a move."""

    def __init__(self, installation: Installation, stream: str) -> None:
        self._installation = installation
        self._stream = stream

    def __enter__(self) -> Self:
        kubectl = self._installation.cluster.kubectl
        command = [kubectl.program, "--kubeconfig", kubectl.kubeconfig, "--namespace", self._installation.namespace]
        command += ["get", "shards", "--watch", "--selector", f"anabranch.dev/stream={self._stream}"]
        command += ["--output", r'jsonpath={.metadata.name} {.status.voters[*]}{"\n"}']
        self._file = tempfile.TemporaryFile("w+")
        self._watch = subprocess.Popen(command, stdout=self._file)
        try:
            self._installation.until("the watch has begun", lambda: os.fstat(self._file.fileno()).st_size)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._is_complete = self._watch.poll() is None
        self._watch.kill()
        self._watch.wait()
        with self._file:
            self._file.seek(0)
            self._versions = [line.split() for line in self._file if line.endswith("\n")]

    def exposed(self, zones: dict[str, str]) -> dict[str, list[str]]:
        """The shards that were exposed at some time in the `with` block, with their voters at that time."""
        assert self._is_complete, "the watch has ended early"
        assert any(voters for _, *voters in self._versions), "no shard has reported its voters"
        return {shard: voters for shard, *voters in self._versions if is_exposed(voters, zones)}
