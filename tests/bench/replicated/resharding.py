"""The measurements of reshards with many shards, each with three replicas. `aims.py` judges their results."""

from __future__ import annotations

import collections
import contextlib
import json
import re
import time
from collections.abc import Iterator
from typing import Any

from bench.replicated.many_shards import STEADY
from bench.replicated.testbed import CHANGE_SECONDS_MAX, Testbed
from bench.replicated.usage import told
from bench.replicated.work import Plan
from harness.traffic import Producer, spread

#: Five times the load of 100 busy shards is then 2,000 records/s.
BUSY_RECORDS_PER_SECOND = 4
RECORDS_PER_SECOND_MAX = 7
BURST_FACTOR = 5
BURST_SECONDS_MAX = 120
#: Throttling has ended if no record is throttled for this long.
QUIET_SECONDS = 5
WRITE_VERBS = {"POST", "PUT", "PATCH", "APPLY", "DELETE"}


def reshard(bed: Testbed, shards: int, _: Plan) -> dict:
    """From half as many shards and back, with UpdateShardCount."""
    name, half = f"reshard-{shards}", (shards + 1) // 2
    bed.delete(name)
    bed.stream(name, half, room=shards)
    return {"up": update_shard_count(bed, name, half, shards), "back": update_shard_count(bed, name, shards, half)}


def update_shard_count(bed: Testbed, name: str, before: int, after: int) -> dict:
    kinesis = bed.installation.kinesis()

    def is_done() -> bool:
        summary = kinesis.describe_stream_summary(StreamName=name)["StreamDescriptionSummary"]
        return (summary["StreamStatus"], summary["OpenShardCount"]) == ("ACTIVE", after)

    shards_before = shards_with_status(bed, name)
    with bed.putting(name, before, *STEADY) as load:
        time.sleep(3)
        writes_before, begun = api_writes(bed), time.monotonic()
        kinesis.update_shard_count(StreamName=name, TargetShardCount=after, ScalingType="UNIFORM_SCALING")
        bed.installation.until(f"{after} shards", is_done, CHANGE_SECONDS_MAX)
        seconds = time.monotonic() - begun
        time.sleep(1)
    new_shards = shards_with_status(bed, name) - shards_before
    writes = dict(api_writes(bed) - writes_before)
    return {"from": before, "to": after, "seconds": seconds, "newShards": new_shards, "writes": writes, "load": told(load)}


def shards_with_status(bed: Testbed, name: str) -> int:
    """Waits until the status of every shard is complete, and returns their number."""

    def count() -> int:
        shards = bed.installation.get("shards", f"--selector=anabranch.dev/stream={name}")["items"]
        if all({"leader", "voters", "conditions"} <= set(it["status"]) for it in shards):
            return len(shards)
        time.sleep(2)
        return 0

    return int(str(bed.installation.until("every shard has its status", count, CHANGE_SECONDS_MAX)))


def api_writes(bed: Testbed) -> collections.Counter[str]:
    """The writes to our custom resources and to events that the API server has counted, by resource. Refused ones count too."""
    found: collections.Counter[str] = collections.Counter()
    metrics = bed.installation.kubectl("get", "--raw", "/metrics")
    for text, count in re.findall(r"^apiserver_request_total\{(.*)\} (\S+)$", metrics, re.MULTILINE):
        labels = dict(re.findall(r'(\w+)="([^"]*)"', text))
        if labels["verb"] in WRITE_VERBS and labels["group"] in ("anabranch.dev", "events.k8s.io"):
            found[labels["resource"]] += int(float(count))
    return found


def burst(bed: Testbed, shards: int, _: Plan) -> dict:
    """From a fivefold step of the load to the last throttled record."""
    name = autoscaled_stream(bed, f"burst-{shards}", shards)
    return raise_load(bed, name, shards)


def burst_with_node_off(bed: Testbed, shards: int, _: Plan) -> dict:
    name = autoscaled_stream(bed, f"node-off-{shards}", shards)
    with node_off(bed):
        return raise_load(bed, name, shards)


def autoscaled_stream(bed: Testbed, name: str, shards: int) -> str:
    bed.delete(name)
    bed.stream(name, shards, room=2 * BURST_FACTOR * shards)
    spec = {
        "shardLimits": {"writeRecordsPerSecond": RECORDS_PER_SECOND_MAX},
        "autoscaling": {"minShards": shards, "maxShards": 2 * BURST_FACTOR * shards},
    }
    bed.installation.kubectl("patch", "datastream", name, "--type=merge", "--patch", json.dumps({"spec": spec}))
    shards_with_status(bed, name)
    return name


@contextlib.contextmanager
def node_off(bed: Testbed) -> Iterator[None]:
    """A node with neither the only gateway nor the only operator."""
    installation, cluster = bed.installation, bed.installation.cluster
    needed = installation.get("pods", "--selector", "app.kubernetes.io/component in (gateway,operator)")["items"]
    node = min({it.name for it in cluster.state.nodes} - {pod["spec"]["nodeName"] for pod in needed})
    cluster.kill_node(node)
    try:
        yield
    finally:
        cluster.start_node(node)
        cluster.wait_until_ready(node)


class TimedClient:
    """Keeps the duration of the slowest put."""

    def __init__(self, kinesis: Any) -> None:
        self._kinesis = kinesis
        self.slowest_seconds = 0.0

    def put_records(self, **request: Any) -> Any:
        begun = time.monotonic()
        try:
            return self._kinesis.put_records(**request)
        finally:
            self.slowest_seconds = max(self.slowest_seconds, time.monotonic() - begun)


def raise_load(bed: Testbed, name: str, shards: int) -> dict:
    client = TimedClient(bed.installation.kinesis(attempts=1))
    with Producer(client, name, BUSY_RECORDS_PER_SECOND * shards, keys=spread()) as producer:
        # The autoscaler learns the load, and the shards of a lost node elect leaders.
        time.sleep(15)
        client.slowest_seconds = 0.0
        failures_before = len(producer.failures)
        begun = time.monotonic()
        producer.rate *= BURST_FACTOR
        while time.monotonic() < max(begun, producer.throttled_at) + QUIET_SECONDS:
            if time.monotonic() > begun + BURST_SECONDS_MAX:
                raise RuntimeError(f"records are still throttled after {BURST_SECONDS_MAX} s")
            time.sleep(0.2)
        quiet_since = time.monotonic() - QUIET_SECONDS
    accepted = sum(quiet_since < it.at <= quiet_since + QUIET_SECONDS for it in producer.acknowledged.values())
    return {
        "acceptedShare": accepted / QUIET_SECONDS / producer.rate,
        "seconds": max(producer.throttled_at - begun, 0.0),
        "shardsAfter": bed.installation.get("datastream", name)["status"]["shards"]["open"],
        "slowestSeconds": client.slowest_seconds,
        "failures": len(producer.failures) - failures_before,
    }
