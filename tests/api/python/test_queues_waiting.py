"""Receives that wait: what wakes them, clients that disconnect, what they hold meanwhile, and reshards under load."""

import asyncio
import collections
import contextlib
import http.client
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from api.python.queue_client import Queue, data
from harness import kinesis as k
from harness.server import Server
from harness.wire import JSON_TYPE, Wire


def begin_receive(server: Server, queue: Queue, padding: int = 0) -> http.client.HTTPConnection:
    connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=30)
    body = json.dumps({"QueueARN": queue.arn, "WaitTimeSeconds": 20, "VisibilityTimeoutSeconds": 600}) + " " * padding
    connection.request("POST", "/", body, Wire(server).headers("ReceiveQueueRecords", JSON_TYPE))
    return connection


def create(server: Server, **settings) -> Queue:
    kinesis = k.client(server)
    kinesis.create_stream(StreamName="orders", StreamModeDetails={"StreamMode": "ON_DEMAND"}, **settings)
    k.wait_active(kinesis, "orders")
    return Queue.create(kinesis, "orders")


def test_a_put_wakes_one_waiting_receive(queue):
    with ThreadPoolExecutor(2) as threads:
        began = time.monotonic()
        waiting = [threads.submit(lambda: (queue.receive(WaitTimeSeconds=6), time.monotonic() - began)) for _ in range(2)]
        time.sleep(0.5)
        queue.put(b"a")
        (woken, woken_after), (empty, empty_after) = sorted((it.result() for it in waiting), key=lambda it: it[1])
    assert (data(woken), empty) == ([b"a"], [])
    assert woken_after < 5.9 < empty_after


@pytest.mark.parametrize("version", ["HTTP/1.1", "HTTP/2"])
def test_a_client_that_disconnects_leaves_nothing_in_flight(server, wire, queue, version):
    async def give_up():
        body = json.dumps({"QueueARN": queue.arn, "WaitTimeSeconds": 20, "VisibilityTimeoutSeconds": 600})
        timeout = httpx.Timeout(30, read=0.5)
        async with httpx.AsyncClient(http1=version == "HTTP/1.1", http2=version == "HTTP/2", timeout=timeout) as client:
            await client.post(server.endpoint, content=body, headers=wire.headers("ReceiveQueueRecords", JSON_TYPE))

    with pytest.raises(httpx.ReadTimeout):
        asyncio.run(give_up())
    time.sleep(0.3)
    queue.put(b"a")
    time.sleep(0.3)
    assert [it["ReceiveCount"] for it in queue.receive(WaitTimeSeconds=10)] == [1]


def test_waiting_receives_hold_no_memory_for_bodies_outlast_request_timeouts_and_end_with_the_server():
    # On a busy machine, seconds can pass between the parts of a request.
    with Server("--request-head-timeout=4s", "--request-body-timeout=4s") as server, contextlib.ExitStack() as stack:
        queue = create(server)
        # Each takes 16 KiB of the 4 MiB that small requests share.
        waiting = [stack.enter_context(contextlib.closing(begin_receive(server, queue, 16_000))) for _ in range(300)]
        time.sleep(4.5)
        assert queue.describe()["QueueStatus"] == "ACTIVE"
        began = time.monotonic()
        assert server.stop() == 0
        assert time.monotonic() - began < 10
        assert [json.load(it.getresponse()) for it in waiting] == [{"QueueRecords": []}] * 300


def test_a_receive_gets_the_memory_of_a_response_that_nobody_takes():
    with Server("--memory-limit=128MiB") as server:
        queue = create(server, MaxRecordSizeInKiB=10240)
        for _ in range(2):
            queue.kinesis.put_record(StreamName="orders", PartitionKey="key", Data=bytes(7 << 20))
        with contextlib.closing(begin_receive(server, queue)) as stalled:
            assert stalled.sock.recv(12) == b"HTTP/1.1 200"
            assert [it["ReceiveCount"] for it in queue.receive(WaitTimeSeconds=20)] == [1]
        assert "whose clients take nothing" in server.log()


def test_each_record_is_acknowledged_once_while_shards_split_and_merge(tmp_path):
    # Only a manifest puts a queue on a provisioned stream, whose shards the API can split.
    for kind, spec in (("DataStream", {"shards": 1}), ("Queue", {"stream": "orders"})):
        manifest = {"apiVersion": "anabranch.dev/v1alpha1", "kind": kind, "metadata": {"name": "orders"}, "spec": spec}
        (tmp_path / f"{kind}.yaml").write_text(json.dumps(manifest))
    with Server(f"--manifests={tmp_path}") as server, ThreadPoolExecutor(4) as threads:
        kinesis = k.client(server)
        [listed] = k.eventually(lambda: kinesis.list_queues()["QueueSummaries"], what="the queue exists")
        queue = Queue(kinesis, "orders", "orders", listed["QueueARN"])
        queue.wait_active()
        sent, acknowledged, stop_putting, stop_working = [], [], threading.Event(), threading.Event()

        def produce():
            while not stop_putting.wait(0.03):
                values = [b"%d" % (len(sent) + number) for number in range(20)]
                queue.put(*values)
                sent.extend(values)

        def work():
            while not stop_working.is_set():
                if records := queue.receive(VisibilityTimeoutSeconds=600):
                    assert queue.acknowledge(records) == (len(records), [])
                    acknowledged.extend(it["Data"] for it in records)

        producer, workers = threads.submit(produce), [threads.submit(work) for _ in range(3)]
        try:
            for target in (2, 4, 2, 1, 2):
                enough = len(sent) + 100
                k.eventually(lambda enough=enough: len(sent) >= enough or producer.done(), what="more records")
                kinesis.update_shard_count(StreamName="orders", TargetShardCount=target, ScalingType="UNIFORM_SCALING")
                k.wait_active(kinesis, "orders")
            stop_putting.set()
            producer.result()
            k.eventually(lambda: len(acknowledged) >= len(sent) or any(it.done() for it in workers), what="an empty queue")
        finally:
            stop_putting.set()
            stop_working.set()
        for worker in workers:
            worker.result()
        assert collections.Counter(acknowledged) == collections.Counter(sent)
