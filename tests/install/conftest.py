"""What the tests of the ways to install have in common."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import urllib.request
from pathlib import Path

import pytest

from harness import kinesis as k
from harness.server import Server

ROOT = Path(__file__).parents[2]
SETUP = ROOT / "tools/setup"
#: A build of RocksDB and of all crates on two busy cores.
BUILD_SECONDS = 3 * 60 * 60


@pytest.fixture
def scratch(tmp_path):
    """A folder for a large build or download, which pytest would keep."""
    yield tmp_path
    shutil.rmtree(tmp_path)


def output(*command: str | Path, seconds: float = 300, **options) -> str:
    """The standard output of a command that must succeed."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=seconds, **options)
    assert done.returncode == 0, done.stdout[-10_000:] + done.stderr[-10_000:]
    return done.stdout


def plain_environment() -> dict[str, str]:
    """Without what `make` and `tools/setup/cargo.sh` set."""
    ours = re.compile("ANABRANCH_|ROCKSDB_|BOTOCORE_|CARGO_TARGET_DIR|CARGO_ENCODED_RUSTFLAGS|RUSTFLAGS")
    return {name: value for name, value in os.environ.items() if not ours.match(name)}


def warm_start(profile: str, target: Path) -> dict[str, str]:
    """Copies what the tests have compiled to `target`, and returns the variables with which plain Cargo reuses it.

    A build from nothing takes an hour or more, half of it for RocksDB. Only the test of `cargo install` pays for that.
    """
    cached, folder = Path(os.environ["CARGO_TARGET_DIR"]), "debug" if profile == "dev" else "release"
    (target / folder).mkdir(parents=True)
    names = [cached / folder / name for name in (".fingerprint", "build", "deps")]
    # Cargo's lock keeps a build of another part out.
    output("flock", cached / folder / ".cargo-lock", "cp", "--archive", *names, target / folder, seconds=BUILD_SECONDS)
    output("cp", cached / "sources.json", target)
    listed = output("bash", "-c", f'. "$0" {profile} && env --null', SETUP / "cargo-env.sh", seconds=BUILD_SECONDS)
    variables = dict(entry.split("=", 1) for entry in listed.split("\0") if entry)
    return {name: value for name, value in variables.items() if re.match("ROCKSDB_|CARGO_ENCODED_RUSTFLAGS", name)}


def path_without(folder: Path, *patterns: str) -> str:
    """A PATH with Debian's commands, except those that match a pattern."""
    folder.mkdir()
    for command in Path("/usr/bin").iterdir():
        if not any(command.match(pattern) for pattern in patterns):
            (folder / command.name).symlink_to(command)
    return str(folder)


def check_server(server: Server) -> None:
    """The server stores a record, and serves the console with its script."""
    kinesis = k.client(server)
    kinesis.create_stream(StreamName="it", ShardCount=1)
    k.wait_active(kinesis, "it")
    shard = kinesis.put_record(StreamName="it", PartitionKey="1", Data=b"hello")["ShardId"]
    iterator = kinesis.get_shard_iterator(StreamName="it", ShardId=shard, ShardIteratorType="TRIM_HORIZON")["ShardIterator"]
    assert [record["Data"] for record in kinesis.get_records(ShardIterator=iterator)["Records"]] == [b"hello"]
    with urllib.request.urlopen(f"{server.admin}/console/", timeout=30) as page:
        (script,) = re.findall(r'src="(/console/assets/[^"]+\.js)"', page.read().decode())
    assert server.admin_status(script) == 200
