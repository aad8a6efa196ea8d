"""`make run` on a machine without Rust and Node.js, or with old ones: each source of them gives tools that work."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from install.conftest import ROOT, SETUP, output, path_without, plain_environment

TOOLS = ("cargo*", "rust*", "clippy*", "node*", "np[mx]", "micromamba")
OLD = {"cargo": "cargo 1.63.0", "rustc": "rustc 1.63.0", "node": "v16.20.2", "npm": "8.19.4"}


def test_machine_with_both_gets_nothing(tmp_path):
    environment = {**plain_environment(), "ANABRANCH_CACHE": str(tmp_path)}
    assert output(SETUP / "toolchain.sh", env=environment) == f"{tmp_path}/bin\n"
    assert list(tmp_path.rglob("*")) == [tmp_path / "bin"]


def add_old_tools(path: Path) -> None:
    for name, version in OLD.items():
        (path / name).write_text(f"#!/bin/sh\necho {version}\n")
        (path / name).chmod(0o755)


# Each downloads 100 MB or more.
@pytest.mark.nightly
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("source", ["conda", "debian"])
def test_missing_or_old_tools_are_installed(source, tmp_path):
    path, cache = Path(path_without(tmp_path / "bin", *TOOLS)), tmp_path / "cache"
    environment = {**plain_environment(), "PATH": str(path), "ANABRANCH_CACHE": str(cache)}
    if source == "debian":
        add_old_tools(path)
    elif not (micromamba := shutil.which("micromamba")):
        pytest.skip("conda-forge needs micromamba")
    else:
        (path / "micromamba").symlink_to(micromamba)
        # A rustup that cannot install: its server is an empty folder.
        environment["RUSTUP_DIST_SERVER"] = (tmp_path / "nothing").as_uri()
        if rustup := shutil.which("rustup"):
            (path / "rustup").symlink_to(rustup)

    # In a recipe of the Makefile, after the target that all others begin with.
    recipe = "cargo new -q --vcs none it && cd it && cargo run -q && cargo test -q && cargo clippy -q && cargo fmt --check"
    probe = f"probe: setup ; @cd {tmp_path} && {recipe} && node --print '6 * 7' && npm --version"
    printed = output("make", "--eval", probe, "probe", cwd=ROOT, env=environment, seconds=1500).splitlines()
    assert "Hello, world!" in printed
    assert "42" in printed
    assert printed[-1] != OLD["npm"]
    assert source in (cache / "bin/cargo").resolve().parts
    shutil.rmtree(cache)
