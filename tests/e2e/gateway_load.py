"""Puts, reads, renews a lease and works off a queue through each gateway, without retries of the SDK, and notes every call."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum

from e2e.reader import LARGE_RECORD_BYTES, Reader
from e2e.test_queues import acknowledge, receive
from harness.history import History, Put, check, lost
from harness.traffic import HASH_KEYS

SHARDS = 6
TABLE = "leases"
PAUSE_SECONDS = 0.5


class Work(Enum):
    PUT = "puts"
    READ = "reads"
    LEASE = "lease renewals"
    QUEUE = "queue calls"


@dataclass(frozen=True)
class Gateway:
    name: str
    url: str
    kinesis: object
    dynamodb: object


@dataclass(frozen=True)
class Call:
    gateway: str
    work: Work
    began: float
    ended: float
    error: Exception | None


def create_table(dynamodb) -> None:
    dynamodb.create_table(
        TableName=TABLE,
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )


class GatewayLoad:
    """For a new stream with `SHARDS` shards, and a queue that begins at its start."""

    def __init__(self, gateways: list[Gateway], stream: str, queue_arn: str) -> None:
        self.calls: list[Call] = []
        self._stream = stream
        self._queue_arn = queue_arn
        self._history = History()
        self._delivered: set[str] = set()
        self._wrong_leases: list[str] = []
        self._numbers = itertools.count()
        self._readers = {it.name: Reader(it.name, it.kinesis, stream, self._history) for it in gateways}
        self._stops = {work: threading.Event() for work in Work}
        steps = {Work.PUT: self._put, Work.READ: self._read, Work.LEASE: self._renew, Work.QUEUE: self._work_off}
        self._threads = {
            work: [threading.Thread(target=self._repeat, args=(gateway, work, step)) for gateway in gateways]
            for work, step in steps.items()
        }

    def __enter__(self) -> GatewayLoad:
        for thread in itertools.chain(*self._threads.values()):
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop(*Work)

    def stop(self, *works: Work) -> None:
        for work in works:
            self._stops[work].set()
        for work in works:
            for thread in self._threads[work]:
                thread.join()

    def has_worked(self, gateway: str, work: Work, since: float) -> bool:
        return any(call.gateway == gateway and call.work is work and call.began > since and not call.error for call in self.calls)

    def has_read_everything(self, gateways: set[str]) -> bool:
        """Through each of these gateways."""
        reads = [[read for read in self._history.reads if read.reader == reader] for reader in gateways]
        return not any(lost(History(self._history.puts, of_reader)) for of_reader in reads)

    def has_delivered_everything(self) -> bool:
        return all(put.data in self._delivered for put in self._history.puts)

    def contradictions(self) -> list[str]:
        stored = {(read.shard, number): data for read in self._history.reads for number, data in read.records}
        repeated = len(stored) - len(set(stored.values()))
        return check(self._history) + self._wrong_leases + ([f"{repeated} records are stored twice"] if repeated else [])

    def _repeat(self, gateway: Gateway, work: Work, step: Callable[[Gateway], None]) -> None:
        while not self._stops[work].wait(PAUSE_SECONDS):
            began = time.monotonic()
            error = None
            try:
                step(gateway)
            except Exception as raised:  # noqa: BLE001  the story judges it
                error = raised
            self.calls.append(Call(gateway.name, work, began, time.monotonic(), error))

    def _put(self, gateway: Gateway) -> None:
        """One record for each shard."""
        names = [str(next(self._numbers)) for _ in range(SHARDS)]
        middles = [HASH_KEYS * (2 * shard + 1) // (2 * SHARDS) for shard in range(SHARDS)]
        records = [
            {"PartitionKey": name, "ExplicitHashKey": str(middle), "Data": name.ljust(LARGE_RECORD_BYTES)}
            for name, middle in zip(names, middles, strict=True)
        ]
        began = time.monotonic()
        results = gateway.kinesis.put_records(StreamName=self._stream, Records=records)["Records"]
        ended = time.monotonic()
        for name, result in zip(names, results, strict=True):
            if "ErrorCode" not in result:
                self._history.put(Put(result["ShardId"], int(result["SequenceNumber"]), name, began, ended))
        if failed := [result for result in results if "ErrorCode" in result]:
            raise RuntimeError(f"{len(failed)} records failed: {failed[0]}")

    def _read(self, gateway: Gateway) -> None:
        self._readers[gateway.name].poll()

    def _renew(self, gateway: Gateway) -> None:
        """The condition keeps a renewal that has timed out from overwriting a later one."""
        key = {"leaseKey": {"S": f"{self._stream}/{gateway.name}"}}
        counter = {"N": str(next(self._numbers))}
        lease = {**key, "leaseCounter": counter}
        gateway.dynamodb.put_item(
            TableName=TABLE,
            Item=lease,
            ConditionExpression="attribute_not_exists(leaseCounter) OR leaseCounter < :new",
            ExpressionAttributeValues={":new": counter},
        )
        found = gateway.dynamodb.get_item(TableName=TABLE, Key=key, ConsistentRead=True).get("Item")
        if found != lease:
            self._wrong_leases.append(f"{lease} was written, and then {found} was read")

    def _work_off(self, gateway: Gateway) -> None:
        """Continues while there are records, until it has had twice its gateway's share."""
        count = 0
        while count < 2 * SHARDS and (records := receive(gateway.kinesis, self._queue_arn)):
            count += len(records)
            self._delivered.update(record["Data"].decode().rstrip() for record in records)
            acknowledge(gateway.kinesis, self._queue_arn, records)
