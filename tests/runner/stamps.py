"""Remembers with which inputs a part passed, so that it runs again only when something that it depends on has changed.

The key covers the content of the inputs in the work tree, committed or not. A stamp is a file in the cache with the versions of
the tools. A tool that was installed later does not outdate it, because the first run on a machine installs some.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import time
from functools import cached_property
from pathlib import Path

from runner.part import Part

KEPT_SECONDS = 30 * 24 * 3600
TOOLS = (
    "rustc -vV",
    "python3 --version",
    "go version",
    "node --version",
    "dpkg-query --show base-files g++ faketime openssl runc nftables default-jdk-headless maven",
)
#: They change what a part tests.
SETTINGS = ("ANABRANCH_BIN", "ANABRANCH_TURN")


def digest_of(*lines: str) -> str:
    return hashlib.sha256("\n".join(lines).encode()).hexdigest()[:16]


class Stamps:
    def __init__(self, root: Path, folder: Path) -> None:
        self._root = root
        self._folder = folder

    def has(self, part: Part, key: str) -> bool:
        stamp = self._folder / f"{part.name}-{key}"
        return stamp.exists() and set(stamp.read_text().splitlines()) <= self._tools

    def write(self, part: Part, key: str) -> None:
        self._folder.mkdir(parents=True, exist_ok=True)
        for stamp in self._folder.iterdir():
            if time.time() - stamp.stat().st_mtime > KEPT_SECONDS:
                stamp.unlink(missing_ok=True)
        (self._folder / f"{part.name}-{key}").write_text("\n".join(sorted(self._tools)))

    def remove(self, part: Part, key: str) -> None:
        (self._folder / f"{part.name}-{key}").unlink(missing_ok=True)

    def list_of_tests(self, part: Part, key: str) -> Path:
        """The file in which `runner.resume` lists the tests of a part that have passed."""
        self._folder.mkdir(parents=True, exist_ok=True)
        return self._folder / f"{part.name}-{key}.tests"

    def clear(self) -> None:
        shutil.rmtree(self._folder, ignore_errors=True)

    def key(self, part: Part) -> str:
        return self._key(part, part.inputs)

    def subject_key(self, part: Part) -> str:
        return self._key(part, part.subject)

    def _key(self, part: Part, paths: tuple[str, ...]) -> str:
        settings = (os.environ.get(name, "") for name in SETTINGS)
        return digest_of(part.command, *settings, *self._contents(paths))

    def _contents(self, inputs: tuple[str, ...]) -> list[str]:
        """`MODE HASH PATH` of each file, as Git would commit it now."""
        found = {}
        for line in self._git("ls-files", "--stage", "--", *inputs):
            mode, digest, rest = line.split(" ", 2)
            found[rest.partition("\t")[2]] = f"{mode} {digest}"
        changed = self._git("diff-files", "--name-only", "--", *inputs)
        changed += self._git("ls-files", "--others", "--exclude-standard", "--", *inputs)
        for name in changed:
            path = self._root / name
            if path.is_file():
                mode = "100755" if os.access(path, os.X_OK) else "100644"
                found[name] = f"{mode} {self._git('hash-object', '--', name)[0]}"
            else:
                found.pop(name, None)
        return [f"{content} {name}" for name, content in sorted(found.items())]

    def _git(self, *arguments: str) -> list[str]:
        command = ["git", "-c", "core.quotePath=false", *arguments]
        done = subprocess.run(command, cwd=self._root, check=True, stdout=subprocess.PIPE, text=True)
        return done.stdout.splitlines()

    @cached_property
    def _tools(self) -> set[str]:
        """What is missing has no version: it is installed when a part needs it."""
        done = (subprocess.run(command, shell=True, capture_output=True, text=True, cwd=self._root) for command in TOOLS)
        # dpkg-query also lists a package that another one only suggests, with an empty version.
        return {line for it in done for line in it.stdout.splitlines() if not line.endswith("\t")}
