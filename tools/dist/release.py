"""What the packages have in common: the version, the time stamp of their files, and the program for each architecture."""

from __future__ import annotations

import functools
import os
import platform
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from image.anabranch import ROOT, version

#: Files that the packages contain besides the program.
FILES = Path(__file__).parent / "files"
#: The program has this name too, so that `kubectl anabranch` finds it.
KUBECTL_PLUGIN = "kubectl-anabranch"
#: What every package installs, in one folder: `anabranch bench` looks for `anabranch-bench` beside itself.
BINARIES = ("anabranch", "anabranch-bench")


@dataclass(frozen=True)
class Architecture:
    #: For Debian, images and the names of files.
    name: str
    #: For the kernel and Python.
    machine: str
    #: For Node.js.
    node: str


ARCHITECTURES = {
    "amd64": Architecture("amd64", "x86_64", "x64"),
    "arm64": Architecture("arm64", "aarch64", "arm64"),
}


@dataclass(frozen=True)
class Release:
    #: The finished packages.
    target: Path
    #: A folder for each package, before it is packed.
    scratch: Path
    #: `anabranch` for this machine.
    native_program: Path
    #: URL of the folder that users will download the files from.
    address: str
    #: Name of the published image, without a tag.
    image: str
    #: Level from 0 to 9. Tests use 0, which saves a minute of processor time.
    compression: int = 6
    version: str = version()

    def stage(self, name: str) -> Path:
        folder = self.scratch / name
        folder.mkdir(parents=True)
        return folder


@dataclass(frozen=True)
class Program:
    """`anabranch`, with the other binaries beside it, without symbols. A panic still names its line."""

    architecture: Architecture
    path: Path
    #: Shared libraries that it needs, such as `libc.so.6`.
    libraries: tuple[str, ...]
    #: The oldest glibc that it starts with, such as `2.34`.
    glibc: str

    def install(self, folder: Path) -> None:
        """Copy the binaries into a package."""
        folder.mkdir(parents=True, exist_ok=True)
        for name in BINARIES:
            shutil.copy(self.path.with_name(name), folder / name)


@functools.cache
def source_date() -> int:
    """Time stamp of every file in a package: that of the last commit."""
    if "SOURCE_DATE_EPOCH" in os.environ:
        return int(os.environ["SOURCE_DATE_EPOCH"])
    return int(subprocess.run(["git", "log", "-1", "--format=%ct"], cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout)


def native() -> str:
    """This machine's architecture."""
    return next(found.name for found in ARCHITECTURES.values() if found.machine == platform.machine())


def program(architecture: str, built: Path, scratch: Path) -> Program:
    """Strip a program and the binaries beside it, and read what they need."""
    found = ARCHITECTURES[architecture]
    stripped = scratch / architecture / "anabranch"
    stripped.parent.mkdir(parents=True)
    tools = "" if architecture == native() else f"{found.machine}-linux-gnu-"
    binaries = [stripped.with_name(name) for name in BINARIES]
    for binary in binaries:
        subprocess.run([f"{tools}strip", "--strip-all", "-o", binary, built.with_name(binary.name)], check=True)
    about = subprocess.run(
        ["readelf", "--wide", "--dynamic", "--version-info", *binaries], check=True, capture_output=True, text=True
    )
    libraries = tuple(dict.fromkeys(re.findall(r"\(NEEDED\).*\[(.+)\]", about.stdout)))
    versions = {tuple(map(int, text.split("."))) for text in re.findall(r"Name: GLIBC_([\d.]+)", about.stdout)}
    return Program(found, stripped, libraries, ".".join(map(str, max(versions))))
