"""Stories about when a record is safe, and what becomes of one whose disk changes it."""

from __future__ import annotations

import os
import re
import signal
import time
import urllib.request
from pathlib import Path

import pytest

from e2e.installation import Installation, Load, process_of
from e2e.test_replication import THREE, until_replaced

MARK = "a record that its disk will change "


def metric(installation: Installation, pod: str, name: str) -> float:
    """One number of a shard pod's."""
    address = installation.get("pod", pod)["status"]["podIP"]
    with urllib.request.urlopen(f"http://{address}:9567/metrics", timeout=5) as answer:
        found = re.search(rf"^{name} (\S+)$", answer.read().decode(), re.MULTILINE)
    return float(found.group(1)) if found else 0.0


def pods(stream: str) -> list[str]:
    return [f"{stream}-shards-{ordinal}" for ordinal in range(3)]


def change_bytes(process: int) -> int:
    """Changes a byte of every marked record in the log of a running shard pod."""
    changed = 0
    for path in Path(f"/proc/{process}/root/var/lib/anabranch/data/log").iterdir():
        with path.open("r+b") as file:
            for found in re.finditer(MARK.encode(), file.read()):
                file.seek(found.start() + 3)
                file.write(b"#")
                changed += 1
    return changed


def test_what_a_disk_changed_is_repaired_from_another_copy(installation: Installation) -> None:
    installation.stream("damaged", 1, **THREE)
    if process_of("damaged-shards-0") is None:
        pytest.skip("the pods' disks are on another machine")
    kinesis = installation.kinesis()
    put = {}
    for number in range(60):
        data = f"{MARK}{number} ".ljust(2000, ".")
        answer = kinesis.put_record(StreamName="damaged", PartitionKey="k", Data=data)
        put[int(answer["SequenceNumber"])] = data
    # After a restart, no record is in the memory of a pod.
    installation.kubectl("rollout", "restart", "statefulset/damaged-shards")
    installation.until_rolled_out("damaged")
    kinesis.put_record(StreamName="damaged", PartitionKey="k", Data="now somebody leads")

    # Damage two replicas of three, so that a leader without the third has only damaged entries.
    damaged = pods("damaged")[:2]
    for pod in damaged:
        assert change_bytes(installation.until(f"{pod} runs", lambda pod=pod: process_of(pod))) >= 60
    installation.kubectl("delete", "pod", "damaged-shards-2")
    until_replaced(installation, "damaged-shards-2")
    kinesis.put_record(StreamName="damaged", PartitionKey="k", Data="one of the two leads")

    # The gateway in the zone of the intact replica reads from that replica, and so meets no damage.
    for gateway in installation.gateways():
        found = dict(installation.records("damaged", f"http://{gateway['status']['podIP']}:4567")["k"])
        assert {number: found.get(number) for number in put} == put
    assert sum(metric(installation, pod, "anabranch_store_replaced_entries") for pod in damaged) > 0


@pytest.mark.nightly
@pytest.mark.every_night
def test_puts_that_are_answered_from_memory_survive_every_process(installation: Installation) -> None:
    installation.stream("quick", 1, durability="Memory", **THREE)
    assert installation.get("datastream", "quick")["status"]["durability"] == "Memory"
    if process_of("quick-shards-0") is None:
        pytest.skip("the pods' processes are on another machine")

    def answered_from_memory() -> float:
        return sum(metric(installation, pod, "anabranch_store_async_sets_total") for pod in pods("quick"))

    def has_restarted(pod: str) -> bool:
        """A pod stays Ready until its kubelet has noticed the end of the process."""
        container = installation.get("pod", pod)["status"]["containerStatuses"][0]
        return container["restartCount"] > 0 and container["ready"]

    with Load(installation, "quick") as load:
        installation.until("puts are answered from memory", lambda: answered_from_memory() > 100)
        for process in [process_of(pod) for pod in pods("quick")]:
            os.kill(process, signal.SIGKILL)
        installation.until("all pods are ready again", lambda: all(map(has_restarted, pods("quick"))), 90)
        time.sleep(2)
    load.check()

    patch = '{"spec": {"durability": "Fsync"}}'
    installation.kubectl("patch", "datastream", "quick", "--type=merge", "--patch", patch)
    installation.until("the status says so", lambda: installation.get("datastream", "quick")["status"]["durability"] == "Fsync")

    def stays() -> bool:
        before = answered_from_memory()
        for number in range(20):
            installation.kinesis().put_record(StreamName="quick", PartitionKey="k", Data=f"synced {number}")
        return answered_from_memory() == before

    installation.until("every put is synced", stays)
