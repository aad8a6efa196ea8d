"""Cargo without the project's scripts: `cargo build`, `cargo test` and `cargo install --git`."""

from __future__ import annotations

import json
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from harness.server import Server
from install.conftest import BUILD_SECONDS, ROOT, SETUP, check_server, output, path_without, plain_environment, warm_start

CONSOLE = ROOT / "dataplane/api/console"


@pytest.fixture(scope="module")
def build_script(tmp_path_factory) -> Path:
    """The build script of the console. It has no dependencies, so it compiles in seconds."""
    script = tmp_path_factory.mktemp("console") / "build-script"
    output("rustc", "--edition", "2024", "-o", script, "build.rs", cwd=CONSOLE)
    return script


def build_pages(script: Path, out: Path, **variables: str) -> subprocess.CompletedProcess:
    environment = {**plain_environment(), "OUT_DIR": str(out), **variables}
    return subprocess.run([script], cwd=CONSOLE, env=environment, capture_output=True, text=True, timeout=300)


@pytest.fixture
def path_without_node(tmp_path) -> str:
    return path_without(tmp_path / "bin", "node*", "np[mx]")


def test_pages_are_built_outside_the_sources(build_script, tmp_path):
    status = ["git", "status", "--porcelain", "--ignored", "--", "ui", ":!ui/node_modules"]
    before = output(*status, cwd=CONSOLE)
    built = build_pages(build_script, tmp_path)
    assert built.returncode == 0, built.stderr
    assert "/console/assets/" in (tmp_path / "pages/index.html").read_text()
    assert "cargo::rerun-if-changed=ui/src/main.tsx\n" in built.stdout
    assert output(*status, cwd=CONSOLE) == before


def test_build_without_node_says_what_is_missing(build_script, path_without_node, tmp_path):
    built = build_pages(build_script, tmp_path, PATH=path_without_node)
    assert built.returncode != 0
    assert "Node.js 18" in built.stderr
    assert "ANABRANCH_CONSOLE_PAGES=none" in built.stderr


def test_prebuilt_pages_or_none_need_no_node(build_script, path_without_node, tmp_path):
    prebuilt = tmp_path / "prebuilt"
    prebuilt.mkdir()
    rejected = build_pages(build_script, tmp_path, PATH=path_without_node, ANABRANCH_CONSOLE_PAGES=str(prebuilt))
    assert "folder with index.html" in rejected.stderr
    (prebuilt / "index.html").write_text("prebuilt")
    assert build_pages(build_script, tmp_path, PATH=path_without_node, ANABRANCH_CONSOLE_PAGES=str(prebuilt)).returncode == 0
    assert (tmp_path / "pages/index.html").read_text() == "prebuilt"
    assert build_pages(build_script, tmp_path, PATH=path_without_node, ANABRANCH_CONSOLE_PAGES="none").returncode == 0
    assert list((tmp_path / "pages").iterdir()) == []


def test_no_other_package_of_the_repository_has_the_name_to_install():
    """`cargo install --git` reads every manifest, also outside the workspace."""
    found = output("git", "grep", "--files-with-matches", "-E", '^name = "anabranch(-bench)?"$', "--", "*Cargo.toml", cwd=ROOT)
    metadata = json.loads(output("cargo", "metadata", "--no-deps", "--format-version", "1", cwd=ROOT))
    members = {package["manifest_path"] for package in metadata["packages"]}
    assert len(found.split()) == 2
    assert {str(ROOT / name) for name in found.split()} <= members


@pytest.mark.nightly
@pytest.mark.timeout(BUILD_SECONDS)
def test_cargo_build_and_test_in_a_clone(scratch, monkeypatch):
    output("git", "clone", "--quiet", ROOT, scratch)
    options = {"cwd": scratch, "env": plain_environment() | warm_start("dev", scratch / "target"), "seconds": BUILD_SECONDS}
    output(SETUP / "mtimes.py", scratch / "target", cwd=scratch)
    monkeypatch.setenv("ANABRANCH_BIN", str(scratch / "target/debug/anabranch"))
    output("cargo", "build", **options)
    with Server() as server:
        check_server(server)
    output("cargo", "test", **options)
    assert output("git", "status", "--porcelain", "--ignored", cwd=scratch) == "!! target/\n"

    options["env"]["ANABRANCH_CONSOLE_PAGES"] = "none"
    output("cargo", "build", **options)
    with Server() as server:
        with pytest.raises(urllib.error.HTTPError) as missing:
            urllib.request.urlopen(f"{server.admin}/console/", timeout=30)
        assert "built without the console" in missing.value.read().decode()
        assert "built without the console" in server.log()


@pytest.mark.nightly
@pytest.mark.timeout(BUILD_SECONDS)
def test_cargo_install_from_git(scratch, monkeypatch):
    command = ["cargo", "install", "--locked", "--root", scratch, "--target-dir", scratch / "target", "--git", ROOT.as_uri()]
    output(*command, "anabranch", "anabranch-bench", cwd=scratch, env=plain_environment(), seconds=BUILD_SECONDS)
    monkeypatch.setenv("ANABRANCH_BIN", str(scratch / "bin/anabranch"))
    with Server() as server:
        check_server(server)
    assert "put-records" in output(scratch / "bin/anabranch", "bench", "--help")
