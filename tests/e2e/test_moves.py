"""Streams move to other pools and storage classes under load. The commands are those of docs/deploy/pools.md."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from e2e.installation import Installation, LightLoad
from e2e.test_key_rotation import run
from e2e.test_recovery import shards
from e2e.test_replication import voters_of_each
from e2e.test_storage import put
from e2e.test_workload_identity import blocks
from e2e.zones import is_exposed

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(600)]
TO_SHARED, TO_OWN, TO_CLASS = (it for it in blocks("deploy/pools.md", "console") if "kubectl patch" in it)


def commands(block: str, stream: str) -> list[str]:
    """The change, and the wait for its end."""
    return block.replace("orders", stream).replace("24h", "180s").splitlines()


def claims(installation: Installation, pool: str) -> dict[str, str]:
    """Storage classes by claim."""
    found = installation.get("pvc", "--selector", f"anabranch.dev/pool={pool}")["items"]
    return {it["metadata"]["name"]: it["spec"]["storageClassName"] for it in found}


def disturb(installation: Installation, stream: str, progress: str, shard_count: int) -> None:
    """Reshards and restarts the operator in the middle of a move."""
    installation.until(progress, lambda: progress in installation.condition(stream, "Progressing")["message"], 120)
    installation.kubectl("scale", f"datastream/{stream}", f"--replicas={shard_count}")
    installation.kubectl("delete", "pods", "--selector", "app.kubernetes.io/component=operator", "--wait=false")
    installation.until(f"{shard_count} shards", lambda: installation.has_shards(stream, shard_count), 120)


def is_in(installation: Installation, stream: str, pool: str, factor: int) -> bool:
    each = voters_of_each(installation, stream)
    return all(len(pods) == factor and all(pod.startswith(f"{pool}-shards-") for pod in pods) for pods in each)


def test_a_stream_moves_to_a_shared_pool_and_back(installation: Installation, tmp_path: Path) -> None:
    """With one replica. The next story moves three."""
    name, factor = "mover", 1
    installation.stream(name, 2, replication={"factor": factor}, deletionPolicy="Delete")
    sent = put(installation, name, 20)
    with LightLoad(installation, name, producers=2) as load:
        change, wait = commands(TO_SHARED, name)
        run(installation, change, tmp_path)
        disturb(installation, name, "moving to ShardPool shared", 4)
        run(installation, wait, tmp_path)
        assert is_in(installation, name, "shared", factor)
        installation.until("its claims are deleted", lambda: not claims(installation, name), 90)
        assert not installation.kubectl("get", "shardpool", name, "--ignore-not-found")

        listed = shards(installation, name)
        run(installation, "\n".join(commands(TO_OWN, name)), tmp_path)
        assert is_in(installation, name, name, factor) and shards(installation, name) == listed
    load.check()
    assert sent.items() <= installation.records(name).items()
    print(f"{sum(map(len, load.acknowledged.values()))} puts, the slowest took {load.slowest_seconds:.2f} s")


def test_a_stream_moves_to_another_storage_class(installation: Installation, tmp_path: Path) -> None:
    name, fast, factor = "classy", "anabranch-fast", 3
    installation.stream(name, 1, replication={"factor": factor}, deletionPolicy="Delete")
    sent = put(installation, name, 20)
    before = claims(installation, name)
    old = installation.cluster.kubectl.get("storageclass", before[f"data-{name}-shards-0"])
    with LightLoad(installation, name, producers=2) as load:
        change, wait = commands(TO_CLASS.replace("fast", fast), name)
        run(installation, change, tmp_path)
        # The class does not exist yet.
        waiting = f"waiting for pod {name}-shards-{factor}"
        installation.until(waiting, lambda: waiting in installation.condition(name, "Progressing")["message"])
        assert before.items() <= claims(installation, name).items()
        installation.until("each zone gets a spare pod", lambda: len(installation.shard_pods(name)) == 2 * factor)
        installation.cluster.kubectl.apply(json.dumps(old | {"metadata": {"name": fast}}))
        try:
            disturb(installation, name, "replicas away from", 2)
            run(installation, wait, tmp_path)
            assert set(claims(installation, name).values()) == {fast}
            installation.until("it has its size", lambda: installation.get("shardpool", name)["status"]["pods"] == factor, 120)
        finally:
            installation.cluster.kubectl("delete", "storageclass", fast)
    load.check()
    assert is_in(installation, name, name, factor)
    zones = installation.zones(name)
    assert not [pods for pods in voters_of_each(installation, name) if is_exposed(pods, zones)], zones
    assert sent.items() <= installation.records(name).items()
    print(f"{sum(map(len, load.acknowledged.values()))} puts, the slowest took {load.slowest_seconds:.2f} s")
