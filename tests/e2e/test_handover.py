"""The operator stops at each step of a split and of a merge while a KCL application reads. The API server or a node fails too."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from cluster.lifecycle import KUBELET_SECONDS
from e2e.installation import Installation, Load
from e2e.node_loss import node_of, node_to_lose, operators_node, shard_names
from upgrade.consumer import Consumer

pytestmark = [pytest.mark.nightly, pytest.mark.exclusive, pytest.mark.timeout(1500)]

#: The time in which the test takes the API server or a node away, before the operator closes a parent.
CLOSE_LATE = "reshard-before-close=1*sleep(4000)"
#: Fail-points of the operator, and whether they let it close the parents.
STOPS = {
    "reshard-before-create=return": False,
    "reshard-before-close=return": False,
    f"{CLOSE_LATE};reshard-before-activate=return": True,
    f"{CLOSE_LATE};reshard-before-finish=return": True,
}


def restart_operator(installation: Installation, failpoints: str) -> None:
    variables = ("ANABRANCH_FAILPOINTS=1", f"FAILPOINTS={failpoints}") if failpoints else ("ANABRANCH_FAILPOINTS-", "FAILPOINTS-")
    selector = ("--selector", "app.kubernetes.io/component=operator")
    installation.kubectl("set", "env", "deployment/anabranch-operator", *variables)
    installation.kubectl("rollout", "status", "deployment/anabranch-operator", f"--timeout={KUBELET_SECONDS}s")
    installation.until(
        "the previous operator has ended", lambda: len(installation.get("pods", *selector)["items"]) == 1, KUBELET_SECONDS
    )


def begin_reshard(installation: Installation, stream: str, shards: int) -> None:
    before = shard_names(installation, stream)
    installation.kubectl("scale", f"datastream/{stream}", f"--replicas={shards}")
    installation.until("the catalog has the children", lambda: len(shard_names(installation, stream) - before) == shards)


def shard_of_a_put(kinesis, stream: str) -> str:
    return kinesis.put_record(StreamName=stream, PartitionKey="probe", Data=b"probe")["ShardId"]


def until_more_puts(installation: Installation, load: Load) -> None:
    before = {key: len(records) for key, records in load.acknowledged.items()}
    installation.until("every producer continues", lambda: all(len(load.acknowledged[key]) > before[key] + 20 for key in before))


def test_puts_and_the_kcl_continue_wherever_the_operator_stops(installation: Installation, tmp_path: Path) -> None:
    stream = "handed-over"
    installation.stream(stream, 1, replication={"factor": 3})
    kinesis = installation.kinesis()
    with Consumer(installation, stream, tmp_path) as consumer:
        with Load(installation, stream) as load:
            installation.until("the KCL reads", consumer.numbers, 180)
            for failpoints, closes in STOPS.items():
                for shards in (2, 1):
                    restart_operator(installation, failpoints)
                    parent = shard_of_a_put(kinesis, stream)
                    try:
                        begin_reshard(installation, stream, shards)
                        if closes:
                            installation.cluster.stop_api()
                            installation.until("a child takes puts", lambda it=parent: shard_of_a_put(kinesis, stream) != it)
                        until_more_puts(installation, load)
                    finally:
                        installation.cluster.start_api()
                        restart_operator(installation, "")
                    installation.until(f"{shards} shards", lambda count=shards: installation.has_shards(stream, count), 120)
        print(f"slowest put: {load.slowest_seconds:.1f} s")
        acknowledged = [[number for number, _ in records] for records in load.acknowledged.values()]
        newest = {numbers[-1] for numbers in acknowledged}
        installation.until("the KCL has read everything", lambda: newest <= set(consumer.numbers()), 400)
    load.check()
    read = consumer.numbers()
    for numbers in acknowledged:
        of_key = set(numbers)
        assert [number for number in read if number in of_key] == numbers


def test_a_split_completes_without_the_operator_and_the_node_of_the_parents_leader(installation: Installation) -> None:
    stream = "leaderless"
    installation.stream(stream, 1, replication={"factor": 3})
    kinesis = installation.kinesis()
    leader = installation.until("it has a leader", lambda: installation.get("shard", f"{stream}-0")["status"]["leader"])
    node = node_of(installation, str(leader))
    try:
        with node_to_lose(installation, node), Load(installation, stream) as load:
            # The operator must survive to close the parent.
            installation.cluster.kubectl("cordon", node)
            restart_operator(installation, f"{CLOSE_LATE};reshard-before-activate=return")
            installation.cluster.kubectl("uncordon", node)
            assert operators_node(installation) != node
            parent = shard_of_a_put(kinesis, stream)
            begin_reshard(installation, stream, 2)
            installation.cluster.kill_node(node)
            began = time.monotonic()
            installation.until("a child takes puts", lambda: shard_of_a_put(kinesis, stream) != parent)
            until_more_puts(installation, load)
            print(f"a child took puts after {time.monotonic() - began:.1f} s; slowest put: {load.slowest_seconds:.1f} s")
    finally:
        installation.cluster.kubectl("uncordon", node)
        restart_operator(installation, "")
    installation.until("2 shards", lambda: installation.has_shards(stream, 2), 120)
    load.check()
