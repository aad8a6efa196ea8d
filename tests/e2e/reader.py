"""Reads all shards of a stream from their start, and notes each read for `harness/history.py`."""

from __future__ import annotations

import time

from harness.history import History, Read

#: A record that is padded with spaces to this size needs a full-size packet. Histories have it without the padding.
LARGE_RECORD_BYTES = 2000


def all_shards(kinesis, stream: str) -> list[dict]:
    pages = [kinesis.list_shards(StreamName=stream)]
    while token := pages[-1].get("NextToken"):
        pages.append(kinesis.list_shards(NextToken=token))
    return [shard for page in pages for shard in page["Shards"]]


class Reader:
    def __init__(self, name: str, kinesis, stream: str, history: History) -> None:
        self._name = name
        self._kinesis = kinesis
        self._stream = stream
        self._history = history
        self._iterators: dict[str, str | None] = {}

    def poll(self) -> bool:
        """Reads each shard once, and returns whether none had anything new."""
        at_end = [self._read(shard["ShardId"]) for shard in all_shards(self._kinesis, self._stream)]
        return all(at_end)

    def _read(self, shard_id: str) -> bool:
        if shard_id not in self._iterators:
            where = {"StreamName": self._stream, "ShardId": shard_id, "ShardIteratorType": "TRIM_HORIZON"}
            self._iterators[shard_id] = self._kinesis.get_shard_iterator(**where)["ShardIterator"]
        if self._iterators[shard_id] is None:
            return True
        began = time.monotonic()
        answer = self._kinesis.get_records(ShardIterator=self._iterators[shard_id])
        ended = time.monotonic()
        records = tuple((int(it["SequenceNumber"]), it["Data"].decode().rstrip()) for it in answer["Records"])
        at_tip = answer["MillisBehindLatest"] == 0
        self._history.read(Read(self._name, shard_id, records, at_tip, began, ended))
        self._iterators[shard_id] = answer.get("NextShardIterator")
        return at_tip and not records
