"""A year of daily scaling: 20,000 closed shards with a record each, on a single server and, after a restore, in a cluster."""

from __future__ import annotations

import statistics
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from bench.replicated.usage import Usage
from bench.tiered.testbed import LATENCY, STREAM, Row, create, metric, scaled, scratch
from e2e.installation import Installation
from e2e.test_backup import BUCKET, NEW_KEY, RESTORE, Site, certificate
from harness import kinesis as k
from harness.bucket_proxy import BucketProxy
from harness.buckets import Minio
from harness.clock import Clock
from harness.cluster import Cluster
from harness.server import Server, binary
from image import anabranch as image

CLOSED = 20_000
OPEN = 100
REST_SECONDS = 30
QUIET_SECONDS = 12
NAMESPACE = "history"


def write_history(kinesis: Any, closed: int) -> int:
    """Returns the number of closed shards."""
    count, target = 0, OPEN
    while count < closed or target != OPEN:
        found = k.shards(kinesis, STREAM, ShardFilter={"Type": "AT_LATEST"})
        records = [{"PartitionKey": "k", "ExplicitHashKey": it["HashKeyRange"]["StartingHashKey"], "Data": b"x"} for it in found]
        assert kinesis.put_records(StreamName=STREAM, Records=records)["FailedRecordCount"] == 0
        count, target = count + len(found), 3 * OPEN - target
        kinesis.update_shard_count(StreamName=STREAM, TargetShardCount=target, ScalingType="UNIFORM_SCALING")
        k.wait_active(kinesis, STREAM, 600)
    return count


def list_shards(where: str, kinesis: Any) -> Row:
    def milliseconds(**request: object) -> float:
        began = time.monotonic()
        kinesis.list_shards(StreamName=STREAM, **request)
        return 1_000 * (time.monotonic() - began)

    page = statistics.median(milliseconds() for _ in range(5))
    latest = statistics.median(milliseconds(ShardFilter={"Type": "AT_LATEST"}) for _ in range(5))
    began = time.monotonic()
    count = len(k.shards(kinesis, STREAM))
    result = f"a page {page:.0f} ms, the open shards {latest:.0f} ms, all {count:,} in {time.monotonic() - began:.1f} s"
    return f"{where}: `ListShards`, with boto3", result, ""


def at_rest(where: str, pids: dict[str, int]) -> Iterator[Row]:
    with Usage(pids) as usage:
        time.sleep(REST_SECONDS)
    for name, used in usage.of_last(REST_SECONDS).items():
        yield f"{where}: {name} at rest", f"{used['peakMib']:.0f} MiB, {used['cores']:.2f} cores", ""


def is_quiet(server: Server) -> bool:
    """A start lists the chunks of each shard. A round of the backup takes a few requests."""
    before = metric(server, "bucket_requests_total")
    time.sleep(QUIET_SECONDS)
    return metric(server, "bucket_requests_total") - before < OPEN


def restarted(where: str, server: Server) -> Iterator[Row]:
    server.stop()
    began = time.monotonic()
    server.spawn().wait_ready(600)
    yield f"{where}: start", f"{time.monotonic() - began:.1f} s", ""
    k.eventually(lambda: is_quiet(server), seconds=1_800, what="the checks after a start")
    yield f"{where}: until the checks after the start end", f"{time.monotonic() - began - QUIET_SECONDS:.0f} s", ""
    assert server.process is not None
    yield from at_rest(where, {"server": server.process.pid})
    yield list_shards(where, k.client(server))


def on_a_server(minio: Minio, folder: Path, closed: int) -> Iterator[Row]:
    clock = Clock(folder / "clock")
    # Saves the wait for the local trim.
    clock.set("-5m")
    flags = ("--object-store", BUCKET["url"], "--local-retention=1m")
    with Server(*flags, data_dir=folder / "data", env=minio.env() | clock.environment()) as server:
        create(server, OPEN)
        yield from restarted("No closed shards", server)
        closed = write_history(k.client(server), closed)
        clock.set("+0")
        verified = 'operation="get"'
        k.eventually(
            lambda: metric(server, "bucket_requests_total", f"{{{verified}}}") >= closed,
            seconds=1_800,
            what="the trim",
            pause=2,
        )
        server.env = minio.env()
        yield from restarted(f"{closed:,} closed shards", server)


def processes() -> dict[str, int]:
    """The cluster is on this machine."""
    found = {}
    for process in Path("/proc").glob("[0-9]*"):
        try:
            command = (process / "cmdline").read_bytes().decode().split("\0")
            is_ours = f"={NAMESPACE}\0".encode() in (process / "environ").read_bytes() + (process / "cmdline").read_bytes()
        except OSError:
            continue
        if is_ours and command[0].endswith("anabranch-operator"):
            found["operator"] = int(process.name)
        elif is_ours and command[0].endswith("anabranch") and command[1] in ("shard", "gateway"):
            found[f"a {command[1]} pod"] = int(process.name)
    return found


def have_statuses(cluster: Installation) -> bool:
    """The operator writes those of closed shards after the restore, and is not at rest until then."""
    return all("closedAt" in it.get("status", {}) for it in cluster.get("shards")["items"] if "archive" in it["spec"])


def in_a_cluster(site: Site) -> Iterator[Row]:
    site.cluster.load_image("anabranch", lambda file: image.build(file, Path(binary()).parent))
    site.prepare(NAMESPACE)
    began = time.monotonic()
    cluster = site.install(NAMESPACE, site.values(**RESTORE), "--set=operator.resources.limits.memory=2Gi")
    cluster.kubectl("wait", "--for=create", "--timeout=600s", f"datastream/{STREAM}")
    cluster.kubectl("wait", "--for=jsonpath={.status.streamUid}", "--timeout=3600s", f"datastream/{STREAM}")
    written = time.monotonic() - began
    cluster.kubectl("wait", "--for=jsonpath={.status.phase}=Active", "--timeout=3600s", f"datastream/{STREAM}")
    kinesis = cluster.kinesis()
    k.wait_active(kinesis, STREAM, 600)
    kinesis.put_record(StreamName=STREAM, PartitionKey="k", Data=b"x")
    yield "Cluster: from `helm install` to the first put after the restore", f"{time.monotonic() - began:.0f} s", "60 s"
    yield "Cluster: of that, until all `Shard` objects exist", f"{written:.0f} s", ""
    cluster.kubectl("wait", "--for=condition=BackupCurrent", "--timeout=600s", f"datastream/{STREAM}")
    assert [it["Data"] for it in k.read_all(kinesis, STREAM, "shardId-000000000000")] == [b"x"]
    k.eventually(lambda: have_statuses(cluster), seconds=3_600, what="the statuses of closed shards", pause=REST_SECONDS)
    yield from at_rest("Cluster", processes())
    yield list_shards("Cluster", kinesis)


def measure(scale: float) -> Iterator[Row]:
    """Needs root, for the cluster."""
    with scratch() as folder, Minio() as minio:
        yield from on_a_server(minio, folder, scaled(CLOSED, scale))
        subprocess.run(["bash", "-c", NEW_KEY.removeprefix("$ ")], cwd=folder, check=True)
        cluster = Cluster.made()
        try:
            host = cluster.state.addresses.host_end
            with BucketProxy(minio.endpoint, LATENCY, host, certificate(folder, host)) as proxy:
                yield from in_a_cluster(Site(cluster, minio, proxy, folder))
        finally:
            Cluster.end()
