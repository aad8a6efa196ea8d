"""Targets that take HTTP requests. Alertmanager is a real one."""

from __future__ import annotations

import base64
import gzip
import json
import threading
import urllib.request
from collections.abc import Iterator
from datetime import datetime, timedelta
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pipes.programs import Alertmanager

import pytest

from harness.kinesis import eventually


class Endpoint(ThreadingHTTPServer):
    """Receives the requests of Firehose; refuses what `status` says."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.requests: list[tuple[Message, dict]] = []
        self.statuses: list[int] = []

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.server_port}/ingest"


class Handler(BaseHTTPRequestHandler):
    server: Endpoint

    def do_POST(self) -> None:
        body = json.loads(gzip.decompress(self.rfile.read(int(self.headers["content-length"]))))
        self.server.requests.append((self.headers, body))
        status = self.server.statuses.pop(0) if self.server.statuses else 200
        answer = json.dumps({"requestId": body["requestId"], "timestamp": body["timestamp"]}).encode()
        self.send_response(status)
        self.send_header("content-length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, *_) -> None:
        pass


@pytest.fixture
def endpoint() -> Iterator[Endpoint]:
    with Endpoint() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def alertmanager() -> Iterator[Alertmanager]:
    with Alertmanager() as running:
        yield running


def pipe(stream: str, target: str) -> str:
    return f"""
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: {stream}}}
spec: {{stream: {stream}, to: {target}}}
"""


def put(kinesis, stream: str, *data: str) -> None:
    kinesis.put_records(StreamName=stream, Records=[{"Data": text.encode(), "PartitionKey": "k"} for text in data])


def test_an_endpoint_gets_the_requests_of_firehose(kinesis, make_stream, start_pipe, endpoint):
    stream = make_stream()
    # The endpoint is overloaded once: the request comes again with the same ID.
    endpoint.statuses = [503]
    put(kinesis, stream, "1", "2")
    secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: key}\nstringData: {token: abc}\n"
    target = f"{{http: {{url: '{endpoint.url}', accessKey: {{name: key, key: token}}}}}}"
    start_pipe(f"{secret}---{pipe(stream, target)}")
    eventually(lambda: len(endpoint.requests) == 2, what="two requests")
    (headers, body), (_, again) = endpoint.requests
    assert [base64.b64decode(record["data"]) for record in body["records"]] == [b"1", b"2"]
    assert headers["X-Amz-Firehose-Protocol-Version"] == "1.0"
    assert headers["X-Amz-Firehose-Access-Key"] == "abc"
    assert headers["X-Amz-Firehose-Request-Id"] == body["requestId"] == again["requestId"]
    assert headers["X-Amz-Firehose-Source-Arn"].endswith(f":deliverystream/{stream}")


def test_records_become_alerts(kinesis, make_stream, start_pipe, alertmanager):
    stream = make_stream()
    put(kinesis, stream, json.dumps({"labels": {"alertname": "TooHot", "device": "7"}}))
    start_pipe(pipe(stream, f"{{alertmanager: {{url: '{alertmanager.url}'}}}}"))
    eventually(lambda: alertmanager.alerts() == [{"alertname": "TooHot", "device": "7"}], what="the alert")


def test_an_alert_without_an_end_fires_for_resolve_after(kinesis, make_stream, start_pipe, alertmanager):
    stream = make_stream()
    put(kinesis, stream, json.dumps({"labels": {"alertname": "TooHot"}}))
    start_pipe(pipe(stream, f"{{alertmanager: {{url: '{alertmanager.url}', resolveAfter: 4h}}}}"))
    eventually(alertmanager.alerts, what="the alert")
    with urllib.request.urlopen(f"{alertmanager.url}/api/v2/alerts") as response:
        (alert,) = json.load(response)
    assert datetime.fromisoformat(alert["endsAt"]) - datetime.fromisoformat(alert["startsAt"]) == timedelta(hours=4)


def test_records_are_copied_to_another_stream_with_their_keys(kinesis, make_stream, start_pipe, server):
    stream, copy = make_stream(), make_stream()
    put(kinesis, stream, "1", "2", "3")
    start_pipe(pipe(stream, f"{{stream: {{name: {copy}, endpoint: '{server.endpoint}'}}}}"))
    iterator = kinesis.get_shard_iterator(StreamName=copy, ShardId="shardId-000000000000", ShardIteratorType="TRIM_HORIZON")

    def copied() -> list[tuple[bytes, str]]:
        records = kinesis.get_records(ShardIterator=iterator["ShardIterator"])["Records"]
        return [(record["Data"], record["PartitionKey"]) for record in records]

    eventually(lambda: copied() == [(b"1", "k"), (b"2", "k"), (b"3", "k")], what="three records")
