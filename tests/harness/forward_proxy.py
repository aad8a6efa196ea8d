"""The proxy of a private network, as `HTTP_PROXY` names it, and a relay that ends TLS. Both reach only ports on loopback."""

from __future__ import annotations

import contextlib
import select
import socket
import ssl
import threading
from dataclasses import dataclass
from typing import Self
from urllib.parse import urlsplit


class Listener:
    """Calls `serve` in a thread for each connection."""

    def __init__(self, tls: ssl.SSLContext | None):
        self._tls = tls
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self._listener.getsockname()[1]}"

    def serve(self, client: socket.socket) -> None:
        raise NotImplementedError

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, plain: socket.socket) -> None:
        with contextlib.suppress(OSError), self._tls.wrap_socket(plain, server_side=True) if self._tls else plain as client:
            self.serve(client)

    def __enter__(self) -> Self:
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()


@dataclass(frozen=True)
class ProxyRequest:
    method: str
    #: A whole URL, or the host and the port of a `CONNECT`.
    target: str
    authorization: str | None


class ForwardProxy(Listener):
    """Leads a request for a key of `ports` to its value, and denies all others. A key without a listener imitates a firewall."""

    def __init__(self, ports: dict[int, int], tls: ssl.SSLContext | None = None):
        super().__init__(tls)
        self.ports = ports
        #: The first request of each connection.
        self.requests: list[ProxyRequest] = []

    def serve(self, client: socket.socket) -> None:
        received = b""
        while b"\r\n\r\n" not in received:
            if not (piece := client.recv(1 << 16)):
                return
            received += piece
        first, *lines = received.partition(b"\r\n\r\n")[0].decode().split("\r\n")
        method, target, _ = first.split()
        headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
        self.requests.append(ProxyRequest(method, target, headers.get("proxy-authorization")))

        port = self.ports.get(urlsplit(f"//{target}" if method == "CONNECT" else target).port)
        if port is None:
            client.sendall(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
            return
        with socket.create_connection(("127.0.0.1", port)) as server:
            if method == "CONNECT":
                client.sendall(b"HTTP/1.1 200 Connection established\r\n\r\n")
            else:
                server.sendall(received)
            relay(client, server)


class TlsRelay(Listener):
    """Ends TLS in front of `port`, like a load balancer."""

    def __init__(self, port: int, tls: ssl.SSLContext):
        super().__init__(tls)
        self._port = port
        #: What ALPN has chosen for the connections.
        self.protocols: set[str | None] = set()

    def serve(self, client: ssl.SSLSocket) -> None:
        self.protocols.add(client.selected_alpn_protocol())
        with socket.create_connection(("127.0.0.1", self._port)) as server:
            relay(client, server)


def relay(one: socket.socket, other: socket.socket) -> None:
    """Copies in both directions until one side closes. One thread does both, because a TLS socket is not thread-safe."""
    while True:
        for source in select.select([one, other], [], [])[0]:
            if not (piece := source.recv(1 << 16)):
                return
            (other if source is one else one).sendall(piece)
