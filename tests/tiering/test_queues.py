"""A queue delivers records that have left the volume."""

from __future__ import annotations

import pytest

from api.python.queue_client import Queue, data
from harness import kinesis as k
from tiering.tiered import STREAM


@pytest.mark.core
def test_new_and_returned_records_come_from_the_bucket(tiered):
    tiered.start()
    tiered.kinesis.update_stream_mode(StreamARN=k.stream_arn(STREAM), StreamModeDetails={"StreamMode": "ON_DEMAND"})
    queue = Queue.create(tiered.kinesis, STREAM)
    tiered.put(20, size=100)
    queue.take(10, VisibilityTimeoutSeconds=0)
    tiered.offload(at_least=20 * 100)
    tiered.server.restart()
    tiered.put(5)
    assert data(queue.take(25)) == sorted(tiered.written)


@pytest.mark.core
def test_missing_chunks_hold_back_no_intact_record(tiered):
    tiered.start()
    tiered.kinesis.update_stream_mode(StreamARN=k.stream_arn(STREAM), StreamModeDetails={"StreamMode": "ON_DEMAND"})
    queue = Queue.create(tiered.kinesis, STREAM)
    tiered.put(1, size=1_000)
    queue.take(1, VisibilityTimeoutSeconds=3_600)
    # Until the next receive, the queue does not watch its shard.
    tiered.server.restart()
    for count in (6, 1, 1):
        tiered.put(count, size=1_000)
        tiered.offload(at_least=count * 1_000)
    intact = tiered.written[7]
    for chunk in tiered.chunks():
        if b"record 7 " not in tiered.get(chunk):
            tiered.replace(chunk, None)
    tiered.server.restart()
    assert data(queue.take(1, VisibilityTimeoutSeconds=3_600)) == [intact]
    tiered.put(1)
    assert data(queue.take(1)) == tiered.written[-1:]
