"""A pool in three zones grows and shrinks by zone, and keeps working if its new pods cannot start."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from e2e.installation import Installation, LightLoad
from e2e.node_loss import shard_names
from e2e.production import install_production
from e2e.test_replication import THREE, voters_of_each
from e2e.test_rollouts import evict, pods, replaced
from e2e.zones import VoterHistory, is_exposed
from harness.cluster import Cluster

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(1200)]

SLOTS = 4
#: Parts of the messages of the scheduler and of the admission of quotas.
NO_NODE = "didn't match pod anti-affinity rules"
NO_QUOTA = "exceeded quota: few-pods"


@pytest.fixture
def full(cluster: Cluster, tmp_path: Path) -> Iterator[Installation]:
    """The pool `shared` has a pod on every node, and the stream `full` takes all of their slots."""
    assert len(cluster.state.nodes) == 3
    values = (f"pool.shardsPerPod={SLOTS}", "gateway.replicas=1", "operator.replicas=1", "worker.replicas=0")
    try:
        installation = install_production(cluster, "no-free-node", tmp_path, *values)
        installation.stream("full", SLOTS, pool="shared", **THREE)
        until_active(installation, SLOTS)
        yield installation
    finally:
        cluster.kubectl("delete", "namespace", "no-free-node", "--wait=false", "--ignore-not-found")


def until_active(full: Installation, shards: int) -> None:
    kinesis = full.kinesis()

    def is_active() -> bool:
        summary = kinesis.describe_stream_summary(StreamName="full")["StreamDescriptionSummary"]
        return (summary["StreamStatus"], summary["OpenShardCount"]) == ("ACTIVE", shards)

    full.until(f"the stream is active with {shards} shards", is_active, 120)


def limits(full: Installation) -> list[str]:
    """The messages of `ScalingLimited` of the pool and of the stream, where it holds."""
    conditions = (full.pool_condition("shared", "ScalingLimited"), full.condition("full", "ScalingLimited"))
    return [it["message"] for it in conditions if it.get("status") == "True"]


def until_limited(full: Installation, reason: str) -> None:
    full.until(f"the pool and the stream say: {reason}", lambda: sum(reason in it for it in limits(full)) == 2, 120)
    assert len(shard_names(full, "full")) == SLOTS, "a split that does not fit has created children"
    assert full.pool_condition("shared", "Ready")["status"] == full.condition("full", "Ready")["status"] == "True"


def until_unlimited(full: Installation, shards: int) -> None:
    until_active(full, shards)
    full.until("no limit is reported", lambda: not limits(full))
    full.until("the pool asks for three pods", lambda: full.get("statefulset", "shared-shards")["spec"]["replicas"] == 3, 120)
    full.until_pods("shared", 3)


def until_restarted(full: Installation, before: dict[str, str]) -> None:
    """Each pod must get its node back, although the pending pods wait for one too."""

    def are_back() -> bool:
        new = replaced(full, "shared", before)
        alive = [it for it in full.shard_pods("shared") if "deletionTimestamp" not in it["metadata"]]
        ready = {it["metadata"]["name"] for it in alive if it["status"].get("containerStatuses", [{}])[0].get("ready")}
        return new & ready == set(before)

    full.until(f"restarted and ready: {', '.join(before)}", are_back, 240)
    full.until("the pool is ready", lambda: full.pool_condition("shared", "Ready")["status"] == "True")


def test_a_split_without_a_free_node_waits_and_holds_up_nothing(full: Installation) -> None:
    more = 2 * SLOTS
    with_data = pods(full, "shared")
    with LightLoad(full, "full") as load:
        full.patch("datastream", "full", {"shards": more})
        until_limited(full, NO_NODE)
        full.patch("datastream", "full", {"shards": SLOTS})
        until_unlimited(full, SLOTS)

        full.kubectl("create", "quota", "few-pods", "--hard=pods=3")
        full.until("the quota applies", lambda: full.get("quota", "few-pods")["status"]["used"])
        full.kinesis().update_shard_count(StreamName="full", TargetShardCount=more, ScalingType="UNIFORM_SCALING")
        until_limited(full, NO_QUOTA)
        full.kubectl("delete", "reshards", "--selector=anabranch.dev/stream=full", "--timeout=60s")
        until_unlimited(full, SLOTS)
        full.kubectl("delete", "quota", "few-pods")

        full.apply("Reshard", "more", {"stream": "full", "uniform": {"targetShardCount": more}})
        until_limited(full, NO_NODE)
        full.kubectl("delete", "reshard", "more", "--timeout=60s")
        until_unlimited(full, SLOTS)

        full.patch("datastream", "full", {"shards": None, "autoscaling": {"minShards": more, "maxShards": more}})
        until_limited(full, NO_NODE)
        evicted = "shared-shards-0"
        full.until("a drain takes a pod", lambda: evict(full, evicted))
        until_restarted(full, {evicted: with_data[evicted]})
        until_limited(full, NO_NODE)
        before = {name: uid for name, uid in pods(full, "shared").items() if name in with_data}
        full.patch("shardpool", "shared", {"resources": {"requests": {"cpu": "51m"}}})
        until_restarted(full, before)
        until_limited(full, NO_NODE)

        full.patch("shardpool", "shared", {"shardsPerPod": 100})
        until_unlimited(full, more)
    load.check()


def expose_a_shard(installation: Installation, zones: dict[str, str]) -> None:
    """Gives an open shard two voters in one zone. Meanwhile a pause keeps the pool from repairing it."""
    installation.kubectl("annotate", "shardpool", "tidal", "anabranch.dev/reconciliation-paused=true")
    try:
        installation.until("the pool is paused", lambda: installation.pool_condition("tidal", "Reconciled")["reason"] == "Paused")
        shards = installation.get("shards", "--selector", "anabranch.dev/stream=tide")["items"]
        shard = next(it for it in shards if it["status"]["phase"] == "Open" and len(it["spec"]["replicas"]) == 3)
        first, second, _ = shard["spec"]["replicas"]
        (neighbour,) = (pod for pod, zone in zones.items() if zone == zones[first] and pod != first)
        wrong = [first, second, neighbour]
        installation.patch("shard", shard["metadata"]["name"], {"replicas": wrong})
        installation.until("two voters share a zone", lambda: set(wrong) in voters_of_each(installation, "tide"), 120)
    finally:
        installation.kubectl("annotate", "shardpool", "tidal", "anabranch.dev/reconciliation-paused-")


def test_a_pool_grows_and_shrinks_by_zone_and_repairs_an_exposed_shard(installation: Installation) -> None:
    installation.pool("tidal", {"minReplicas": 3, "requiredZones": 3, "shardsPerPod": SLOTS, "storage": {"size": "1Gi"}})
    installation.stream("tide", 2, pool="tidal", deletionPolicy="Delete", **THREE)

    def scale(shards: int, pod_count: int) -> None:
        installation.patch("datastream", "tide", {"shards": shards})
        installation.until(f"{shards} shards", lambda: installation.has_shards("tide", shards), 180)
        installation.until_pods("tidal", pod_count, 240)

    def voting_pods() -> set[str]:
        return set().union(*voters_of_each(installation, "tide"))

    with LightLoad(installation, "tide") as load:
        with VoterHistory(installation, "tide") as growth:
            # Four pods would have enough slots, but not in each zone.
            scale(SLOTS + 1, 6)
            zones = installation.zones("tidal")
            installation.until("every pod has replicas", lambda: voting_pods() == set(zones), 120)
        assert not growth.exposed(zones), zones

        expose_a_shard(installation, zones)
        installation.until(
            "it is repaired", lambda: not any(is_exposed(it, zones) for it in voters_of_each(installation, "tide")), 120
        )
        installation.until("the pool says so", lambda: installation.pool_condition("tidal", "SharedZone")["status"] == "False")

        with VoterHistory(installation, "tide") as shrinking:
            scale(2, 3)
        assert not shrinking.exposed(zones), zones
        assert voting_pods() == set(installation.zones("tidal"))
    load.check()
