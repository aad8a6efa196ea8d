"""A pool of three pods with retained records grows to six under load. `aims.py` judges the results.

The clock starts with the change of `minReplicas`, so it includes the start of the pods and the chart's delay before a rebalance.
"""

from __future__ import annotations

import contextlib
import json
import re
import shutil
import sys
import time
import urllib.request
from collections.abc import Iterator

from bench.comparison.runs import troubles
from bench.replicated.many_shards import STEADY
from bench.replicated.testbed import CHANGE_SECONDS_MAX, UNLIMITED, Testbed
from bench.replicated.usage import told
from bench.replicated.work import BATCH, GROWTH_SECONDS, GROWTH_SHARE, RECORD_BYTES, Plan
from e2e.installation import make_namespace
from harness.buckets import ACCESS_KEY, SECRET_KEY, Minio
from harness.server import REGION

#: Of the pool and of its stream.
NAME = "growth"
GIB = 1 << 30
#: Three replicas, and either the bucket with its tails or the copies on the new pods.
DISK_FACTOR = 4.5
FILL_SECONDS_MAX = 1800
#: A load report covers 75 s. The autoscaler must not take the fill for the load.
SETTLE_SECONDS = 80
SAMPLE_SECONDS = 10
WATCH_SECONDS_MAX = 300


def without_bucket(bed: Testbed, shards: int, plan: Plan) -> dict:
    bed.delete(*bed.streams())
    return grow(bed, shards, plan.scale * GIB)


def with_bucket(bed: Testbed, shards: int, plan: Plan) -> dict:
    """The chart's `localRetention` keeps all records on the volumes too. A bucket needs an installation of its own."""
    bed.delete(*bed.streams())
    cluster = bed.installation.cluster
    with Minio(cluster.state.addresses.host_end) as minio, contextlib.ExitStack() as cleanup:
        make_namespace(cluster, NAME)
        cleanup.callback(cluster.kubectl, "delete", "namespace", NAME, "--wait=false")
        keys = (f"--from-literal=accessKeyId={ACCESS_KEY}", f"--from-literal=secretAccessKey={SECRET_KEY}")
        cluster.kubectl("create", "secret", "generic", "bucket", *keys, "--namespace", NAME)
        store = {"url": minio.url(NAME), "endpoint": minio.endpoint, "region": REGION, "credentialsSecretName": "bucket"}
        own = bed.install_in(NAME, *(f"objectStore.{name}={value}" for name, value in store.items()))
        cleanup.callback(own.installation.run_helm, "uninstall")
        return grow(own, shards, plan.scale * 10 * GIB)


def grow(bed: Testbed, shards: int, retained_bytes: float) -> dict:
    needed = DISK_FACTOR * retained_bytes + 4 * GIB
    if shutil.disk_usage(bed.installation.cluster.state.directory).free < needed:
        raise RuntimeError(f"this row needs {needed / GIB:.0f} GiB of free disk space: free some, or lower --scale")
    with pool_and_stream(bed, shards):
        calls = max(1, round(retained_bytes / (BATCH * RECORD_BYTES)))
        filled = told(bed.put(NAME, shards, FILL_SECONDS_MAX, "--count", str(calls)))
        if problems := troubles([filled]):
            raise RuntimeError(f"the fill is incomplete{problems}")
        patch(bed, "datastream", {"shardLimits": None})
        told(bed.put(NAME, shards, SETTLE_SECONDS, *STEADY))
        patch(bed, "datastream", {"autoscaling": {"minShards": shards, "maxShards": 2 * shards}})
        old_pods = {pod["metadata"]["name"] for pod in bed.pods(NAME)}
        waiting = sum(sum(series.values()) for series in scrape(bed, "anabranch_tier_waiting_bytes").values())
        with bed.putting(NAME, shards, *STEADY) as load:
            patch(bed, "shardpool", {"minReplicas": 6, "maxReplicas": 6})
            samples = watch(bed, old_pods)
    return {"retainedBytes": filled["bytes"], "notUploadedBytes": waiting, "samples": samples, "load": told(load)}


@contextlib.contextmanager
def pool_and_stream(bed: Testbed, shards: int) -> Iterator[None]:
    """The pool cannot grow by itself, although the fill overloads it."""
    installation = bed.installation
    resources = {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"memory": "1Gi"}}
    pool = {"minReplicas": 3, "maxReplicas": 3, "requiredZones": 3, "storage": {"size": "40Gi"}, "resources": resources}
    try:
        installation.pool(NAME, pool)
        spec = {"shards": shards, "pool": NAME, "replication": {"factor": 3}, "shardLimits": UNLIMITED}
        installation.apply("DataStream", NAME, spec | {"deletionPolicy": "Delete"})
        bed.until_ready(NAME)
        yield
    finally:
        installation.kubectl("delete", "datastream", NAME, "--ignore-not-found", "--wait=false")
        installation.until("the stream is gone", lambda: NAME not in bed.streams(), CHANGE_SECONDS_MAX)
        installation.kubectl("delete", "shardpool", NAME, "--ignore-not-found", "--wait=false")
        installation.until("the pods are gone", lambda: not bed.pods(NAME), CHANGE_SECONDS_MAX)
        installation.kubectl("delete", "persistentvolumeclaims", f"--selector=anabranch.dev/pool={NAME}", "--wait=false")


def patch(bed: Testbed, kind: str, spec: dict) -> None:
    bed.installation.kubectl("patch", kind, NAME, "--type=merge", "--patch", json.dumps({"spec": spec}))


def watch(bed: Testbed, old_pods: set[str]) -> list[dict]:
    """The shares of the new pods until the time of the aim, and longer if they have not reached it."""
    begun = time.monotonic()
    samples = []
    before = scrape(bed, "anabranch_shard_incoming_records_total")
    for due in range(SAMPLE_SECONDS, WATCH_SECONDS_MAX + 1, SAMPLE_SECONDS):
        time.sleep(max(0.0, begun + due - time.monotonic()))
        seconds = time.monotonic() - begun
        after = scrape(bed, "anabranch_shard_incoming_records_total")
        led = led_share(before, after, old_pods)
        stored = stored_share(bed, old_pods)
        samples.append({"seconds": seconds, "led": led, "stored": stored})
        print(f"bench: after {seconds:.0f} s, the new pods lead {led:.0%} and store {stored:.0%} of the writes", file=sys.stderr)
        if due >= GROWTH_SECONDS and min(led, stored) >= GROWTH_SHARE:
            break
        before = after
    return samples


def scrape(bed: Testbed, metric: str) -> dict[str, dict[str, float]]:
    """By pod and labels. A pod that is still starting is left out."""
    found = {}
    for pod in bed.pods(NAME):
        if any(it["ready"] for it in pod["status"].get("containerStatuses", [])):
            with urllib.request.urlopen(f"http://{pod['status']['podIP']}:9567/metrics", timeout=20) as response:
                series = re.findall(rf"(?m)^{metric}(\S*) (\S+)$", response.read().decode())
            found[pod["metadata"]["name"]] = {labels: float(value) for labels, value in series}
    return found


def led_share(before: dict[str, dict[str, float]], after: dict[str, dict[str, float]], old_pods: set[str]) -> float:
    """Of the records that leaders have accepted between two scrapes."""
    if missing := old_pods - after.keys():
        raise RuntimeError(f"the share is unknown, because {', '.join(sorted(missing))} is not ready")
    accepted = {
        pod: sum(max(0.0, count - before.get(pod, {}).get(labels, 0.0)) for labels, count in series.items())
        for pod, series in after.items()
    }
    return sum(count for pod, count in accepted.items() if pod not in old_pods) / max(1.0, sum(accepted.values()))


def stored_share(bed: Testbed, old_pods: set[str]) -> float:
    """Of the writes of all voters. The keys are random, so the load of an open shard follows from its range of hash keys."""
    listed = bed.installation.kinesis().list_shards(StreamName=NAME, ShardFilter={"Type": "AT_LATEST"})["Shards"]
    ranges = {it["ShardId"]: it["HashKeyRange"] for it in listed}
    share = 0.0
    for shard in bed.installation.get("shards", f"--selector=anabranch.dev/stream={NAME}")["items"]:
        keys = ranges.get(shard["spec"]["shardId"])
        voters = set(shard.get("status", {}).get("voters", []))
        if keys and voters:
            width = (int(keys["EndingHashKey"]) - int(keys["StartingHashKey"]) + 1) / (1 << 128)
            share += width * len(voters - old_pods) / len(voters)
    return share
