"""A producer with a rate that can be changed, and a polling reader, for the tests and the demo of autoscaling."""

from __future__ import annotations

import collections
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Self

from botocore.exceptions import BotoCoreError, ClientError

THROTTLED = "ProvisionedThroughputExceededException"
BATCH_MAX = 500
HASH_KEYS = 2**128
#: 2^128 divided by the golden ratio. Its consecutive multiples are evenly spread.
GOLDEN = 0x9E3779B97F4A7C15F39CC0605CEDC835

#: The fields of a record that choose its shard, by the record's number.
Keys = Callable[[int], dict[str, str]]


def users(number: int) -> dict[str, str]:
    return {"PartitionKey": f"user-{number % 10_000}"}


def spread(hash_keys: int = HASH_KEYS) -> Keys:
    """Evenly over the first `hash_keys`, so that no shard gets a burst by chance."""
    return lambda number: {"PartitionKey": "k", "ExplicitHashKey": str(number * GOLDEN % HASH_KEYS * hash_keys // HASH_KEYS)}


@dataclass(frozen=True)
class Acknowledged:
    sequence_number: int
    at: float


class Producer:
    """Offers `rate` numbered records a second. With `retries`, it sends a failed record again in its next call."""

    def __init__(
        self,
        kinesis: Any,
        stream: str,
        rate: float = 0,
        *,
        size: int = 16,
        keys: Keys = users,
        retries: bool = False,
        interval: float = 0.1,
    ) -> None:
        self.rate = rate
        self.offered = 0
        #: Attempts, not records.
        self.throttled = 0
        self.throttled_at = 0.0
        self.acknowledged: dict[int, Acknowledged] = {}
        #: All errors but throttling.
        self.failures: list[object] = []
        self._kinesis, self._stream, self._size, self._keys = kinesis, stream, size, keys
        self._retries, self._interval = retries, interval
        self._waiting: collections.deque[int] = collections.deque()
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()

    def data(self, number: int) -> str:
        return f"{number}:".ljust(self._size, ".")

    def seconds_without_throttling(self, since: float) -> float:
        return time.monotonic() - max(self.throttled_at, since)

    def _run(self) -> None:
        due, before = 0.0, time.monotonic()
        while not self._stop.wait(max(0, before + self._interval - time.monotonic())):
            now = time.monotonic()
            # A stall of this process must not become a burst.
            due += self.rate * min(now - before, 3 * self._interval)
            before = now
            self._waiting.extend(range(self.offered, int(due)))
            self.offered = int(due)
            if batch := [self._waiting.popleft() for _ in range(min(len(self._waiting), BATCH_MAX))]:
                failed = self._put(batch)
                if self._retries:
                    self._waiting.extendleft(reversed(failed))

    def _put(self, batch: list[int]) -> list[int]:
        """Returns the records that are not acknowledged."""
        records = [{**self._keys(number), "Data": self.data(number)} for number in batch]
        try:
            results = self._kinesis.put_records(StreamName=self._stream, Records=records)["Records"]
        except ClientError as error:
            results = [{"ErrorCode": error.response["Error"]["Code"], "ErrorMessage": str(error)}] * len(batch)
        except BotoCoreError as error:
            self.failures.append(error)
            return batch
        now = time.monotonic()
        for number, result in zip(batch, results, strict=True):
            if "SequenceNumber" in result:
                self.acknowledged[number] = Acknowledged(int(result["SequenceNumber"]), now)
            elif result["ErrorCode"] == THROTTLED:
                self.throttled += 1
                self.throttled_at = now
            else:
                self.failures.append(result)
        return [number for number in batch if number not in self.acknowledged]


class Reader:
    """Polls each shard once a second for at most `limit` records. Like the KCL, it reads a shard after its parents."""

    def __init__(self, kinesis: Any, stream: str, limit: int = 10_000) -> None:
        self._kinesis, self._stream, self._limit = kinesis, stream, limit
        self._read: set[int] = set()
        self._iterators: dict[str, str] = {}
        self._finished: set[str] = set()
        self._failure: Exception | None = None
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()
        if self._failure:
            raise self._failure

    def lag(self, producer: Producer) -> float:
        """The age of the oldest record that it has not read, in seconds."""
        now = time.monotonic()
        return now - min((it.at for number, it in producer.acknowledged.copy().items() if number not in self._read), default=now)

    def _run(self) -> None:
        try:
            self._take_shards()
            while not self._stop.wait(1):
                for shard in list(self._iterators):
                    self._poll(shard)
        except (BotoCoreError, ClientError) as failure:
            self._failure = failure

    def _take_shards(self) -> None:
        for shard in self._kinesis.list_shards(StreamName=self._stream)["Shards"]:
            name = shard["ShardId"]
            parents = {shard.get("ParentShardId"), shard.get("AdjacentParentShardId")} - {None}
            if name not in self._finished and name not in self._iterators and parents <= self._finished:
                start = {"StreamName": self._stream, "ShardId": name, "ShardIteratorType": "TRIM_HORIZON"}
                self._iterators[name] = self._kinesis.get_shard_iterator(**start)["ShardIterator"]

    def _poll(self, shard: str) -> None:
        try:
            page = self._kinesis.get_records(ShardIterator=self._iterators[shard], Limit=self._limit)
        except self._kinesis.exceptions.ProvisionedThroughputExceededException:
            return
        self._read.update(int(record["Data"].partition(b":")[0]) for record in page["Records"])
        if iterator := page.get("NextShardIterator"):
            self._iterators[shard] = iterator
        else:
            del self._iterators[shard]
            self._finished.add(shard)
            self._take_shards()
