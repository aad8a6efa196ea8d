"""Flink continues from savepoints that are behind a restored point, or ahead of it. It gets every new record, or fails."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from backup.sites import FIRST, STREAM, put
from backup.test_kcl import ROOT, environment, maven
from harness import kinesis as k

OPENS = (
    "-DargLine=-XX:TieredStopAtLevel=1 --add-opens=java.base/java.util=ALL-UNNAMED --add-opens=java.base/java.lang=ALL-UNNAMED"
)


def run_job(site, savepoint: Path | None, *expected: str, error: str = "") -> Path | None:
    """Returns the next savepoint."""
    folder = site.scratch / k.unique_name("savepoints")
    env = environment(site.server, *expected) | {"ANABRANCH_SAVEPOINTS": folder.as_uri(), "ANABRANCH_ERROR": error}
    env |= {"ANABRANCH_FROM": savepoint.as_uri()} if savepoint else {}
    # The connector's SDK prints a stack trace if this is /dev/null.
    del env["AWS_CONFIG_FILE"]
    subprocess.run([*maven("RestoreTest"), OPENS], cwd=ROOT / "tests/api/flink", env=env, check=True)
    return None if error else next(folder.iterdir())


@pytest.mark.nightly
@pytest.mark.timeout(1_200)
def test_flink_gets_every_new_record_or_fails_at_a_lost_position(site):
    subprocess.run([ROOT / "tools/setup/packages.sh", "java"], check=True)
    kinesis = site.start()
    put(kinesis, b"done")
    behind = run_job(site, None, "done")
    put(kinesis, b"kept")
    point = site.back_up()["time"]
    put(kinesis, b"lost", b"lost", b"lost")
    at_lost_record = run_job(site, behind, "kept", "lost", "lost", "lost")
    kinesis.split_shard(StreamName=STREAM, ShardToSplit=FIRST, NewStartingHashKey="9")
    k.wait_active(kinesis, STREAM)
    put(kinesis, b"in a lost child")
    in_lost_children = run_job(site, at_lost_record, "in a lost child")
    site.lose_server()

    put(site.recover("--to", point), b"new", b"newer")
    run_job(site, behind, "kept", "new", "newer")
    run_job(site, at_lost_record, error="the shard has no such record")
    run_job(site, in_lost_children, "new", "newer")
