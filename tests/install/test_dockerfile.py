"""The Dockerfile without Docker: each stage is a folder, and this machine stands in for the base images."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from docker.utils.build import exclude_paths

from harness.server import Server, binary
from install.conftest import BUILD_SECONDS, ROOT, check_server, output, plain_environment, warm_start

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="the image's user and root directory need root")

#: Checks the arguments of `cargo build`, and takes the binaries that the tests have built in place of compiling.
CARGO_WITHOUT_COMPILER = """#!/bin/bash
set -euo pipefail
[ "$1" != metadata ] || exec {cargo} "$@"
[ "$1 $2" = "build --release" ]
test -f "$ANABRANCH_CONSOLE_PAGES/index.html"
test -s "${{RUSTFLAGS#*-Cprofile-use=}}"
mkdir -p target/release
{cargo} tree --depth 0 --prefix none "${{@:3}}" | while read -r package _; do
  [ -z "$package" ] || ln -s {built}/"$package" target/release/
done
"""


@dataclass
class Stage:
    root: Path
    workdir: str = "/"
    environment: dict[str, str] = field(default_factory=dict)
    user: str = "0:0"
    entrypoint: list[str] = field(default_factory=list)

    def path(self, name: str) -> Path:
        return self.root / os.path.join(self.workdir, name).lstrip("/")


@pytest.fixture(scope="module")
def context(tmp_path_factory) -> Path:
    """The files that Docker sends to its builder."""
    folder = tmp_path_factory.mktemp("context")
    patterns = [line for line in (ROOT / ".dockerignore").read_text().splitlines() if line and not line.startswith("#")]
    for name in exclude_paths(str(ROOT), patterns):
        if (ROOT / name).is_symlink() or (ROOT / name).is_file():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, folder / name, follow_symlinks=False)
    return folder


def instructions() -> list[list[str]]:
    text = re.sub(r"(?m)^#.*\n", "", (ROOT / "Dockerfile").read_text()).replace("\\\n", "")
    return [line.split(maxsplit=1) for line in text.splitlines() if line]


def build(context: Path, folder: Path, environment: dict[str, str]) -> Stage:
    """Runs the Dockerfile, and returns its last stage."""
    stages: dict[str, Stage] = {}
    for keyword, rest in instructions():
        match keyword, rest.split():
            case "FROM", [*_, name]:
                stage = stages[name] = Stage(folder / name)
                stage.root.mkdir(exist_ok=True)
            case "WORKDIR", [workdir]:
                stage.workdir = workdir
                stage.path(".").mkdir(parents=True, exist_ok=True)
            case "COPY", [*flags, source, target]:
                base = stages[flags[0].removeprefix("--from=")].root if flags else context
                output("cp", "--archive", "--no-target-directory", base / source.lstrip("/"), stage.path(target))
            case "RUN", ["apt-get", *_]:
                # It would change this machine, which has to have the same packages.
                packages = re.search(r"--no-install-recommends ([^&]+)", rest)[1].split()
                output("dpkg-query", "--status", *packages)
            case "RUN", _:
                output("sh", "-c", rest, cwd=stage.path("."), env=environment, seconds=BUILD_SECONDS)
            case "ENV", pairs:
                stage.environment |= dict(pair.split("=", 1) for pair in pairs)
            case "USER", [user]:
                stage.user = user
            case "ENTRYPOINT", _:
                stage.entrypoint = json.loads(rest)
            case _:
                assert keyword == "LABEL", f"this test does not know: {keyword} {rest}"
    return stage


def check_image(image: Stage) -> None:
    # A container engine makes this folder too.
    (image.root / "proc").mkdir()
    user, group = image.user.split(":")
    settings = [f"{name}={value}" for name, value in image.environment.items()]
    inside = [
        "env",
        "--ignore-environment",
        *settings,
        shutil.which("unshare"),
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
    ]
    inside += [f"--root={image.root}", f"--setuid={user}", f"--setgid={group}"]

    class Container(Server):
        def command(self) -> list[str]:
            return [*inside, *image.entrypoint, *super().command()[1:]]

        def kill(self) -> None:
            # The change of the user cancels --kill-child.
            if self.running():
                for child in Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split():
                    os.kill(int(child), 9)
            super().kill()

    with Container(data_dir="/var/lib/anabranch") as server:
        check_server(server)
    assert "put-records" in output(*inside, *image.entrypoint, "bench", "--help")
    assert "Usage" in output(*inside, "anabranch-operator", "--help")
    licences = (image.root / "usr/share/doc/anabranch/THIRD-PARTY-LICENSES").read_text()
    assert "preact" in licences and "tokio" in licences


def test_context_has_the_whole_workspace(context):
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version", "1", cwd=context))
    assert {"anabranch", "anabranch-bench", "anabranch-operator"} <= {package["name"] for package in metadata["packages"]}


@pytest.mark.parametrize("name", ["anabranch", "anabranch-bench", "anabranch-operator"])
def test_context_has_every_file_that_the_compiler_reads(context, name):
    read = [Path(os.path.normpath(path)) for path in Path(binary()).with_name(f"{name}.d").read_text().split()[1:]]
    sources = [path.relative_to(ROOT) for path in read if path.is_relative_to(ROOT) and not path.is_relative_to(ROOT / "target")]
    assert sources
    assert [path for path in sources if not (context / path).exists()] == []


def test_base_image_has_the_oldest_supported_rust():
    (wanted,) = re.findall(r'(?m)^rust-version = "(.+)"$', (ROOT / "Cargo.toml").read_text())
    assert ["FROM", f"rust:{wanted}-bookworm AS build"] in instructions()


@needs_root
def test_image_from_binaries_that_are_built(context, tmp_path):
    cargo = tmp_path / "bin/cargo"
    cargo.parent.mkdir()
    built = Path(binary()).parent
    cargo.write_text(CARGO_WITHOUT_COMPILER.format(cargo=shlex.quote(shutil.which("cargo")), built=shlex.quote(str(built))))
    cargo.chmod(0o755)
    check_image(build(context, tmp_path, {**plain_environment(), "PATH": f"{cargo.parent}:{os.environ['PATH']}"}))


@needs_root
@pytest.mark.nightly
@pytest.mark.timeout(BUILD_SECONDS)
def test_image_from_sources(context, tmp_path):
    try:
        environment = plain_environment() | warm_start("release", tmp_path / "build/src/target")
        check_image(build(context, tmp_path, environment))
    finally:
        shutil.rmtree(tmp_path / "build/src/target", ignore_errors=True)
