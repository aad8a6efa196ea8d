"""The measurements. Each yields rows of the report, and the README has their methods."""

from __future__ import annotations

import math
import re
import statistics
import time
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from fleet.container import Container
from fleet.observers import RENEW_DEADLINE_SECONDS, Shard
from fleet.testbed import OBJECTS, POOL, Testbed

PLANNING = "anabranch_operator_planning_seconds"
REST_SECONDS = 60
CHANGES = 20
#: Longer than the interval at which a gateway combines its work for several changes.
CHANGE_PAUSE_SECONDS = 1.2
SPLITS = 5
#: The operator waits before it returns leaders to a pod that was down. It would not notice a restart that takes no time.
LAST_POD_START_SECONDS = 10


class Row(NamedTuple):
    measure: str
    result: str
    aim: str = ""
    is_met: bool | None = None


def planning_histogram(bed: Testbed) -> Counter[str]:
    """`sum`, `count` and the upper bound of each bucket, added up over all other labels."""
    values: Counter[str] = Counter()
    for suffix, labels, value in re.findall(rf"^{PLANNING}_(\w+)(\S*) (\S+)$", bed.operator.metrics(), re.MULTILINE):
        values[re.search(r'\ble="(.+?)"', labels)[1] if suffix == "bucket" else suffix] += float(value)
    return values


def planning(rounds: Counter[str], when: str) -> Iterator[Row]:
    measure = f"One round of planning ({when})"
    if not rounds["count"]:
        yield Row(measure, "the operator reports no rounds", "100 ms")
        return
    mean_ms = 1000 * rounds["sum"] / rounds["count"]
    bound = min(float(key) for key, count in rounds.items() if key not in ("sum", "count") and count == rounds["count"])
    slowest = "the slowest above all buckets" if math.isinf(bound) else f"all within {1000 * bound:g} ms"
    yield Row(measure, f"{mean_ms:.1f} ms (mean of {rounds['count']:.0f}, {slowest})", "100 ms", mean_ms <= 100)


def cores_at_rest(container: Container, seconds: float) -> float:
    before = container.cpu_seconds()
    time.sleep(seconds)
    return (container.cpu_seconds() - before) / seconds


def rest(bed: Testbed) -> Iterator[Row]:
    changes_before = bed.shards.changes
    cores = cores_at_rest(bed.operator, REST_SECONDS)
    changes = bed.shards.changes - changes_before
    remark = f", but Shards changed {changes:,} times" if changes else ""
    yield Row("CPU of the operator at rest", f"{cores:.3f} cores{remark}", "0.1 cores", cores <= 0.1)


def change(bed: Testbed) -> Iterator[Row]:
    idle_cores = cores_at_rest(bed.gateway, CHANGES * CHANGE_PAUSE_SECONDS)
    shards = bed.shards.open()[:CHANGES]
    cpu_before = bed.gateway.cpu_seconds()
    began = time.monotonic()
    for shard in shards:
        # This changes the gateway's catalog, and moves neither a replica nor a leader.
        leader, *followers = bed.shards.by_name[shard.name].replicas
        bed.api.call("PATCH", f"{OBJECTS}/shards/{shard.name}", {"spec": {"replicas": [leader, *reversed(followers)]}})
        time.sleep(CHANGE_PAUSE_SECONDS)
    extra = bed.gateway.cpu_seconds() - cpu_before - idle_cores * (time.monotonic() - began)
    yield Row("CPU of the gateway at rest", f"{idle_cores:.3f} cores")
    yield Row("CPU time of the gateway for one change of a Shard", f"{1000 * extra / len(shards):.1f} ms", "the same at any size")


def split(bed: Testbed) -> Iterator[Row]:
    def seconds_to_split(shard: Shard, pause: float) -> float:
        # Without different pauses, each overload would begin at the same point of the autoscaler's interval.
        time.sleep(pause)
        began = time.monotonic()
        bed.shard_pods.call("overload", shard=shard.uid)
        # The catalog closes a parent only when its children accept records.
        bed.wait(f"shard of {shard.stream} to split", lambda: int(bed.shards.by_name[shard.name].phase != "Closed"), pause=0.1)
        return time.monotonic() - began

    one_of_each_stream = {shard.stream: shard for shard in bed.shards.open()}
    seconds = [seconds_to_split(shard, pause) for pause, shard in enumerate(list(one_of_each_stream.values())[:SPLITS])]
    result = f"{max(seconds):.1f} s (slowest of {len(seconds)}, median {statistics.median(seconds):.1f} s)"
    yield Row("From an overloaded shard to its split", result, "15 s", max(seconds) <= 15)


def rollout(bed: Testbed) -> Iterator[Row]:
    def restarts() -> list[float]:
        return [pod.started_at for pod in bed.nodes.running.copy().values() if pod.started_at > began]

    def leaders_on_a_pod() -> str:
        leaders = bed.shard_pods.call("leaders")
        by_pod = Counter(leaders[shard.uid] for shard in bed.shards.open())
        counts = [by_pod[pod] for pod in bed.nodes.pod_zones]
        return f"{min(counts)} to {max(counts)}"

    bed.settle()
    before = leaders_on_a_pod()
    bed.nodes.start_seconds["shared-shards-0"] = LAST_POD_START_SECONDS
    began = time.monotonic()
    bed.api.call("PATCH", POOL, {"spec": {"annotations": {"example.com/rollout": "1"}}})
    bed.wait("pods to restart", lambda: bed.size.pods - len(restarts()))
    ended = max(restarts())
    displaced = bed.displaced_leaders()
    yield Row("Rollout of all pods", f"{ended - began:.0f} s")
    bed.wait("leaders to return", bed.displaced_leaders)
    seconds = time.monotonic() - ended
    yield Row("All leaders back after a rollout", f"{seconds:.0f} s for {displaced:,} leaders", "300 s", seconds <= 300)
    yield Row("Leaders on a pod", f"{before} before the rollout, {leaders_on_a_pod()} after it")


def memory(bed: Testbed) -> Iterator[Row]:
    for container in (bed.operator, bed.gateway):
        peak = container.peak_mib()
        limit = container.limit_mib()
        yield Row(f"Peak memory of the {container.name}", f"{peak:.0f} MiB", f"{limit} MiB", peak <= limit)


def rules(bed: Testbed) -> Iterator[Row]:
    """The benchmark fails unless these are met."""
    observations = bed.shard_pods.call("observations")
    exposed = bed.shards.exposed | observations["exposed"]
    example = ", ".join(f"{pod} ({bed.nodes.pod_zones.get(pod)})" for pod in next(iter(exposed.values()), []))
    yield Row("Shards that broke the zone rule", f"{len(exposed):,}, one on {example}" if exposed else "0", "0", not exposed)

    now = time.time()
    is_kept = bed.lease.is_kept(now)
    result = f"{'kept' if is_kept else 'lost'}, renewed within {bed.lease.longest_gap(now):.1f} s"
    yield Row("Lease of the operator", result, f"kept, {RENEW_DEADLINE_SECONDS} s", is_kept)

    if calls := observations["unimplemented_calls"]:
        yield Row("Calls that the stand-ins lack", ", ".join(f"{method}: {count:,}" for method, count in calls.items()))
