"""On small volumes and with the default memory, a stream without an end and hanging applications harm no KCL application."""

from __future__ import annotations

import base64
import json
import os
import secrets
import statistics
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from cluster.disks import Disk
from e2e.installation import Installation, Load, install
from e2e.test_deleted_claims import status, until_checkpointed, until_healthy
from harness.cluster import Cluster
from harness.server import binary
from harness.stalled import StalledHttp2, signed, subscriptions
from upgrade.consumer import Consumer

pytestmark = [pytest.mark.nightly, pytest.mark.every_night, pytest.mark.exclusive, pytest.mark.timeout(1200)]

GREEDY, QUIET = "images", "orders"
VALUES = "pool.minReplicas=3,pool.maxReplicas=3,pool.storage.size=1Gi"
LIMITS_MIB = {"gateway": 512, "shard": 1024}


@pytest.fixture
def site(cluster: Cluster) -> Iterator[Installation]:
    namespace = f"neighbours-{secrets.token_hex(2)}"
    disks = [Disk(cluster.state, f"{namespace}-{ordinal}", size_gib=1) for ordinal in range(3)]
    try:
        for ordinal, disk in enumerate(disks):
            disk.create()
            cluster.kubectl.apply(json.dumps(disk.volume(namespace, f"data-shared-shards-{ordinal}")))
        yield install(cluster, namespace, "--set", VALUES, base=())
    finally:
        for disk in disks:
            disk.remove()
        volumes = (f"pv/{disk.name}" for disk in disks)
        cluster.kubectl("delete", "--wait=false", "--ignore-not-found", f"namespace/{namespace}", *volumes)


def anabranch(site: Installation, *arguments: str) -> None:
    url, access_key, secret_key = site.access()
    keys = {"AWS_ACCESS_KEY_ID": access_key, "AWS_SECRET_ACCESS_KEY": secret_key, "AWS_EC2_METADATA_DISABLED": "true"}
    command = [binary(), *arguments, f"--endpoint-url={url}", "--region=us-east-1"]
    subprocess.run(command, env=os.environ | keys, stdin=subprocess.DEVNULL, check=True, timeout=120)


@contextmanager
def writing(site: Installation) -> Iterator[list[str | None]]:
    """Puts records of 1 MB without an end. The list has the error message of each, or None."""
    (url, *key), outcomes, stop = site.access(), [], threading.Event()
    # Encoded only once, because an SDK would hold up the other producers of this process.
    record = {"PartitionKey": "KEY-", "Data": base64.b64encode(os.urandom(1_000_000)).decode()}
    parts = json.dumps({"StreamName": GREEDY, "Records": [record] * 4}).encode().split(b"KEY-")

    def write() -> None:
        with closing(HTTPConnection(urlsplit(url).netloc, timeout=60)) as connection:
            while not stop.wait(0.2):
                body = parts[0] + b"".join(secrets.token_hex(4).encode() + part for part in parts[1:])
                connection.request("POST", "/", body, signed(url, tuple(key), "PutRecords", body))
                outcomes.extend(it.get("ErrorMessage") for it in json.load(connection.getresponse())["Records"])

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield outcomes
    finally:
        stop.set()
        thread.join()


def hang(site: Installation, stack: ExitStack) -> None:
    kinesis, (url, *key) = site.kinesis(), site.access()
    arn = kinesis.describe_stream_summary(StreamName=GREEDY)["StreamDescriptionSummary"]["StreamARN"]
    shards = [shard["ShardId"] for shard in kinesis.list_shards(StreamName=GREEDY)["Shards"]]
    for number in range(20):
        site.apply("StreamConsumer", f"hanging-{number}", {"stream": GREEDY})

    def active() -> list[str]:
        listed = kinesis.list_stream_consumers(StreamARN=arn)["Consumers"]
        return [it["ConsumerARN"] for it in listed if it["ConsumerStatus"] == "ACTIVE"]

    site.until("the consumers are active", lambda: len(active()) == 20, 120)
    for consumer in active():
        stack.enter_context(closing(StalledHttp2(url, "SubscribeToShard", subscriptions(consumer, shards), tuple(key))))


def print_latency(load: Load, when: str) -> None:
    """Of the puts since the last call."""
    percentiles = statistics.quantiles(load.seconds, n=100)
    print(f"puts {when}: median {1000 * percentiles[49]:.1f} ms, 99th percentile {1000 * percentiles[98]:.1f} ms")
    load.seconds.clear()


def peaks_mib(pod: str) -> Iterator[int]:
    """Of the processes in all pods of this name. Another namespace has such pods too."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if f"HOSTNAME={pod}".encode() in (process / "environ").read_bytes().split(b"\0"):
                lines = (process / "status").read_text().splitlines()
                yield from (int(line.split()[1]) // 1024 for line in lines if line.startswith("VmHWM"))


def check_pods(site: Installation) -> None:
    for pod in site.get("pods")["items"]:
        name, component = pod["metadata"]["name"], pod["metadata"]["labels"].get("app.kubernetes.io/component")
        assert not any(it["restartCount"] for it in pod["status"].get("containerStatuses", [])), name
        if component in LIMITS_MIB:
            peak_mib = max(peaks_mib(name))
            print(f"{name}: {peak_mib} MiB")
            assert peak_mib < LIMITS_MIB[component], name


def test_a_greedy_stream_and_hanging_applications_harm_no_other_stream(site: Installation, tmp_path: Path) -> None:
    three = {"pool": "shared", "replication": {"factor": 3}}
    site.stream(QUIET, 2, **three)
    site.stream(GREEDY, 16, shardLimits={"writeBytesPerSecond": "Unlimited"}, **three)
    site.until_gateways_know(GREEDY, 16)
    with Consumer(site, QUIET, tmp_path, retrieval="subscribe") as consumer, ExitStack() as hanging:
        with Load(site, QUIET) as load:
            until_checkpointed(site, load, consumer)
            print_latency(load, "alone")
            hang(site, hanging)
            with writing(site) as outcomes:
                site.until("the stream is throttled", lambda: len(outcomes) > 100 and all(outcomes[-100:]), 400)
                assert "too little free disk space" in outcomes[-1]
                assert f"streams purge {GREEDY} --before" in " ".join(status(site, QUIET).split())
                until_checkpointed(site, load, consumer)
                print_latency(load, "beside the greedy stream")

                anabranch(site, "streams", "update", GREEDY, "--max-size=100MiB", "--when-full=drop-oldest")
                site.until("the oldest records are dropped", lambda: not any(outcomes[-100:]), 120)
                site.until("the volumes have room", lambda: "free for records" not in status(site, QUIET), 120)
            anabranch(site, "streams", "purge", GREEDY, "--yes")
            assert not site.records(GREEDY)
        until_checkpointed(site, load, consumer)
    load.check()
    until_healthy(site)
    check_pods(site)
