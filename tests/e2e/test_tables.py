"""Lease tables in a cluster: whatever a pod does, a lease has one owner, and its workers go on."""

from __future__ import annotations

import threading
import time
from dataclasses import dataclass, field

import pytest
from botocore.exceptions import ClientError

from e2e.installation import Installation
from e2e.test_replication import kill

LEASES = [f"shardId-{number:012d}" for number in range(40)]
WORKERS = 20
#: A worker takes a lease that was not renewed for this time.
FAILOVER_SECONDS = 6.0


@dataclass
class Workers:
    """They renew and take leases by the rules of the Kinesis Client Library: each change requires the counter that was read."""

    installation: Installation
    table: str
    #: The owners that were told that they had written this counter of a lease.
    owners: dict[tuple[str, int], set[str]] = field(default_factory=dict)
    failures: list[Exception] = field(default_factory=list)
    last_success: dict[str, float] = field(default_factory=dict)
    _stop: threading.Event = field(default_factory=threading.Event)

    def __enter__(self) -> Workers:
        self._threads = [threading.Thread(target=self._run, args=(f"w{number}",)) for number in range(WORKERS)]
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def _run(self, name: str) -> None:
        dynamodb = self.installation.client("dynamodb")
        seen: dict[str, tuple[int, float]] = {}
        while not self._stop.wait(1):
            try:
                items = dynamodb.scan(TableName=self.table, ConsistentRead=True)["Items"]
                now = time.monotonic()
                for item in items:
                    key, counter = item["leaseKey"]["S"], int(item["leaseCounter"]["N"])
                    if key not in seen or seen[key][0] != counter:
                        seen[key] = (counter, now)
                    is_own = item.get("leaseOwner", {}).get("S") == name
                    if is_own or now - seen[key][1] > FAILOVER_SECONDS or "leaseOwner" not in item:
                        self._write(dynamodb, name, key, counter)
                self.last_success[name] = time.monotonic()
            except Exception as error:  # noqa: BLE001  whatever it is, a worker of the library would end or pause
                self.failures.append(error)

    def _write(self, dynamodb, name: str, key: str, counter: int) -> None:
        try:
            dynamodb.update_item(
                TableName=self.table,
                Key={"leaseKey": {"S": key}},
                Expected={"leaseCounter": {"Value": {"N": str(counter)}}},
                AttributeUpdates={
                    "leaseOwner": {"Action": "PUT", "Value": {"S": name}},
                    "leaseCounter": {"Action": "PUT", "Value": {"N": str(counter + 1)}},
                },
            )
        except ClientError as error:
            if error.response["Error"]["Code"] != "ConditionalCheckFailedException":
                raise
            return
        self.owners.setdefault((key, counter + 1), set()).add(name)


@pytest.mark.nightly
def test_a_lease_has_one_owner_while_the_leader_of_the_tables_dies(installation: Installation) -> None:
    dynamodb = installation.client("dynamodb")
    dynamodb.create_table(
        TableName="app",
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    for key in LEASES:
        dynamodb.put_item(TableName="app", Item={"leaseKey": {"S": key}, "leaseCounter": {"N": "0"}})

    name = installation.stream_of_tables()

    def status() -> dict:
        (shard,) = installation.get("shards", "--selector", f"anabranch.dev/stream={name}")["items"]
        return shard["status"]

    def leader() -> str:
        return status().get("leader") or ""

    # As the values for production have it from the start.
    installation.upgrade("pool.minReplicas=3")
    installation.kubectl("patch", "datastream", name, "--type=merge", "--patch", '{"spec":{"replication":{"factor":3}}}')
    installation.until("three replicas", lambda: len(status().get("voters", [])) == 3, 120)

    with Workers(installation, "app") as workers:
        time.sleep(5)
        for _ in range(2):
            kill(installation, installation.until("the tables have a leader", leader))
            time.sleep(5)
        installation.kubectl("scale", "deployment/anabranch-operator", "--replicas=0")
        kill(installation, leader())
        time.sleep(5)
        killed = time.monotonic()
        installation.kubectl("scale", "deployment/anabranch-operator", "--replicas=1")
        time.sleep(FAILOVER_SECONDS)
    assert not workers.failures, (len(workers.failures), workers.failures[:3])
    doubled = {lease: owners for lease, owners in workers.owners.items() if len(owners) > 1}
    assert not doubled, doubled
    assert len(workers.last_success) == WORKERS and min(workers.last_success.values()) > killed
    items = dynamodb.scan(TableName="app", ConsistentRead=True)["Items"]
    for item in items:
        key, counter = item["leaseKey"]["S"], int(item["leaseCounter"]["N"])
        assert counter >= max(written for lease, written in workers.owners if lease == key), "a renewal was lost"
    assert len(workers.owners) > len(LEASES) * 10
