"""Clients that ask for records, and then take no bytes."""

from __future__ import annotations

import contextlib
import json
import socket
import threading
from urllib.parse import urlsplit

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import StreamReset
from h2.exceptions import H2Error

ANY_KEY = ("AKIDEXAMPLE", "secret")


def signed(url: str, key: tuple[str, str], action: str, body: bytes) -> dict[str, str]:
    headers = {"content-type": "application/x-amz-json-1.1", "x-amz-target": f"Kinesis_20131202.{action}"}
    request = AWSRequest("POST", url, data=body, headers=headers)
    SigV4Auth(Credentials(*key), "kinesis", "us-east-1").add_auth(request)
    return {name.lower(): value for name, value in request.headers.items()}


def subscriptions(consumer: str, shards: list[str]) -> list[dict]:
    return [{"ConsumerARN": consumer, "ShardId": shard, "StartingPosition": {"Type": "TRIM_HORIZON"}} for shard in shards]


class StalledHttp2:
    """Makes all calls on one connection, as the KCL does. It answers pings, and opens no window beyond the first of each call."""

    def __init__(self, url: str, action: str, calls: list[dict], key: tuple[str, str] = ANY_KEY) -> None:
        address = urlsplit(url)
        self.socket = socket.create_connection((address.hostname, address.port or 80))
        self.connection = H2Connection(H2Configuration(client_side=True))
        self.connection.initiate_connection()
        self.connection.increment_flow_control_window(1 << 30)
        #: The calls that the server has ended.
        self.resets = 0
        self.is_open = True
        for number, call in enumerate(calls):
            body = json.dumps(call).encode()
            head = {":method": "POST", ":scheme": "http", ":path": "/", ":authority": address.netloc}
            self.connection.send_headers(2 * number + 1, list((head | signed(url, key, action, body)).items()))
            self.connection.send_data(2 * number + 1, body, end_stream=True)
        self.socket.sendall(self.connection.data_to_send())
        threading.Thread(target=self._answer, daemon=True).start()

    def _answer(self) -> None:
        with contextlib.suppress(OSError, H2Error):
            while data := self.socket.recv(1 << 16):
                self.resets += sum(isinstance(event, StreamReset) for event in self.connection.receive_data(data))
                self.socket.sendall(self.connection.data_to_send())
        self.is_open = False

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()


def stalled_http1(url: str, action: str, call: dict) -> socket.socket:
    """A connection with one call, from which nobody reads."""
    address, body = urlsplit(url), json.dumps(call).encode()
    headers = signed(url, ANY_KEY, action, body) | {"host": address.netloc, "content-length": str(len(body))}
    connection = socket.socket()
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    connection.connect((address.hostname, address.port or 80))
    head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    connection.sendall(f"POST / HTTP/1.1\r\n{head}\r\n".encode() + body)
    return connection
