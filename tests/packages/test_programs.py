"""The archive and the Debian package: each is unpacked or installed, started, and takes a record.

`cluster/test_image.py` tests the image.
"""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from harness.server import Server, free_port
from packages.conftest import runs_bench


def test_archive(package, round_trip, tmp_path, monkeypatch):
    subprocess.run(["tar", "--extract", "--file", package("anabranch-*-linux-*.tar.gz"), "--directory", tmp_path], check=True)
    (folder,) = tmp_path.iterdir()
    assert "complete" in (folder / "completions/anabranch.bash").read_text()
    licences = (folder / "THIRD-PARTY-LICENSES").read_text()
    # The last two are in the licence texts of Preact and uPlot.
    assert all(text in licences for text in ("tokio", "preact", "uplot", "Jason Miller", "Leon Sorokin"))
    assert runs_bench(folder / "anabranch")
    # krew refuses links.
    assert not any(path.is_symlink() for path in folder.rglob("*"))
    monkeypatch.setenv("ANABRANCH_BIN", str(folder / "anabranch"))
    with Server() as server:
        round_trip(server.endpoint)


@pytest.mark.skipif(os.geteuid() != 0, reason="a root directory of its own needs root")
def test_debian_package(package, tmp_path):
    script = Path(__file__).parent / "install-deb.sh"
    command = ["unshare", "--mount", "--pid", "--fork", "--kill-child", script, package("*.deb"), tmp_path, str(free_port())]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    print(done.stdout)
    assert done.returncode == 0
    assert done.stdout.endswith("passed\n")
