"""With the chart's defaults, neither a lost volume nor claims that were deleted by mistake cost a record or a checkpoint."""

from __future__ import annotations

import os
import subprocess
from collections import Counter
from pathlib import Path

import pytest

from e2e.installation import Installation, LightLoad, Load, install
from e2e.test_rollouts import may_evict, pods, replaced
from harness.cluster import Cluster
from harness.server import binary
from upgrade.consumer import Consumer

pytestmark = [pytest.mark.nightly, pytest.mark.every_night, pytest.mark.exclusive, pytest.mark.timeout(1200)]

STREAM = "orders"
PODS = [f"shared-shards-{ordinal}" for ordinal in range(3)]


def claims(site: Installation) -> dict[str, str]:
    """The UIDs by name."""
    return {it["metadata"]["name"]: it["metadata"]["uid"] for it in site.get("pvc")["items"]}


def status(site: Installation, *arguments: str) -> str:
    url, access_key, secret_key = site.access()
    keys = {"AWS_ACCESS_KEY_ID": access_key, "AWS_SECRET_ACCESS_KEY": secret_key, "AWS_EC2_METADATA_DISABLED": "true"}
    command = [binary(), "status", *arguments, f"--endpoint-url={url}", "--region=us-east-1"]
    return subprocess.run(command, env=os.environ | keys, capture_output=True, text=True, timeout=60).stdout


def until_healthy(site: Installation) -> None:
    site.until_rolled_out("shared")
    site.until("the stream and the tables are healthy", lambda: f"{STREAM}: Healthy" in status(site, STREAM), 240)


def until_checkpointed(site: Installation, load: Load, consumer: Consumer) -> None:
    """Until the KCL has a checkpoint at or after the newest record of each producer."""
    newest = {records[-1][0] for records in load.acknowledged.values()}
    site.until("the KCL has read the newest records", lambda: newest <= set(consumer.numbers()), 240)
    site.until("the KCL has stored a checkpoint", lambda: max(consumer.numbers("checkpointed"), default=0) >= max(newest))


def lose_a_volume(site: Installation) -> None:
    claim = f"data-{PODS[1]}"
    lost = claims(site)[claim]
    site.kubectl("delete", "--wait=false", f"pvc/{claim}", f"pod/{PODS[1]}")
    site.until("the pod has a new claim", lambda: claims(site).get(claim, lost) != lost, 120)
    until_healthy(site)


def delete_the_claims_and_roll_out(site: Installation) -> None:
    """While the nodes are cordoned, the replicas have nowhere to go, so the protection can be watched."""
    deleted = {claims(site)[f"data-{pod}"] for pod in PODS}
    before = pods(site, "shared")
    nodes = site.cluster.kubectl("get", "nodes", "--output", "name").split()
    site.cluster.kubectl("cordon", *nodes)
    try:
        site.kubectl("delete", "--wait=false", *(f"pvc/data-{pod}" for pod in PODS))
        site.kubectl("rollout", "restart", "statefulset/shared-shards")
        site.until("the rollout waits", lambda: "the claim" in site.pool_condition("shared", "Progressing")["message"], 120)
        degraded = site.pool_condition("shared", "Degraded")
        assert degraded["reason"] == "ClaimDeleted" and all(f"data-{pod}" in degraded["message"] for pod in PODS)
        site.until("the status names a claim", lambda: f"data-{PODS[0]}" in status(site, STREAM))
        assert not any(may_evict(site, pod) for pod in PODS)
        assert not replaced(site, "shared", before)
    finally:
        site.cluster.kubectl("uncordon", *nodes)
    site.until("the volumes are replaced", lambda: not deleted & set(claims(site).values()), 400)
    # A spare pod stays if the scheduler has put two of the new volumes into one zone.
    site.until("the moves have ended", lambda: site.pool_condition("shared", "Progressing")["status"] == "False", 300)
    until_healthy(site)


def test_a_lost_volume_and_deleted_claims_cost_no_record_and_no_checkpoint(cluster: Cluster, tmp_path: Path) -> None:
    site = install(cluster, "defaults", base=())
    try:
        kinesis = site.kinesis()
        kinesis.create_stream(StreamName=STREAM, ShardCount=2)
        kinesis.get_waiter("stream_exists").wait(StreamName=STREAM, WaiterConfig={"Delay": 1, "MaxAttempts": 180})
        site.until_gateways_know(STREAM, 2)
        with Consumer(site, STREAM, tmp_path) as consumer:
            with LightLoad(site, STREAM) as load:
                until_checkpointed(site, load, consumer)
                until_healthy(site)
                lose_a_volume(site)

                # The only replica of this stream does not survive one restart of its pod.
                site.stream("single", 1, pool="shared")
                site.until_gateways_know("single", 1)
                kinesis.put_record(StreamName="single", PartitionKey="key", Data=b"only copy")
                delete_the_claims_and_roll_out(site)
            until_checkpointed(site, load, consumer)

        load.check()
        assert [data for _, data in site.records("single")["key"]] == ["only copy"]
        acknowledged = {number for records in load.acknowledged.values() for number, _ in records}
        assert acknowledged <= set(consumer.numbers())
        repeated = [number for number, count in Counter(consumer.numbers("checkpointed")).items() if count > 1]
        assert not repeated, "the KCL went back behind a checkpoint"
        leases = site.client("dynamodb").scan(TableName=f"{STREAM}-consumer", ConsistentRead=True)["Items"]
        assert str(max(acknowledged)) in {lease.get("checkpoint", {}).get("S") for lease in leases}
    finally:
        cluster.kubectl("delete", "namespace", site.namespace, "--wait=false")
