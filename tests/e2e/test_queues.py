"""Queues in a cluster: as objects, and under load while their state loses its leader and their stream is resharded."""

from __future__ import annotations

import hashlib
import json
import secrets
import threading
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from e2e import test_pipes as pipes
from e2e.installation import Installation, Load, install
from e2e.test_replication import kill, until_voters
from harness import kinesis as k
from harness.cluster import Cluster

WORK = {
    "stream": "orders",
    "startingPosition": {"type": "TrimHorizon"},
    "visibilityTimeout": "5s",
    "deadLetters": {"enabled": False},
}
WORKERS = 4


@pytest.fixture(autouse=True)
def whole_again() -> None:
    """This story has an installation of its own, because other stories expect a single internal stream."""


@pytest.fixture
def own(cluster: Cluster) -> Iterator[Installation]:
    namespace = f"queues-{secrets.token_hex(2)}"  # That of the previous story may still be terminating.
    yield install(cluster, namespace, "--set=gateway.defaultReplicationFactor=3,pool.minReplicas=3")
    cluster.kubectl("delete", "namespace", "--wait=false", namespace)


def ready_arn(installation: Installation, queue: str) -> str:
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=120s", f"queue/{queue}")
    return installation.get("queue", queue)["status"]["queueARN"]


def receive(kinesis, arn: str, **more: int) -> list[dict]:
    return kinesis.receive_queue_records(QueueARN=arn, WaitTimeSeconds=1, **more)["QueueRecords"]


def acknowledge(kinesis, arn: str, records: list[dict]) -> list[dict]:
    """Returns the records whose acknowledgement has succeeded."""
    entries = [{"ReceiptHandle": it["ReceiptHandle"]} for it in records]
    successful = {it["ReceiptHandle"] for it in kinesis.acknowledge_queue_records(QueueARN=arn, Entries=entries)["Successful"]}
    return [it for it in records if it["ReceiptHandle"] in successful]


@dataclass
class Workers:
    installation: Installation
    arn: str
    #: By record ID.
    deliveries: Counter[str] = field(default_factory=Counter)
    acknowledged_at: dict[str, float] = field(default_factory=dict)
    acknowledged_data: set[str] = field(default_factory=set)
    #: Records that were delivered to a call that began after their acknowledgement.
    late: list[str] = field(default_factory=list)
    failures: list[Exception] = field(default_factory=list)

    def __enter__(self) -> Workers:
        self._stop, self._lock = threading.Event(), threading.Lock()
        self._threads = [threading.Thread(target=self._run, args=(self.installation.kinesis(),)) for _ in range(WORKERS)]
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def _run(self, kinesis) -> None:
        while not self._stop.is_set():
            try:
                self._work(kinesis)
            except (BotoCoreError, ClientError) as error:
                self.failures.append(error)

    def _work(self, kinesis) -> None:
        began = time.monotonic()
        records = receive(kinesis, self.arn)
        with self._lock:
            self.deliveries.update(it["RecordId"] for it in records)
            self.late += [it["RecordId"] for it in records if self.acknowledged_at.get(it["RecordId"], began) < began]
        for record in acknowledge(kinesis, self.arn, records) if records else []:
            self.acknowledged_at.setdefault(record["RecordId"], time.monotonic())
            self.acknowledged_data.add(record["Data"].decode())


def columns(installation: Installation, queue: str) -> dict[str, str]:
    header, line = installation.kubectl("get", "queue", queue, "--output=wide").splitlines()
    names = header.split()
    starts = [f" {header} ".index(f" {name} ") for name in names]
    return {name: line[start:end].strip() for name, start, end in zip(names, starts, [*starts[1:], None], strict=True)}


def backlog(installation: Installation, queue: str) -> list[str]:
    row = columns(installation, queue)
    return [row[name] for name in ("READY", "VISIBLE", "IN-FLIGHT", "DEAD", "OLDEST")]


def leader_of_state(installation: Installation, stream: str, arn: str) -> str:
    shard = f"{stream}-{int(arn.rpartition('/')[2], 16) % 4}"
    return installation.until("the state has a leader", lambda: installation.get("shard", shard)["status"].get("leader"))


def test_no_record_is_lost_while_a_leader_dies_and_the_stream_is_resharded(own: Installation) -> None:
    own.apply("Queue", "work", WORK)
    own.until("the stream is missed", lambda: columns(own, "work")["REASON"] == "ReferenceNotFound")
    own.stream("orders", 2, pool="shared", replication={"factor": 3})
    own.apply("Queue", "work-again", {"stream": "orders", "queueName": "work"})
    kinesis = own.kinesis()
    kinesis.create_stream(StreamName="mails", StreamModeDetails={"StreamMode": "ON_DEMAND"})
    arn = ready_arn(own, "work")
    assert arn == f"arn:aws:kinesis:us-east-1:000000000000:queue/{hashlib.md5(b'work').hexdigest()}"
    own.until("the duplicate is reported", lambda: columns(own, "work-again")["REASON"] == "DuplicateQueue")
    own.kubectl("delete", "queue", "work-again")

    k.wait_active(kinesis, "mails", 90)
    created = kinesis.create_queue(QueueName="send", StreamConfigurationList=[{"StreamARN": k.stream_arn("mails")}])
    send = ready_arn(own, "send")
    assert send == created["QueueDescription"]["QueueARN"]
    kinesis.update_queue(QueueARN=send, QueueAttributes={"VisibilityTimeoutSeconds": 600})
    assert own.get("queue", "send")["spec"]["visibilityTimeout"] == "600s"
    kinesis.put_records(StreamName="mails", Records=[{"PartitionKey": "a", "Data": b"mail"}] * 3)
    own.until("a record is in flight", lambda: receive(kinesis, send, Limit=1))

    (internal,) = (it["metadata"]["name"] for it in own.get("datastreams", "--selector=anabranch.dev/internal")["items"])
    until_voters(own, internal, 3)
    with Workers(own, arn) as workers:
        with Load(own, "orders", producers=2) as load:
            own.until("the workers have begun", lambda: len(workers.acknowledged_at) > 50)
            own.kubectl("scale", "datastream/orders", "--replicas=4")
            kill(own, leader_of_state(own, internal, arn))
            own.until("4 shards", lambda: own.has_shards("orders", 4), 120)
            time.sleep(1)
        put = {data for records in load.acknowledged.values() for _, data in records}
        own.until("every record is acknowledged", lambda: put <= workers.acknowledged_data)
        own.until("the queue is empty", lambda: backlog(own, "work") == ["True", "0", "0", "0", ""])
    assert not workers.late and not workers.failures, (workers.late[:3], workers.failures[:3])
    repeated = workers.deliveries.total() - len(workers.deliveries)
    print(f"{len(workers.deliveries)} records, {repeated} second deliveries")
    assert repeated <= 10 * WORKERS

    own.until("the backlog is shown", lambda: backlog(own, "send")[:4] == ["True", "2", "1", "0"])
    assert backlog(own, "send")[4].endswith("m")
    kinesis.delete_queue(QueueARN=send)
    own.kubectl("delete", "queue", "work")
    assert own.get("queues")["items"] == []

    own.apply("Queue", "work", WORK)
    assert ready_arn(own, "work") == arn
    assert backlog(own, "work")[1] == str(len(workers.deliveries))
    again = own.until("the queue starts afresh", lambda: receive(kinesis, arn))
    assert {(it["ReceiveCount"], it["RecordId"] in workers.acknowledged_at) for it in again} == {(1, True)}


@pytest.mark.nightly
def test_no_record_is_lost_while_all_pods_are_restarted(own: Installation) -> None:
    own.stream("orders", 4, pool="shared", replication={"factor": 3})
    own.apply("Queue", "work", WORK)
    arn = ready_arn(own, "work")
    (internal,) = (it["metadata"]["name"] for it in own.get("datastreams", "--selector=anabranch.dev/internal")["items"])
    until_voters(own, internal, 3)
    before = {it["metadata"]["uid"] for it in own.get("pods")["items"]}
    with Workers(own, arn) as workers:
        with Load(own, "orders", producers=2) as load:
            own.until("the workers have begun", lambda: len(workers.acknowledged_at) > 50)
            own.kubectl("rollout", "restart", "deployments,statefulsets")
            own.until("all pods are new", lambda: not before & {it["metadata"]["uid"] for it in own.get("pods")["items"]}, 240)
            own.until_rolled_out("shared")
        put = {data for records in load.acknowledged.values() for _, data in records}
        own.until("every record is acknowledged", lambda: put <= workers.acknowledged_data)
    assert not workers.late and not workers.failures, (workers.late[:3], workers.failures[:3])
    repeated = workers.deliveries.total() - len(workers.deliveries)
    print(f"{len(workers.deliveries)} records, {repeated} second deliveries")
    assert repeated <= 10 * WORKERS


def sync(installation: Installation, kind: str, name: str, spec: dict) -> None:
    metadata = {"name": name, "labels": {"kustomize.toolkit.fluxcd.io/name": "streams"}}
    manifest = {"apiVersion": "anabranch.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec}
    installation.kubectl("apply", "--filename=-", stdin=json.dumps(manifest))


def test_a_pruned_queue_and_a_pruned_pipe_continue_where_they_were(own: Installation) -> None:
    kinesis = own.kinesis()

    def apply() -> list[str]:
        own.apply("Queue", "latest", {"stream": "jobs"})
        sync(own, "Queue", "synced", {"stream": "jobs", "startingPosition": {"type": "TrimHorizon"}})
        sync(own, "Pipe", "copier", {"stream": "jobs", "to": {"stream": {"name": "copy"}}})
        return [ready_arn(own, name) for name in ("latest", "synced")]

    def work(arn: str, last: bytes) -> list[bytes]:
        done: list[bytes] = []

        def has_last() -> bool:
            if received := receive(kinesis, arn):
                done.extend(it["Data"] for it in acknowledge(kinesis, arn, received))
            return last in done

        own.until("the queue delivers", has_last)
        return sorted(done)

    for stream in ("jobs", "copy"):
        own.stream(stream, 1)
    arns = apply()
    pipes.put(own, "jobs", "1")
    assert [work(arn, b"1") for arn in arns] == [[b"1"]] * 2
    own.until("the pipe delivers", lambda: pipes.records(own, "copy") == ["1"], 120)
    pipes.put(own, "jobs", "2")

    own.kubectl("delete", "queue/latest", "queue/synced", "pipe/copier")
    own.until("the queues are gone", lambda: not kinesis.list_queues()["QueueSummaries"])
    time.sleep(10)  # The workers remove the position of any other deleted pipe within seconds.
    pipes.put(own, "jobs", "3")

    assert apply() == arns
    pipes.put(own, "jobs", "4")
    assert [work(arn, b"4") for arn in arns] == [[b"2", b"3", b"4"]] * 2
    own.until("the pipe continues", lambda: "4" in pipes.records(own, "copy"), 120)
    copied = Counter(pipes.records(own, "copy"))
    assert set(copied) == {"1", "2", "3", "4"} and copied["1"] == 1
