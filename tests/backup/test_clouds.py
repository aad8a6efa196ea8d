"""`az://` and `gs://` on loopback, with the variables that the chart sets. With explicit keys, no client asks for a token."""

from __future__ import annotations

import base64
import email.utils
import hmac
import json
import os
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from backup.sites import STREAM, Site, put, read
from harness import kinesis as k
from harness.buckets import Minio
from harness.clock import Clock, needs_faketime
from harness.ports import free_port
from harness.service import Service

SETUP = Path(__file__).parents[2] / "tools/setup"
ACCOUNT, KEY = "shop", b"k" * 32


def put_to_azure(endpoint: str, path: str) -> None:
    """Creates the container `streams`, or an empty blob in it."""
    headers = {"x-ms-blob-type": "BlockBlob", "x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    signed = ["PUT", *[""] * 11, *(f"{name}:{value}" for name, value in headers.items())]
    signed += [f"/{ACCOUNT}/{ACCOUNT}/streams{path}".replace("?restype=", "\nrestype:")]
    signature = base64.b64encode(hmac.digest(KEY, "\n".join(signed).encode(), "sha256")).decode()
    headers["Authorization"] = f"SharedKey {ACCOUNT}:{signature}"
    request = urllib.request.Request(f"{endpoint}/streams{path}", headers=headers, method="PUT")
    assert urllib.request.urlopen(request, timeout=30).status == 201


@pytest.fixture
def azure(tmp_path: Path) -> Iterator[Site]:
    node = subprocess.check_output([SETUP / "node.sh", "22"], text=True).strip()
    program, port = subprocess.check_output([SETUP / "azurite.sh"], text=True).strip(), free_port()
    key, endpoint = base64.b64encode(KEY).decode(), f"http://127.0.0.1:{port}/{ACCOUNT}"
    command = [f"{node}/node", program, "--blobHost", "127.0.0.1", "--blobPort", str(port), "--inMemoryPersistence"]
    command += ["--disableTelemetry", "--silent"]
    env = {"AZURE_STORAGE_ACCOUNT_NAME": ACCOUNT, "AZURE_STORAGE_ACCOUNT_KEY": key, "ANABRANCH_OBJECT_STORE_ENDPOINT": endpoint}
    azurite = Service(command, port=port, env={"AZURITE_ACCOUNTS": f"{ACCOUNT}:{key}"})
    azurite.cwd = tmp_path
    with azurite:
        put_to_azure(endpoint, "?restype=container")
        site = Site(tmp_path, "az://streams/test", env)
        yield site
        site.discard()


@pytest.fixture
def google(tmp_path: Path) -> Iterator[Site]:
    """The client uses the XML API, which MinIO understands. fake-gcs-server lacks its uploads and the offset of listings."""
    with Minio() as minio:
        minio.allow_anonymous()
        key = json.dumps({"disable_oauth": True, "private_key": "", "private_key_id": "", "client_email": ""})
        site = Site(
            tmp_path, "gs://streams/test", {"GOOGLE_SERVICE_ACCOUNT_KEY": key, "ANABRANCH_OBJECT_STORE_ENDPOINT": minio.endpoint}
        )
        yield site
        site.discard()


@needs_faketime
@pytest.mark.nightly
@pytest.mark.timeout(1_200)
@pytest.mark.parametrize("cloud", ["azure", "google"])
def test_records_leave_the_volume_and_return_after_a_restore(request, cloud):
    site = request.getfixturevalue(cloud)
    clock = Clock(site.scratch / "clock")
    site.env |= clock.environment()
    kinesis, written = site.start("--local-retention", "1m"), [os.urandom(500_000) for _ in range(60)]
    numbers = [put(kinesis, it) for it in written]
    clock.set("+3m")
    offloaded = lambda: float(site.server.metrics().split("\nanabranch_tier_offloaded_bytes_total ")[1].split()[0])  # noqa: E731
    k.eventually(lambda: offloaded() >= 60 * 500_000, what="the trim")

    site.server.restart()
    late = k.iterator(kinesis, STREAM, kind="AT_SEQUENCE_NUMBER", StartingSequenceNumber=numbers[50])
    assert k.eventually(lambda: kinesis.get_records(ShardIterator=late, Limit=1)["Records"])[0]["Data"] == written[50]
    put(kinesis, b"in a tail")
    site.back_up()
    site.run("backup", "verify", site.url)
    site.lose_server()
    assert read(site.recover()) == [*written, b"in a tail"]


@pytest.mark.nightly
@pytest.mark.timeout(1_200)
def test_odd_keys_in_azure_stop_neither_deletions_nor_a_restore(azure):
    for folder in ("points", "owners", "catalogs", "shards"):
        for key in ("/x", "old/", "old-2/", "%F0%9F%98%80", "%EF%BC%A1"):
            put_to_azure(azure.env["ANABRANCH_OBJECT_STORE_ENDPOINT"], f"/test/{folder}/{key}")
    put(azure.start("--restore-window", "1s"), b"one")
    first = azure.back_up()["time"]
    oldest = lambda: json.loads(azure.run("backup", "status", azure.url, "-o", "json").stdout)["oldestPoint"]  # noqa: E731
    k.eventually(lambda: oldest() > first, what="the deletion of a point")
    azure.lose_server()
    assert read(azure.recover()) == [b"one"]
