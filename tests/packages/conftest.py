"""The packages for this machine, made once for all tests."""

from __future__ import annotations

import fcntl
import os
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

import boto3
import pytest

from dist.release import native

TESTS = Path(__file__).parent.parent


def make(target: Path) -> Path:
    command = [sys.executable, "-m", "dist", native(), "--compression", "0", "--image", "registry.example.com/anabranch"]
    subprocess.run([*command, "--target", target], cwd=TESTS.parent / "tools", check=True)
    return target


@pytest.fixture(scope="session")
def packages(tmp_path_factory: pytest.TempPathFactory, worker_id: str) -> Path:
    """The folder with the packages, which all workers share."""
    base = tmp_path_factory.getbasetemp()
    shared = base if worker_id == "master" else base.parent
    with open(shared / "dist.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (shared / "dist/SHA256SUMS").exists():
            make(shared / "dist")
    return shared / "dist"


@pytest.fixture(scope="session")
def package(packages: Path) -> Callable[[str], Path]:
    """The path of the one package whose name matches a pattern."""

    def find(pattern: str) -> Path:
        (found,) = packages.glob(pattern)
        return found

    return find


def knows_kubectl(plugin: Path, environment: Mapping[str, str] = os.environ) -> bool:
    """Whether the program knows its name `kubectl-anabranch`: it then looks for a cluster with kubectl, and finds none."""
    command = [plugin, "streams", "list"]
    done = subprocess.run(command, env={**environment, "KUBECONFIG": os.devnull}, capture_output=True, text=True)
    return "kubectl" in done.stderr


def runs_bench(anabranch: Path, environment: Mapping[str, str] = os.environ) -> bool:
    """Whether `anabranch bench` finds the load generator."""
    return "put-records" in subprocess.run([anabranch, "bench", "--help"], env=environment, capture_output=True, text=True).stdout


@pytest.fixture(scope="session")
def round_trip() -> Callable[[str], None]:
    """Create a stream at an endpoint, write a record and read it."""

    def check(endpoint: str) -> None:
        key = {"region_name": "us-east-1", "aws_access_key_id": "any", "aws_secret_access_key": "any"}
        kinesis = boto3.client("kinesis", endpoint_url=endpoint, **key)
        kinesis.create_stream(StreamName="it", ShardCount=1)
        kinesis.get_waiter("stream_exists").wait(StreamName="it", WaiterConfig={"Delay": 1})
        shard = kinesis.put_record(StreamName="it", PartitionKey="1", Data=b"hello")["ShardId"]
        iterator = kinesis.get_shard_iterator(StreamName="it", ShardId=shard, ShardIteratorType="TRIM_HORIZON")["ShardIterator"]
        (record,) = kinesis.get_records(ShardIterator=iterator)["Records"]
        assert record["Data"] == b"hello"

    return check
