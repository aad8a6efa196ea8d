"""The Kinesis Client Library continues after a restore, with the leases that the backup has."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from pipes.stand_ins import Authority

import pytest

from backup.sites import put
from harness.server import REGION

ROOT = Path(__file__).parents[2]


def consume(server, *expected: str) -> None:
    env = {
        **os.environ,
        "ANABRANCH_EXPECTED": ",".join(expected),
        "ANABRANCH_ENDPOINT": server.endpoint,
        # The clients need these two, although the test uses no TLS.
        "ANABRANCH_TLS_ENDPOINT": server.endpoint,
        "ANABRANCH_CA": str(Authority(server.scratch).folder / "ca.crt"),
        "AWS_ENDPOINT_URL": server.endpoint,
        "AWS_REGION": REGION,
        "AWS_ACCESS_KEY_ID": "AKIDEXAMPLE",
        "AWS_SECRET_ACCESS_KEY": "secret",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    }
    command = ["mvn", "--quiet", "--batch-mode", "--no-transfer-progress", "test", "-Dtest=KclRestoreTest"]
    subprocess.run(command, cwd=ROOT / "tests/api/java", env=env, check=True, timeout=360)


@pytest.mark.nightly
@pytest.mark.timeout(900)
def test_kcl_repeats_its_work_since_the_point_and_gets_every_new_record(site):
    subprocess.run([ROOT / "tools/setup/packages.sh", "java"], check=True)
    kinesis = site.start()
    put(kinesis, b"done")
    consume(site.server, "done")
    put(kinesis, b"repeated")
    point = site.back_up()["time"]
    put(kinesis, b"lost", b"lost", b"lost")
    consume(site.server, "repeated", "lost", "lost", "lost")
    site.lose_server()

    put(site.recover("--to", point), b"new", b"newer")
    consume(site.server, "repeated", "new", "newer")
