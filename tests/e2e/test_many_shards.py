"""Stories of streams with hundreds of shards and three replicas. They print their times, and assert none."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from e2e.installation import Installation, Load

pytestmark = [pytest.mark.nightly, pytest.mark.exclusive, pytest.mark.timeout(1800)]

SECONDS_MAX = 600


@contextmanager
def timed(what: str) -> Iterator[None]:
    began = time.monotonic()
    yield
    print(f"{what}: {time.monotonic() - began:.1f} s")


@pytest.fixture
def pool(installation: Installation) -> Iterator[str]:
    installation.apply("ShardPool", "many", {"replicas": 3, "shardsPerPod": 1000, "storage": {"size": "1Gi"}})
    installation.kubectl("wait", "--for=jsonpath={.status.readyPods}=3", "--timeout=120s", "shardpool/many")
    yield "many"
    installation.kubectl("delete", "datastream", "many", "--ignore-not-found", f"--timeout={SECONDS_MAX}s")


def create(installation: Installation, pool: str, shards: int) -> None:
    spec = {"shards": shards, "pool": pool, "replication": {"factor": 3}, "deletionPolicy": "Delete"}
    wait = ("wait", f"--timeout={SECONDS_MAX}s", "datastream/many")
    with timed(f"{shards} shards are ready"):
        with timed(f"{shards} shards are active"):
            installation.apply("DataStream", "many", spec)
            installation.kubectl(*wait, "--for=jsonpath={.status.phase}=Active")
        installation.kubectl(*wait, "--for=condition=Ready")


def put_batches(load: Load, stop: threading.Event) -> None:
    """Calls of 50 records, each sent once. Their 2,000 keys reach nearly every shard."""
    kinesis, count = load.installation.kinesis(attempts=1), 0
    while not stop.wait(0.2):
        records = [{"PartitionKey": f"key-{number % 2000}", "Data": str(number)} for number in range(count, count + 50)]
        count += len(records)
        began = time.monotonic()
        answer = kinesis.put_records(StreamName=load.stream, Records=records)
        load.seconds.append(time.monotonic() - began)
        assert answer["FailedRecordCount"] == 0, [it for it in answer["Records"] if "ErrorCode" in it][:3]
        for record, result in zip(records, answer["Records"], strict=True):
            load.acknowledged.setdefault(record["PartitionKey"], []).append((int(result["SequenceNumber"]), record["Data"]))


def put_to_each_shard(installation: Installation) -> set[str]:
    """Returns the shards that took a record."""
    kinesis = installation.kinesis()
    shards = kinesis.list_shards(StreamName="many", ShardFilter={"Type": "AT_LATEST"})["Shards"]
    starts = [it["HashKeyRange"]["StartingHashKey"] for it in shards]
    written = set()
    for first in range(0, len(starts), 100):
        records = [{"PartitionKey": "k", "ExplicitHashKey": key, "Data": "x"} for key in starts[first : first + 100]]
        answer = kinesis.put_records(StreamName="many", Records=records)
        assert answer["FailedRecordCount"] == 0, answer["Records"]
        written |= {it["ShardId"] for it in answer["Records"]}
    return written


def test_400_shards_become_800_without_a_failed_put(installation: Installation, pool: str) -> None:
    create(installation, pool, 400)
    assert len(put_to_each_shard(installation)) == 400
    load, stop = Load(installation, "many"), threading.Event()
    with ThreadPoolExecutor(1) as threads:
        producer = threads.submit(put_batches, load, stop)
        try:
            installation.until("the producer has begun", lambda: load.acknowledged or producer.done())
            with timed("400 shards become 800"):
                installation.kubectl("scale", "datastream/many", "--replicas=800")
                open_shards = "--for=jsonpath={.status.shards.open}=800"
                installation.kubectl("wait", open_shards, f"--timeout={SECONDS_MAX}s", "datastream/many")
                installation.until("the reshard is over", lambda: installation.has_shards("many", 800))
        finally:
            stop.set()
        producer.result()
    print(f"the slowest put took {load.slowest_seconds:.2f} s")
    assert len(put_to_each_shard(installation)) == 800
    load.check()
