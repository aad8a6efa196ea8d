"""The first record of the README, of the manual and of `make run` reads `hello`, with either version of the aws CLI."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from harness.kinesis import eventually
from harness.server import Server, binary, free_port
from image.anabranch import release_binary
from install.conftest import ROOT, SETUP, output


@pytest.fixture(scope="module", params=[1, 2], ids=["aws-1", "aws-2"])
def environment(request, tmp_path_factory) -> dict[str, str]:
    """That of a new terminal, with `aws` and `anabranch` on the PATH."""
    if request.param == 1:
        prefix = output(SETUP / "python.sh", SETUP / "aws-cli.txt")
    elif shutil.which("micromamba"):
        prefix = output(SETUP / "conda.sh", "conda/awscli-2", "awscli=2")
    else:
        pytest.skip("version 2 of the aws CLI comes from conda-forge, which needs micromamba")
    home = tmp_path_factory.mktemp("home")
    (home / "aws").symlink_to(Path(prefix.strip()) / "bin/aws")
    (home / "anabranch").symlink_to(binary())
    variables = {"PATH": f"{home}:{os.environ['PATH']}", "HOME": str(home), "AWS_EC2_METADATA_DISABLED": "true"}
    assert output(home / "aws", "--version", env=variables).startswith(f"aws-cli/{request.param}.")
    return variables


def last_line_of(commands: list[str], environment: dict[str, str]) -> str:
    """The last command is `anabranch tail`, which waits for more records unless it has `--no-follow`."""
    assert " tail " in commands[-1]
    script = "\n".join(commands).removesuffix(" --no-follow") + " --no-follow"
    return output("bash", "-euo", "pipefail", "-c", script, env=environment).splitlines()[-1]


@pytest.mark.parametrize("page", ["README.md", "docs/start/install.md"])
def test_commands_of_a_page(page, environment):
    blocks = re.findall(r"```console\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
    block = next(block for block in blocks if "aws kinesis create-stream" in block)
    with Server() as server:
        block = block.replace("http://127.0.0.1:4567", server.endpoint).replace("~/.cache/anabranch/target/debug/", "")
        assert server.endpoint in block
        assert last_line_of(re.findall(r"(?m)^\$ (.*)", block), environment) == "hello"


def test_commands_that_make_run_prints(environment, tmp_path):
    listen, log = f"127.0.0.1:{free_port()}", tmp_path / "log"
    (tmp_path / "target/debug").mkdir(parents=True)
    (tmp_path / "target/debug/anabranch").symlink_to(binary())
    settings = {
        "CARGO_TARGET_DIR": str(tmp_path / "target"),
        "ANABRANCH_DATA_DIR": str(tmp_path / "data"),
        "ANABRANCH_LISTEN": listen,
        "ANABRANCH_ADMIN_LISTEN": f"127.0.0.1:{free_port()}",
    }
    with log.open("w") as file:
        server = subprocess.Popen([SETUP / "run.sh"], env={**environment, **settings}, stdout=file, stderr=file)
    try:
        eventually(lambda: "ready" in log.read_text(), seconds=60, what="the server")
        assert "the dev profile" in log.read_text()
        assert last_line_of(re.findall(r"(?m)^  (\S.*)", log.read_text()), environment) == "hello"
    finally:
        server.kill()
        server.wait()


def test_link_to_the_dev_build_is_not_packaged(tmp_path, monkeypatch):
    (tmp_path / "release").mkdir()
    (tmp_path / "release/anabranch").symlink_to("../debug/anabranch")
    monkeypatch.setenv("CARGO_TARGET_DIR", str(tmp_path))
    monkeypatch.delenv("ANABRANCH_BIN", raising=False)
    with pytest.raises(SystemExit, match="make build"):
        release_binary()
