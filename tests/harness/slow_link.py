"""A long-distance link on loopback: a TCP relay with a bandwidth and a round trip, which a test can also silence."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import socket
import struct
import threading
import time
from dataclasses import dataclass

#: The bytes a second of 1 Mbit/s.
MBIT = 125_000
#: The connections take turns with pieces of this size.
PIECE_BYTES = 16 << 10
#: The receive buffer of the relay. It is small, so that a sender notices the bandwidth.
BUFFER_BYTES = 64 << 10
#: A link that was late by up to this many seconds makes up for it, because timers are coarse.
CATCH_UP_SECONDS = 0.05
#: Where `struct tcp_info` of Linux has `tcpi_snd_wnd`, the window that the peer has announced.
WINDOW_OFFSET = 228


@dataclass
class Direction:
    """One direction of the link. All connections share its bandwidth."""

    bytes_per_second: float | None
    #: All bytes that have passed.
    carried: int = 0
    _free_at: float = 0

    async def carry(self, size: int) -> None:
        if self.bytes_per_second:
            self._free_at = max(self._free_at, time.monotonic() - CATCH_UP_SECONDS) + size / self.bytes_per_second
            await sleep_until(self._free_at)
        self.carried += size


class SlowLink:
    """Relays the connections of `endpoint` to `port`. The server there may stop and start again.

    Each direction has `bytes_per_second`. A new connection costs a `round_trip`, in seconds. As over a real link, a
    connection carries at most the window of its receiver in one round trip. There is no slow start, and no packet is lost.
    """

    def __init__(self, port: int, bytes_per_second: float | None = None, round_trip: float = 0):
        self.to_server = Direction(bytes_per_second)
        self.to_client = Direction(bytes_per_second)
        self.round_trip = round_trip
        self._server_port = port
        self._listener = relay_socket()
        self._listener.bind(("127.0.0.1", 0))
        self._listener.listen(1024)
        self.port: int = self._listener.getsockname()[1]
        self.endpoint = f"http://127.0.0.1:{self.port}"
        self._loop = asyncio.new_event_loop()
        self._is_up = asyncio.Event()
        self._is_up.set()
        self._accepting = self._loop.create_task(self._accept())
        self._thread = threading.Thread(target=self._run, daemon=True)

    def silence(self) -> None:
        """Passes nothing on and resets no connection, like a cut cable."""
        self._loop.call_soon_threadsafe(self._is_up.clear)

    def repair(self) -> None:
        self._loop.call_soon_threadsafe(self._is_up.set)

    def __enter__(self) -> SlowLink:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._loop.call_soon_threadsafe(self._accepting.cancel)
        self._thread.join()
        self._loop.close()
        self._listener.close()

    def _run(self) -> None:
        with contextlib.suppress(asyncio.CancelledError):
            self._loop.run_until_complete(self._accepting)

    async def _accept(self) -> None:
        connections: set[asyncio.Task[None]] = set()
        try:
            while True:
                client, _ = await self._loop.sock_accept(self._listener)
                connection = self._loop.create_task(self._relay(client))
                connections.add(connection)
                connection.add_done_callback(connections.discard)
        finally:
            await cancel(connections)

    async def _relay(self, client: socket.socket) -> None:
        tasks: set[asyncio.Task[None]] = set()
        with client, relay_socket() as server, contextlib.suppress(OSError):
            await asyncio.sleep(self.round_trip)
            await self._is_up.wait()
            await self._loop.sock_connect(server, ("127.0.0.1", self._server_port))
            for source, sink, direction in ((client, server, self.to_server), (server, client, self.to_client)):
                in_flight: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(1024)
                tasks.add(self._loop.create_task(self._send(source, sink, direction, in_flight)))
                tasks.add(self._loop.create_task(self._deliver(sink, in_flight)))
            try:
                await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
            finally:
                await cancel(tasks)

    async def _send(
        self, source: socket.socket, sink: socket.socket, direction: Direction, in_flight: asyncio.Queue[tuple[float, bytes]]
    ) -> None:
        """Puts the pieces of `source` into `in_flight`, each with the time of its arrival. An empty one is the end."""
        # When each unacknowledged piece is acknowledged, and its size.
        unacknowledged: collections.deque[tuple[float, int]] = collections.deque()
        unacknowledged_bytes = 0
        while True:
            piece = await self._loop.sock_recv(source, PIECE_BYTES)
            while unacknowledged and unacknowledged_bytes + len(piece) > window(sink):
                acknowledged_at, size = unacknowledged.popleft()
                await sleep_until(acknowledged_at)
                unacknowledged_bytes -= size
            await self._is_up.wait()
            await direction.carry(len(piece))
            now = time.monotonic()
            await in_flight.put((now + self.round_trip / 2, piece))
            if not piece:
                return
            unacknowledged.append((now + self.round_trip, len(piece)))
            unacknowledged_bytes += len(piece)

    async def _deliver(self, sink: socket.socket, in_flight: asyncio.Queue[tuple[float, bytes]]) -> None:
        while True:
            arrives_at, piece = await in_flight.get()
            await sleep_until(arrives_at)
            if not piece:
                sink.shutdown(socket.SHUT_WR)
                return
            await self._loop.sock_sendall(sink, piece)


def relay_socket() -> socket.socket:
    """An accepted socket inherits these options from its listener."""
    end = socket.socket()
    end.setblocking(False)
    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    end.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
    return end


def window(end: socket.socket) -> int:
    """The bytes that the peer of `end` is ready to receive."""
    info = end.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, WINDOW_OFFSET + 4)
    return int(struct.unpack_from("I", info, WINDOW_OFFSET)[0])


async def cancel(tasks: set[asyncio.Task[None]]) -> None:
    """Ends the tasks, and ignores their errors: those of a connection that one side has reset."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def sleep_until(moment: float) -> None:
    await asyncio.sleep(max(0, moment - time.monotonic()))
