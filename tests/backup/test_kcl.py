"""The Kinesis Client Library continues after a restore, with the leases of the backup or with later ones."""

from __future__ import annotations

import os
import re
import signal
import subprocess
from pathlib import Path
from pipes.stand_ins import Authority

import pytest

from backup.sites import FIRST, STREAM, put
from harness import kinesis as k
from harness.server import REGION, Server

ROOT = Path(__file__).parents[2]


def maven(test: str) -> list[str]:
    """One run at a time: each deletes the temporary files in the project's `target` when it ends."""
    return ["flock", "pom.xml", "mvn", "--quiet", "--batch-mode", "--no-transfer-progress", "test", f"-Dtest={test}"]


def environment(server, *expected: str) -> dict[str, str]:
    return {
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
        "MAVEN_OPTS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    }


def consume(server, *expected: str) -> None:
    subprocess.run(maven("KclRestoreTest"), cwd=ROOT / "tests/api/java", env=environment(server, *expected), check=True)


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


@pytest.mark.nightly
@pytest.mark.timeout(900)
def test_kcl_is_rejected_with_leases_of_lost_shards_and_gets_every_record_without_them(site, monkeypatch):
    """A second server stands for Amazon DynamoDB."""
    subprocess.run([ROOT / "tools/setup/packages.sh", "java"], check=True)
    with Server() as outside:
        monkeypatch.setenv("AWS_ENDPOINT_URL_DYNAMODB", outside.endpoint)
        kinesis = site.start()
        put(kinesis, b"kept")
        point = site.back_up()["time"]
        kinesis.split_shard(StreamName=STREAM, ShardToSplit=FIRST, NewStartingHashKey="9")
        k.wait_active(kinesis, STREAM)
        put(kinesis, b"lost")
        consume(site.server, "kept", "lost")
        site.lose_server()

        put(site.recover("--to", point), b"new")
        env = environment(site.server, "never")
        with subprocess.Popen(maven("KclRestoreTest"), cwd=ROOT / "tests/api/java", env=env, start_new_session=True) as stuck:
            try:
                rejected = r"(?m)^anabranch_gateway_requests_total.*GetShardIterator.*InvalidArgumentException.* [1-9]"
                k.eventually(lambda: re.search(rejected, site.server.metrics()), seconds=240, what="the rejection")
            finally:
                os.killpg(stuck.pid, signal.SIGKILL)

        tables, table = k.client(outside, "dynamodb"), f"{STREAM}-polling"
        for lease in tables.scan(TableName=table)["Items"]:
            tables.delete_item(TableName=table, Key={"leaseKey": lease["leaseKey"]})
        consume(site.server, "kept", "new")
