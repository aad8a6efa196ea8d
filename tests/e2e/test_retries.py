"""The retry of an SDK stores nothing twice, whatever happens in the cluster between its attempts."""

from __future__ import annotations

import json
from collections.abc import Callable

import pytest

from e2e.installation import Installation
from harness.lossy_proxy import LossyProxy

OPEN = {"Type": "AT_LATEST"}


@pytest.mark.nightly
def test_a_retry_through_another_gateway_gets_the_first_sequence_numbers(installation: Installation) -> None:
    installation.stream("retried", 3, replication={"factor": 3})
    installation.until("both gateways answer", installation.both_gateways_answer)
    gateways = [f"http://{pod['status']['podIP']}:4567" for pod in installation.gateways()]
    kinesis = installation.kinesis()
    expected: set[tuple[int, str]] = set()

    def retry(label: str, between: Callable[[], object], padding: int = 0) -> list[dict]:
        """Returns the results of the lost response."""
        records = [{"PartitionKey": f"key-{it}", "Data": f"{label}:{it}".ljust(padding * (it % 3))} for it in range(60)]
        with LossyProxy(*gateways, before_loss=between) as proxy:
            results = installation.kinesis(proxy.endpoint).put_records(StreamName="retried", Records=records)["Records"]
        first = json.loads(proxy.lost[0])["Records"]
        for record, before, after in zip(records, first, results, strict=True):
            assert "ErrorCode" in before or after == before, label
            if "ErrorCode" not in after:
                expected.add((int(after["SequenceNumber"]), record["Data"]))
        return first

    def kill_a_leader() -> None:
        shards = installation.get("shards", "--selector", "anabranch.dev/stream=retried")["items"]
        shard = max(shards, key=lambda it: it["spec"]["shardId"])
        # The first replica leads a new shard.
        installation.kubectl("delete", "pod", shard["spec"]["replicas"][0], "--grace-period=0", "--force")

    def reshard() -> None:
        kinesis.update_shard_count(StreamName="retried", TargetShardCount=6, ScalingType="UNIFORM_SCALING")
        installation.until("six shards", lambda: len(kinesis.list_shards(StreamName="retried", ShardFilter=OPEN)["Shards"]) == 6)

    assert all("ErrorCode" not in it for it in retry("gateway", lambda: None))

    def is_partly_throttled() -> bool:
        # A pod gets the limits of a new shard a moment later.
        return 0 < sum("ErrorCode" in it for it in retry(f"throttled-{len(expected)}", lambda: None, 70_000)) < 60

    installation.until("a call is partly throttled", is_partly_throttled)
    assert any("ErrorCode" not in it for it in retry("reshard", reshard))
    installation.until("the reshard is complete", lambda: installation.has_shards("retried", 6), 120)
    assert all("ErrorCode" not in it for it in retry("leader", kill_a_leader))
    found = [record for records in installation.records("retried").values() for record in records]
    assert sorted(found) == sorted(expected)
