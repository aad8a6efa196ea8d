"""The main story, which passes through the chart, the operator, the gateways and replicated shards."""

from __future__ import annotations

import os
import signal

import pytest

from e2e.installation import Installation, process_of
from e2e.test_autoscaling import LIMITS, SHARD, producer_of


@pytest.mark.timeout(900)
def test_an_overloaded_stream_is_split_and_loses_nothing_with_its_leader(installation: Installation) -> None:
    scaling = {"minShards": 1, "maxShards": 4}
    installation.stream("river", 1, replication={"factor": 3}, shardLimits=LIMITS, autoscaling=scaling)

    def open_shards() -> list[dict]:
        shards = installation.get("shards", "--selector", "anabranch.dev/stream=river")["items"]
        return [it for it in shards if it["status"]["phase"] == "Open"]

    with producer_of(installation, "river", 4) as producer:
        installation.until("puts are throttled", lambda: producer.throttled)
        installation.until("the shard is split", lambda: installation.has_shards("river", 4), 180)
        assert not producer.failures, producer.failures[:3]
        assert all(len(set(it["spec"]["replicas"])) == 3 for it in open_shards())

        producer.rate = SHARD
        kill(installation, installation.until("a pod leads", lambda: open_shards()[0]["status"]["leader"]))
        offered = producer.offered

        def every_shard_accepts_puts() -> bool:
            """So many records in a row reach all shards."""
            later = {number for number in producer.acknowledged.copy() if number >= offered}
            return any(later.issuperset(range(first, first + 100)) for first in later)

        installation.until("every shard accepts puts again", every_shard_accepts_puts, 120)

    stored = installation.records("river")
    acknowledged = {(it.sequence_number, producer.data(number)) for number, it in producer.acknowledged.items()}
    lost = acknowledged - {record for records in stored.values() for record in records}
    assert not lost, f"{len(lost)} of {len(acknowledged)} records are lost"
    assert all(records == sorted(set(records)) for records in stored.values()), "the numbers of a key do not grow"
    installation.until("the stream is ready", lambda: installation.condition("river", "Ready")["status"] == "True", 120)


def kill(installation: Installation, pod: str) -> None:
    """Without time to hand over the leadership, if the cluster is on this machine."""
    if process := process_of(pod):
        os.kill(process, signal.SIGKILL)
    else:
        installation.kubectl("delete", "pod", pod, "--grace-period=0", "--force")
