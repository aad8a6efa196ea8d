"""Stories of a pool whose places are all taken, while closed shards pile up."""

from __future__ import annotations

import time
from collections.abc import Iterable

import pytest

from e2e.installation import Installation, LightLoad

PART = 2**128 // 16


def change_boundaries(installation: Installation, name: str, add: Iterable[int] = (), remove: Iterable[int] = ()) -> None:
    boundaries = {"add": [str(key) for key in add], "remove": [str(key) for key in remove]}
    began = time.monotonic()
    installation.apply("Reshard", name, {"stream": "crowded", "boundaries": boundaries})
    installation.kubectl("wait", "--for=jsonpath={.status.phase}=Done", "--timeout=120s", f"reshard/{name}")
    print(f"{name}: {time.monotonic() - began:.1f} s")


def shards(installation: Installation) -> list[dict]:
    return [it for it in installation.get("shards")["items"] if it["spec"]["stream"] == "crowded"]


@pytest.mark.nightly
@pytest.mark.timeout(600)
def test_a_full_pool_reshards_and_drains_its_closed_shards(installation: Installation) -> None:
    """Six pods with eight places each hold 16 shards with three replicas."""
    pool = {"shardsPerPod": 8, "requiredZones": 3, "storage": {"size": "1Gi"}}
    # The three pods that remain in the end start first, so that each gets a zone of its own.
    installation.pool("crowded", {"replicas": 3, **pool})
    installation.apply("ShardPool", "crowded", {"replicas": 6, **pool})
    installation.until_pods("crowded", 6)
    installation.stream("crowded", 1, pool="crowded", replication={"factor": 3})
    parts = [PART * part for part in range(1, 16)]
    with LightLoad(installation, "crowded") as load:
        change_boundaries(installation, "split-into-16", add=reversed(parts))
        assert [it["spec"]["parents"] for it in shards(installation) if it["spec"].get("parents")] == [
            ["shardId-000000000000"]
        ] * 16
        # The splits come first, so the pool has more shards than places for a moment.
        change_boundaries(
            installation, "move-boundaries", add=[parts[2] + PART // 2, parts[8] + PART // 2], remove=[parts[2], parts[12]]
        )
        installation.until("it has as many shards as before", lambda: installation.has_shards("crowded", 16))
        open_shards = [it for it in shards(installation) if not it["status"].get("closedAt")]
        starts = sorted(int(it["spec"]["hashKeyRange"]["start"]) for it in open_shards)
        change_boundaries(installation, "merge-into-4", remove=[key for index, key in enumerate(starts) if index % 4])
        assert any("crowded-shards-3" in it["spec"]["replicas"] for it in shards(installation) if it["status"].get("closedAt"))

        installation.apply("ShardPool", "crowded", {"replicas": 3, **pool})
        installation.until_pods("crowded", 3, 240)
    assert all(sorted(it["status"]["voters"]) == [f"crowded-shards-{pod}" for pod in range(3)] for it in shards(installation))
    print(f"the slowest put: {load.slowest_seconds:.1f} s")
    load.check()
