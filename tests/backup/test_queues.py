"""A restored queue continues where its restore point is."""

from __future__ import annotations

import os

import pytest

from api.python.queue_client import Queue, data, dead_after
from backup.sites import STREAM
from harness import kinesis as k
from harness.bucket_proxy import BucketProxy, Fault


@pytest.mark.core
def test_a_queue_returns_with_what_was_not_acknowledged(site):
    kinesis = site.start(shards=2)
    summary = kinesis.describe_stream_summary(StreamName=STREAM)["StreamDescriptionSummary"]
    kinesis.update_stream_mode(StreamARN=summary["StreamARN"], StreamModeDetails={"StreamMode": "ON_DEMAND"})
    queue = Queue.create(kinesis, STREAM, QueueAttributes=dead_after(1))
    queue.put(b"dead")
    queue.take(1, VisibilityTimeoutSeconds=0)
    queue.put(b"done")
    assert queue.acknowledge(queue.take(1)) == (1, [])
    queue.put(b"waiting")
    site.back_up()
    site.lose_server()
    assert f"\nqueues: {queue.name}\n" in site.restore("--dry-run")[1].stdout
    queue.kinesis = site.recover()
    queue.put(b"new")
    assert data(queue.take(2)) == [b"new", b"waiting"]
    assert queue.receive() == []
    assert data(queue.take(1, dead=True)) == [b"dead"]


@pytest.mark.parametrize("site", ["minio"], indirect=True)
@pytest.mark.parametrize("has_older_queue", [False, True])
def test_a_queue_that_is_younger_than_the_last_complete_point_works(site, minio, has_older_queue):
    with BucketProxy(minio.endpoint) as proxy:
        site.env = minio.env(proxy.endpoint)
        kinesis = site.start(shards=4)
        kinesis.update_stream_mode(StreamARN=k.stream_arn(STREAM), StreamModeDetails={"StreamMode": "ON_DEMAND"})
        k.wait_active(kinesis, STREAM)
        queues = [Queue.create(kinesis, STREAM)] if has_older_queue else []
        site.back_up()
        proxy.fault = lambda it: Fault.DENY if it.size > 100_000 else None
        kinesis.put_record(StreamName=STREAM, PartitionKey="a", Data=os.urandom(200_000))
        queues.append(Queue.create(kinesis, STREAM, {"Type": "TRIM_HORIZON"}))
        for queue in queues:
            assert queue.acknowledge(queue.take(1)) == (1, [])
        assert site.server.stop() == 1
        proxy.fault = lambda _: None

        target, _ = site.restore(code=3)
        kinesis = k.client(site.new_server(data_dir=target).start())
        kinesis.put_record(StreamName=STREAM, PartitionKey="a", Data=b"new")
        for queue in queues:
            queue.kinesis = kinesis
            assert data(queue.take(1)) == [b"new"]
