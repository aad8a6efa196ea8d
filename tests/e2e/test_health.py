"""The conditions of a stream agree with what a producer sees while its pods cannot be scheduled."""

from __future__ import annotations

import time

import pytest

from e2e.installation import Installation
from harness.conditions import DELAY_SECONDS, ReadyWatch, disagreements
from harness.traffic import Producer, spread


@pytest.mark.nightly
@pytest.mark.exclusive
def test_conditions_follow_pods_that_stay_away(installation: Installation) -> None:
    installation.stream("away", 2, replication={"factor": 3})
    nodes = installation.cluster.kubectl("get", "nodes", "--output", "name").split()

    def says(kind: str, status: str, seconds: float = DELAY_SECONDS) -> str:
        installation.until(f"{kind}={status}", lambda: installation.condition("away", kind)["status"] == status, seconds)
        return installation.condition("away", kind)["message"]

    producer = Producer(installation.kinesis(attempts=1), "away", 50, keys=spread())
    with producer, ReadyWatch(lambda: installation.condition("away", "Ready")) as watch:
        installation.cluster.kubectl("cordon", *nodes)
        try:
            installation.kubectl("delete", "pod", "away-shards-0")
            assert "has 2 of 3 (away-shards-0 is unreachable)" in says("Degraded", "True")
            assert installation.condition("away", "Ready")["status"] == "True"
            installation.kubectl("delete", "pod", "away-shards-1")
            assert "no majority" in says("Ready", "False")
            time.sleep(DELAY_SECONDS)
            shards = installation.get("shards", "--selector", "anabranch.dev/stream=away")["items"]
            assert [it["status"].get("leader") for it in shards] == [None, None]
        finally:
            installation.cluster.kubectl("uncordon", *nodes)
        says("Ready", "True", 90)
        says("Degraded", "False", 90)
    assert disagreements(watch.samples, [[it.at for it in producer.acknowledged.values()]]) == []
