"""The Python package in a new environment. The examples are those of its page."""

from __future__ import annotations

import re
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from dist.release import FILES
from harness import credentials
from packages.conftest import knows_kubectl, runs_bench

EXAMPLES = re.findall(r"```python\n(.*?)```", (FILES / "python/README.md").read_text(), re.DOTALL)

ENVIRONMENT_TEST = """
import boto3

def test_variables_are_set(anabranch_environment):
    assert "orders" in boto3.client("kinesis").list_streams()["StreamNames"]

def test_every_service_of_kcl_goes_to_the_server(anabranch_environment):
    clients = {name: boto3.client(name) for name in ("dynamodb", "cloudwatch", "sts")}
    assert {client.meta.endpoint_url for client in clients.values()} == {anabranch_environment.endpoint_url}
    assert clients["dynamodb"].list_tables()["TableNames"] == []
    assert clients["sts"].get_caller_identity()["Account"] == "000000000000"

def test_another_dynamodb_stays(monkeypatch, request):
    monkeypatch.setenv("AWS_ENDPOINT_URL_DYNAMODB", "http://127.0.0.1:8000")
    monkeypatch.setenv("AWS_ENDPOINT_URL_KINESIS", "http://127.0.0.1:8001")
    server = request.getfixturevalue("anabranch_environment")
    assert boto3.client("dynamodb").meta.endpoint_url == "http://127.0.0.1:8000"
    assert boto3.client("kinesis").meta.endpoint_url == server.endpoint_url

def test_variables_are_gone(anabranch):
    import os
    assert "AWS_ENDPOINT_URL_KINESIS" not in os.environ
"""

WITH_CREDENTIALS = """
import sys, anabranch, boto3
file, key, secret = sys.argv[1:]
with anabranch.Server("--credentials", file, "--region=eu-west-1", access_key_id=key, secret_access_key=secret) as server:
    print(boto3.client("kinesis", **server.client_options).list_streams()["StreamNames"])
    try:
        boto3.client("kinesis", **{**server.client_options, "aws_access_key_id": "other"}).list_streams()
    except Exception as error:
        print(error.response["Error"]["Code"])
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
    assert runs_bench(environment / "bin/anabranch")


def test_fixtures(environment, tmp_path):
    (tmp_path / "test_page.py").write_text(EXAMPLES[0])
    (tmp_path / "test_variables.py").write_text(ENVIRONMENT_TEST)
    subprocess.run([environment / "bin/python", "-m", "pytest", "-q", "-p", "no:cacheprovider", "."], cwd=tmp_path, check=True)


def test_server_without_pytest(environment, tmp_path):
    shown = subprocess.run([environment / "bin/python", "-c", EXAMPLES[1]], check=True, capture_output=True, text=True).stdout
    assert shown.startswith("http://127.0.0.1:")


def test_server_with_credentials(environment, tmp_path):
    arguments = [credentials.write(tmp_path / "keys.yaml"), credentials.OWNER.access_key, credentials.OWNER.secret_key]
    command = [environment / "bin/python", "-c", WITH_CREDENTIALS, *arguments]
    assert subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout == "[]\nUnrecognizedClientException\n"


def test_error_shows_why_the_server_did_not_start(environment):
    script = "import anabranch; anabranch.Server('--no-such-flag').start()"
    done = subprocess.run([environment / "bin/python", "-c", script], capture_output=True, text=True)
    assert "anabranch did not start" in done.stderr
    assert "--no-such-flag" in done.stderr
