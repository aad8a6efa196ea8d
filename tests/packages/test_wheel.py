"""The Python package in a new environment. The examples are those of its page."""

from __future__ import annotations

import re
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from dist.release import FILES
from packages.conftest import knows_kubectl

EXAMPLES = re.findall(r"```python\n(.*?)```", (FILES / "python/README.md").read_text(), re.DOTALL)

ENVIRONMENT_TEST = """
import boto3

def test_variables_are_set(anabranch_environment):
    assert "orders" in boto3.client("kinesis").list_streams()["StreamNames"]

def test_variables_are_gone(anabranch):
    import os
    assert "AWS_ENDPOINT_URL_KINESIS" not in os.environ
"""


@pytest.fixture(scope="module")
def environment(package, tmp_path_factory) -> Path:
    """An environment with the wheel. It finds pytest and boto3 in that of the tests."""
    folder = tmp_path_factory.mktemp("wheel") / "environment"
    subprocess.run([sys.executable, "-m", "venv", folder], check=True)
    subprocess.run([folder / "bin/pip", "install", "--quiet", "--no-index", package("*.whl")], check=True)
    (packages,) = folder.glob("lib/*/site-packages")
    (packages / "tests.pth").write_text(sysconfig.get_path("purelib"))
    return folder


def test_commands_start_the_program(environment):
    shown = subprocess.run([environment / "bin/anabranch", "--version"], check=True, capture_output=True, text=True).stdout
    assert shown.startswith("anabranch ")
    assert knows_kubectl(environment / "bin/kubectl-anabranch")


def test_fixtures(environment, tmp_path):
    (tmp_path / "test_page.py").write_text(EXAMPLES[0])
    (tmp_path / "test_variables.py").write_text(ENVIRONMENT_TEST)
    subprocess.run([environment / "bin/python", "-m", "pytest", "-q", "-p", "no:cacheprovider", "."], cwd=tmp_path, check=True)


def test_server_without_pytest(environment, tmp_path):
    shown = subprocess.run([environment / "bin/python", "-c", EXAMPLES[1]], check=True, capture_output=True, text=True).stdout
    assert shown.startswith("http://127.0.0.1:")


def test_error_shows_why_the_server_did_not_start(environment):
    script = "import anabranch; anabranch.Server('--no-such-flag').start()"
    done = subprocess.run([environment / "bin/python", "-c", script], capture_output=True, text=True)
    assert "anabranch did not start" in done.stderr
    assert "--no-such-flag" in done.stderr
