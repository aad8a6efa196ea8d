"""An overloaded pod gets company. Its shards are not split, and keep their leader."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from e2e.installation import Installation
from e2e.leaders import accepted_records
from e2e.test_autoscaling import reshards
from harness.traffic import THROTTLED, spread

FLOOD_PRODUCERS = 6
#: Each has almost 10 MB, so this bounds the disk space.
FLOOD_CALLS = 80


# An overload ends after five seconds without a throttled put. Beside other stories, one of these calls can take longer.
@pytest.mark.exclusive
@pytest.mark.nightly
def test_a_pool_grows_for_an_overloaded_pod(installation: Installation) -> None:
    """A pod of 160 MiB has room for 8 MiB of appends. A call has more, but only a third of what its 16 shards take."""
    pool = {"minReplicas": 1, "maxReplicas": 3, "storage": {"size": "2Gi"}, "resources": {"limits": {"memory": "160Mi"}}}
    installation.pool("tight", pool)
    installation.stream("bulky", 16, pool="tight", autoscaling={"minShards": 16, "maxShards": 64})
    kinesis, keys = installation.kinesis(), spread()
    records = [{**keys(it), "PartitionKey": str(it), "Data": bytes(20_000)} for it in range(490)]
    holds = set()

    def errors() -> set[str]:
        time.sleep(2)
        holds.add(installation.get("datastream", "bulky")["status"].get("autoscaling", {}).get("holding", ""))
        return {
            it["ErrorCode"] for it in kinesis.put_records(StreamName="bulky", Records=records)["Records"] if "ErrorCode" in it
        }

    def pods() -> int:
        return installation.get("shardpool", "tight")["status"]["pods"]

    installation.until("the pod throttles", lambda: errors() == {THROTTLED})
    installation.until("the pool grows", lambda: errors() <= {THROTTLED} and pods() == 2, 120)
    assert any(it.startswith("pod tight-shards-0 is overloaded, not the shards") for it in holds), holds
    installation.until("replicas have moved, and nothing is throttled", lambda: not errors() and not errors(), 150)
    events = [it["message"] for it in installation.get("events")["items"] if it["reason"] == "PodsOverloaded"]
    assert len(events) == 1 and events[0].endswith("(tight-shards-0): growing from 1 to 2 pods")
    # A large shard reaches the new pod by a reshard that keeps the number of shards.
    assert {it["spec"]["trigger"] for it in reshards(installation, "bulky")} <= {"Rebalance"}
    installation.until("it has as many shards as before", lambda: installation.has_shards("bulky", 16))
    assert pods() == 2
    assert installation.get("pod", "tight-shards-0")["status"]["containerStatuses"][0]["restartCount"] == 0


@pytest.mark.exclusive
@pytest.mark.nightly
def test_an_overloaded_leader_keeps_leading(installation: Installation) -> None:
    """The shard has no limit, so only its pod throttles. With one shard, the operator has no leaderships to balance."""
    pool = {"minReplicas": 3, "maxReplicas": 3, "storage": {"size": "4Gi"}, "resources": {"limits": {"memory": "160Mi"}}}
    installation.pool("strained", pool)
    limits = {"writeBytesPerSecond": "Unlimited", "writeRecordsPerSecond": "Unlimited"}
    installation.stream("flooded", 1, pool="strained", replication={"factor": 3}, shardLimits=limits, deletionPolicy="Delete")
    kinesis = installation.kinesis(attempts=1)
    records = [{"PartitionKey": str(it), "Data": bytes(20_000)} for it in range(490)]

    def outcomes(_: int) -> set[str]:
        try:
            results = kinesis.put_records(StreamName="flooded", Records=records)["Records"]
        except kinesis.exceptions.ProvisionedThroughputExceededException:
            return {THROTTLED}
        return {it.get("ErrorCode", "stored") for it in results}

    with ThreadPoolExecutor(FLOOD_PRODUCERS) as producers:
        seen = set().union(*producers.map(outcomes, range(FLOOD_CALLS)))
    accepted = [accepted_records(installation, f"strained-shards-{ordinal}", "flooded") for ordinal in range(3)]
    assert accepted.count(0) == 2, f"the leader has changed: {accepted}"
    assert seen == {"stored", THROTTLED}
