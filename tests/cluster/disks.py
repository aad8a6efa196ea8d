"""Volumes that can hang. Each is a file system of its own, on a loop device whose file is in the cluster's directory.

Ordinary volumes are folders, and to freeze one would freeze the machine. So each call on a mount first checks which file backs
it. A process that writes to a frozen file system cannot even be killed. The host therefore has a mount too, through which any
later process can thaw the disk, and `node.halt` does so.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from cluster import processes
from cluster.provisioner import ANY_NODE, ON_NODES
from cluster.state import State

# From linux/fs.h.
FIFREEZE = 0xC0045877
FITHAW = 0xC0045878

#: The chart's default. The file is sparse.
SIZE_GIB = 10


@dataclass(frozen=True)
class Disk:
    state: State
    name: str
    size_gib: int | None = None

    @property
    def gib(self) -> int:
        return self.size_gib or SIZE_GIB

    @property
    def file(self) -> Path:
        return self.state.directory / "disks" / self.name

    @property
    def mount(self) -> Path:
        return self.state.directory / "volumes" / self.name

    def create(self) -> None:
        """Mounts it on the host and on the running nodes. A node that starts later inherits the host's mount."""
        self.file.parent.mkdir(exist_ok=True)
        with self.file.open("xb") as file:
            file.truncate(self.gib * 2**30)
        self.mount.mkdir()
        _run("mkfs.ext4", "-q", "-N", "20000", "-J", "size=16", self.file)
        # The loop device ends with its last mount.
        _run("mount", "--options", "loop", self.file, self.mount)
        device = f"/dev/{_block_device(self.mount.stat()).resolve().name}"
        for node in self.state.nodes:
            if process := processes.pid(self.state, node.name):
                _run("nsenter", "--mount", "--target", process, "mount", "--no-mtab", device, f"{ON_NODES}/{self.name}")

    def volume(self, namespace: str, claim: str) -> dict:
        """The PersistentVolume that reserves this disk for a claim that does not exist yet."""
        spec = {
            "local": {"path": f"{ON_NODES}/{self.name}"},
            "capacity": {"storage": f"{self.gib}Gi"},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "standard",
            "claimRef": {"namespace": namespace, "name": claim},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [ANY_NODE]}]}},
        }
        return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": self.name}, "spec": spec}

    @contextlib.contextmanager
    def hanging(self) -> Iterator[None]:
        """Writes neither complete nor fail. Reads work."""
        try:
            self.freeze()
            yield
        finally:
            self.thaw()

    def freeze(self) -> None:
        self._control(FIFREEZE)

    def thaw(self) -> None:
        if not self.mount.is_mount():
            return
        try:
            self._control(FITHAW)
        except OSError as error:
            # EINVAL means that it was not frozen.
            if error.errno != errno.EINVAL:
                raise

    def remove(self) -> None:
        """Works however far `create` came. A pod that still has the disk keeps it until the pod ends."""
        self.thaw()
        if self.mount.is_mount():
            _run("umount", "--lazy", self.mount)
        # The kernel detaches the nodes' mounts with their mount point.
        with contextlib.suppress(FileNotFoundError):
            self.mount.rmdir()
        self.file.unlink(missing_ok=True)

    def _control(self, request: int) -> None:
        """The check and the request use one descriptor, so they concern the same file system."""
        descriptor = os.open(self.mount, os.O_RDONLY | os.O_DIRECTORY)
        try:
            backing = _block_device(os.fstat(descriptor)) / "loop" / "backing_file"
            if not backing.exists() or backing.read_text().strip() != str(self.file):
                raise RuntimeError(f"{self.mount} is not the file system in {self.file}")
            fcntl.ioctl(descriptor, request)
        finally:
            os.close(descriptor)


def existing(state: State) -> list[Disk]:
    return [Disk(state, file.name) for file in state.directory.glob("disks/*")]


def _block_device(stat: os.stat_result) -> Path:
    return Path(f"/sys/dev/block/{os.major(stat.st_dev)}:{os.minor(stat.st_dev)}")


def _run(*command: object) -> None:
    subprocess.run([str(part) for part in command], check=True, timeout=120)
