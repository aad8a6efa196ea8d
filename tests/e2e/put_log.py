"""Times puts, and tells those that were connected to a lost node from the others.

A connection to a lost node goes silent. Its put waits for the client's TCP backoff or read timeout, which no server can shorten.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

from cluster import links
from cluster.links import Socket
from cluster.state import State


@dataclass(frozen=True)
class TimedPut:
    """One call of an SDK, with all of its attempts."""

    producer: str
    began: float
    ended: float
    #: The client's end of each connection that carried a request. An attempt that could not connect has none.
    sockets: frozenset[Socket]
    error: Exception | None

    @property
    def seconds(self) -> float:
        return self.ended - self.began


@dataclass(frozen=True)
class Outage:
    began: float
    ended: float
    #: The clients that have sent packets to the pods of the node.
    sockets: frozenset[Socket]

    def has_hit(self, put: TimedPut) -> bool:
        return put.began < self.ended and self.began < put.ended and bool(put.sockets & self.sockets)


@dataclass
class PutLog:
    puts: list[TimedPut] = field(default_factory=list)
    _outages: list[Outage] = field(default_factory=list)

    @contextlib.contextmanager
    def outage(self, state: State, node: str) -> Iterator[None]:
        """The block turns the node off or cuts it off. Its puts are told apart once it has ended."""
        with links.clients_of(state, state.node(node)) as sockets:
            began = time.monotonic()
            try:
                yield
            finally:
                self._outages.append(Outage(began, time.monotonic(), sockets()))

    def was_connected_to_lost_node(self, put: TimedPut) -> bool:
        return any(outage.has_hit(put) for outage in self._outages)

    def connected_to_lost_node(self, since: float) -> list[TimedPut]:
        return [put for put in list(self.puts) if put.ended >= since and self.was_connected_to_lost_node(put)]

    def others(self, since: float) -> list[TimedPut]:
        return [put for put in list(self.puts) if put.ended >= since and not self.was_connected_to_lost_node(put)]


class PutTimer:
    """For one producer, whose boto3 client has made no call yet."""

    def __init__(self, log: PutLog, producer: str, kinesis) -> None:
        self._log = log
        self._producer = producer
        self._sockets: set[Socket] = set()
        # botocore has no public way to the socket of a request.
        pools = kinesis._endpoint.http_session._manager.pool_classes_by_scheme
        pools.update({scheme: _noting_sockets(pool, self._sockets) for scheme, pool in pools.items()})

    @contextlib.contextmanager
    def put(self) -> Iterator[None]:
        self._sockets.clear()
        began = time.monotonic()
        error = None
        try:
            yield
        except Exception as raised:
            error = raised
            raise
        finally:
            self._log.puts.append(TimedPut(self._producer, began, time.monotonic(), frozenset(self._sockets), error))


def slowest_seconds(puts: list[TimedPut]) -> float:
    return max((put.seconds for put in puts), default=0.0)


def summary(puts: list[TimedPut]) -> str:
    failed = sum(put.error is not None for put in puts)
    return f"{len(puts)} puts, {failed} failed, the slowest took {slowest_seconds(puts):.2f} s"


def _noting_sockets(pool: type, sockets: set[Socket]) -> type:
    class Connection(pool.ConnectionCls):
        def getresponse(self):
            if self.sock:
                sockets.add(Socket(*self.sock.getsockname()[:2]))
            return super().getresponse()

    class Pool(pool):
        ConnectionCls = Connection

    return Pool
