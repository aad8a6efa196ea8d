"""Queues through kills, wrong clocks and retention."""

from __future__ import annotations

import contextlib
import json
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import BotoCoreError

from api.python.queue_client import Queue, data, dead_after
from harness import kinesis as k
from harness.clock import Clock, needs_faketime
from harness.console import Console
from harness.damage import overwrite
from harness.nightly import rounds
from harness.server import Server

HOUR = {"VisibilityTimeoutSeconds": 3600}


def create(server: Server, **settings) -> Queue:
    kinesis = k.client(server)
    kinesis.create_stream(StreamName="jobs", StreamModeDetails={"StreamMode": "ON_DEMAND"})
    k.wait_active(kinesis, "jobs")
    return Queue.create(kinesis, "jobs", **settings)


def backlog(server: Server, *names: str) -> list[int]:
    """The status leaves out a backlog that takes more than a second."""
    call = Console(server).call
    figures = k.eventually(lambda: call("DescribeStreamStatus", StreamName="jobs")["Queues"][0]["Backlog"], what="a backlog")
    return [figures[name] for name in names]


def with_clock(server: Server) -> Clock:
    clock = Clock(server.scratch / "clock")
    server.env = clock.environment()
    server.extra_args += ["--retention-interval", "200ms", "--trust-clock"]
    server.start()
    return clock


@pytest.mark.core
def test_a_kill_keeps_acknowledgements_flights_and_dead_letters(server):
    queue = create(server.start(), QueueAttributes=dead_after(1))
    queue.put(b"dead")
    queue.take(1, VisibilityTimeoutSeconds=0)
    queue.put(b"done", b"flying")
    done, flying = sorted(queue.take(2, **HOUR), key=lambda it: it["Data"])
    assert queue.acknowledge([done]) == (1, [])
    queue.put(b"new")
    server.kill()
    server.start()
    assert backlog(server, "Visible", "InFlight", "DeadLetters") == [1, 1, 1]
    assert data(queue.take(1, **HOUR)) == [b"new"]
    assert queue.receive() == []
    assert data(queue.take(1, dead=True)) == [b"dead"]
    assert queue.set_visibility([flying], 60) == (1, [])


@pytest.mark.core
def test_kills_under_load_lose_no_record_and_deliver_no_acknowledged_one(server, chance):
    queue = create(server.start(), QueueAttributes={"VisibilityTimeoutSeconds": 2, **dead_after(1000)})
    sent, received, acknowledged_at, late, stop = set(), set(), {}, [], threading.Event()

    def work():
        while not stop.wait(0.001):
            with contextlib.suppress(BotoCoreError):
                began = time.monotonic()
                records = queue.receive()
                received.update(data(records))
                late.extend(it for it in data(records) if acknowledged_at.get(it, began) < began)
                if records:
                    assert queue.acknowledge(records) == (len(records), [])
                    acknowledged_at.update(dict.fromkeys(data(records), time.monotonic()))

    with ThreadPoolExecutor(4) as threads:
        workers = [threads.submit(work) for _ in range(4)]
        try:
            for _ in range(rounds(4, nightly=40)):
                values = [b"%d" % (len(sent) + number) for number in range(500)]
                queue.put(*values)
                sent.update(values)
                # On a slow machine, the backlog would otherwise grow with each round.
                k.eventually(lambda: len(sent) - len(received) <= 1000, what="at most 1,000 records that nobody has received")
                time.sleep(chance.uniform(0, 0.1))
                server.kill()
                server.start()
            k.eventually(lambda: backlog(server, "Visible", "InFlight") == [0, 0], seconds=60, what="an empty queue")
        finally:
            stop.set()
            for worker in workers:
                worker.result()
    assert (received, late) == (sent, [])


@pytest.mark.core
@needs_faketime
def test_a_record_returns_although_the_clock_goes_back(server):
    clock = with_clock(server)
    queue = create(server)
    queue.put(b"a")
    queue.take(1, VisibilityTimeoutSeconds=2)
    clock.set("-3h")
    assert [it["ReceiveCount"] for it in queue.take(1, VisibilityTimeoutSeconds=2)] == [2]
    server.kill()
    clock.set("-9h")
    server.start()
    assert [it["ReceiveCount"] for it in queue.take(1)] == [3]


@pytest.mark.core
@needs_faketime
def test_expired_records_leave_the_state_and_are_counted(server):
    clock = with_clock(server)
    queue = create(server, QueueAttributes=dead_after(1))
    queue.put(*[b"old"] * 30, key="one shard")
    queue.take(10, VisibilityTimeoutSeconds=0, Limit=10)
    queue.take(10, **HOUR)
    server.stop()
    clock.set("+23h")
    server.start()
    queue.put(b"young", key="one shard")
    assert backlog(server, "Visible", "DeadLetters", "Expired") == [21, 10, 0]
    assert 23 * 3600 <= backlog(server, "OldestSeconds")[0] < 24 * 3600
    server.stop()
    clock.set("+25h")
    server.start()
    k.eventually(lambda: [it["Data"] for shard in k.read_stream(queue.kinesis, "jobs").values() for it in shard] == [b"young"])
    [young] = queue.take(1)
    assert (young["Data"], queue.acknowledge([young])) == (b"young", (1, []))
    assert queue.receive(dead=True) == []
    assert backlog(server, "Visible", "DeadLetters", "Expired", "StateBytes") == [0, 0, 30, 0]


@needs_faketime
@pytest.mark.parametrize("visit", ["at a start", pytest.param("periodic", marks=pytest.mark.nightly)])
def test_records_of_a_closed_shard_that_nobody_has_received_are_counted_when_it_expires(server, visit):
    # Only a manifest puts a queue on a provisioned stream, whose shards the API can split.
    manifests = server.scratch / "manifests"
    manifests.mkdir()
    for kind, spec in (("DataStream", {"shards": 1}), ("Queue", {"stream": "jobs"})):
        manifest = {"apiVersion": "anabranch.dev/v1alpha1", "kind": kind, "metadata": {"name": "jobs"}, "spec": spec}
        (manifests / f"{kind}.yaml").write_text(json.dumps(manifest))
    server.extra_args.append(f"--manifests={manifests}")
    clock = with_clock(server)
    kinesis = k.client(server)
    [listed] = k.eventually(lambda: kinesis.list_queues()["QueueSummaries"], what="the queue exists")
    queue = Queue(kinesis, "jobs", "jobs", listed["QueueARN"])
    queue.wait_active()
    queue.put(*[b"old"] * 40)
    kinesis.update_shard_count(StreamName="jobs", TargetShardCount=2, ScalingType="UNIFORM_SCALING")
    k.wait_active(queue.kinesis, "jobs")
    # The monitor visits the closed shards after each start.
    server.restart()
    assert backlog(server, "Visible") == [40]
    time.sleep(5)
    server.stop()
    clock.set("+25h")
    server.start()
    if visit == "at a start":
        k.eventually(lambda: k.shards(kinesis, "jobs")[0]["ShardId"] != "shardId-000000000000", what="the parent expired")
        server.restart()
    k.eventually(lambda: backlog(server, "Visible", "Expired") == [0, 40], seconds=60, what="the count")


def test_a_record_in_a_copy_of_the_data_directory_does_not_get_the_id_of_a_lost_one(server):
    queue = create(server.start())
    server.stop()
    shutil.copytree(server.data_dir, server.scratch / "copy")
    ids = set()
    for value in (b"lost", b"new"):
        server.start()
        queue.put(value)
        ids.add(queue.take(1)[0]["RecordId"])
        server.stop()
        shutil.rmtree(server.data_dir)
        shutil.copytree(server.scratch / "copy", server.data_dir)
    assert len(ids) == 2


@pytest.mark.parametrize(("damaged", "padding"), [(10, 0), (19, 0), (19, 20_000)])
def test_a_damaged_record_becomes_a_dead_letter_and_its_neighbours_are_delivered(server, damaged, padding):
    queue = create(server.start(), QueueAttributes=dead_after(1))
    values = [b"record-%02d" % number + bytes(padding) for number in range(20)]
    for value in values:
        queue.put(value, key="one shard")
    server.stop()
    overwrite(server, b"record-%02d" % damaged, b"rekord-%02d" % damaged)
    server.start()
    del values[damaged]
    assert data(queue.take(19, **HOUR)) == values
    queue.put(b"new", key="one shard")
    assert data(queue.take(1, **HOUR)) == [b"new"]

    def is_dead_letter() -> bool:
        assert queue.receive() == []
        return backlog(server, "DeadLetters") == [1]

    k.eventually(is_dead_letter, what="the dead letter")
    assert queue.receive(dead=True) == []
