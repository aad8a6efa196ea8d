"""`anabranch pipe try` says what a pipe would do, and changes nothing."""

from __future__ import annotations

import contextlib
import gzip
import socket
import subprocess
import urllib.request
from pathlib import Path
from pipes import kpl
from pipes.stand_ins import StandIn, accept, put
from types import SimpleNamespace

import pytest

from harness.server import Server, binary


def run(server: Server, tmp_path: Path, stream: str, target: str, more: str = "") -> subprocess.CompletedProcess[str]:
    file = tmp_path / "pipe.yaml"
    file.write_text(f"""
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: orders}}
spec: {{stream: {stream}, filter: [{{data: {{id: [{{exists: true}}]}}}}], to: {target}}}
---
apiVersion: v1
kind: Secret
metadata: {{name: keys}}
stringData: {{AWS_ACCESS_KEY_ID: access, AWS_SECRET_ACCESS_KEY: secret}}
---
{more}
""")
    command = [binary(), "pipe", "try", "--file", str(file), "--records", "3", "--endpoint-url", server.endpoint]
    return subprocess.run(command, capture_output=True, text=True, timeout=60)


def explained(tried: subprocess.CompletedProcess[str]) -> list[tuple[str, str]]:
    """Each document with its verdict."""
    lines = tried.stdout.splitlines()[1:]
    return [(heading.split(" ", 2)[2], verdict.strip()) for heading, verdict in zip(lines[::2], lines[1::2], strict=True)]


def test_each_record_is_explained_and_nothing_is_written(server, kinesis, make_stream, postgres, tmp_path):
    stream = make_stream()
    postgres.query("CREATE TABLE orders (id int PRIMARY KEY)")
    for data in ('{"id": 1}', '{"id": "one"}', "no JSON", '{"id": 4}'):
        kinesis.put_record(StreamName=stream, PartitionKey="k", Data=data.encode())
    tried = run(server, tmp_path, stream, f"{{postgresql: {{url: '{postgres.url}', table: orders}}}}")
    results = [line.strip() for line in tried.stdout.splitlines() if line.startswith("    ")]
    assert results == [
        'would insert it into "orders" (id)',
        'rejected: invalid input syntax for type integer: "one"',
        "rejected: the filter cannot tell whether the record matches, because it is not JSON",
    ]
    assert tried.returncode == 3, tried.stderr
    assert postgres.query("SELECT * FROM orders") == []


def test_a_target_that_cannot_be_reached_is_named(server, kinesis, make_stream, tmp_path):
    stream = make_stream()
    kinesis.put_record(StreamName=stream, PartitionKey="k", Data=b'{"id": 1}')
    tried = run(server, tmp_path, stream, "{postgresql: {url: 'postgresql://postgres@127.0.0.1:1/postgres', table: orders}}")
    assert tried.returncode == 1
    assert "orders: error connecting to server" in tried.stderr


@pytest.mark.parametrize(
    ("error", "code", "message"),
    [("ValidationException", 1, "cannot use the state"), ("AccessDeniedException", 0, "were not checked")],
)
def test_unreadable_inferred_columns_are_not_taken_for_none(server, kinesis, make_stream, tmp_path, error, code, message):
    stream = make_stream()
    kinesis.put_record(StreamName=stream, PartitionKey="k", Data=b'{"id": 1}')

    def forward(request):
        if request.headers["x-amz-target"].endswith("ListPipeState"):
            return 400, {"content-type": "application/x-amz-json-1.1"}, {"__type": error, "message": "no"}
        with urllib.request.urlopen(urllib.request.Request(server.endpoint, request.body, dict(request.headers))) as response:
            return 200, {"content-type": response.headers["content-type"]}, response.read()

    with contextlib.closing(StandIn(forward)) as proxy, contextlib.closing(StandIn(accept)) as bucket:
        target = f"{{s3: {{bucket: b, format: Parquet, endpoint: '{bucket.url}', credentials: keys}}}}"
        tried = run(SimpleNamespace(endpoint=proxy.url), tmp_path, stream, target)
    assert (tried.returncode, message in tried.stderr) == (code, True), tried.stderr


@pytest.mark.parametrize("missing", ["target", "dead letters", "bucket"])
def test_a_missing_destination_is_named(server, make_stream, tmp_path, missing):
    no_bucket = (404, {"content-type": "application/xml"}, "<Error><Code>NoSuchBucket</Code><Message>archve</Message></Error>")
    with contextlib.closing(StandIn(lambda _: no_bucket)) as store:
        targets = {
            "target": "{stream: {name: archve}}",
            "dead letters": f"{{stream: {{name: {make_stream()}}}}}, retry: {{attempts: 1}}, onFailure: {{stream: archve}}",
            "bucket": f"{{s3: {{bucket: archve, endpoint: '{store.url}', credentials: keys}}}}",
        }
        tried = run(server, tmp_path, make_stream(), targets[missing])
    assert (tried.returncode, "archve" in tried.stderr) == (1, True), tried.stderr


def test_a_stream_of_the_same_file_need_not_exist_yet(server, make_stream, tmp_path):
    declared = "{apiVersion: anabranch.dev/v1alpha1, kind: DataStream, metadata: {name: later}, spec: {shards: 1}}"
    tried = run(server, tmp_path, make_stream(), "{stream: {name: later}}", declared)
    assert (tried.returncode, "later does not exist yet" in tried.stderr) == (0, True), tried.stderr


def test_each_document_has_its_own_verdict_and_a_webhook_is_not_triggered(server, kinesis, make_stream, tmp_path):
    stream = make_stream()
    put(kinesis, stream, kpl.pack([("a", gzip.compress(b'{"id": 1}{"other": 2}')), ("b", b"text"), ("c", b'{"id": 3}')]))
    with contextlib.closing(StandIn(lambda _: (404, {}, ""))) as hook:
        tried = run(server, tmp_path, stream, f"{{webhook: {{url: '{hook.url}/token', headers: [{{name: key, value: k}}]}}}}")
    assert explained(tried) == [
        ('{"id": 1}', f"would POST it to {hook.url}"),
        ('{"other": 2}', "skipped: no pattern of the filter matches"),
        ("text", "rejected: the filter cannot tell whether the record matches, because it is not JSON"),
        ('{"id": 3}', f"would POST it to {hook.url}"),
    ]
    assert tried.returncode == 3, tried.stderr
    assert [(it.method, it.path, it.headers["key"]) for it in hook.requests] == [("HEAD", "/", None)]


def test_the_documents_of_a_record_that_stays_whole_are_shown(server, kinesis, make_stream, tmp_path):
    stream, copy = make_stream(), make_stream()
    put(kinesis, stream, kpl.pack([("a", gzip.compress(b'{"id": 1}')), ("b", b"{}")]), gzip.compress(b'{"id": 2}{}'))
    assert explained(run(server, tmp_path, stream, f"{{stream: {{name: {copy}}}}}")) == [
        ('{"id": 1}', f"would put it into {copy}"),
        ("{}", "skipped: no pattern of the filter matches"),
        ('{"id": 2}', f"would put it into {copy}"),
        ("{}", "skipped: no pattern of the filter matches"),
    ]


@pytest.mark.parametrize(
    "target",
    [
        "{webhook: {url: 'URL'}}",
        "{http: {url: 'URL'}}",
        "{alertmanager: {url: 'URL'}}",
        "{opensearch: {url: 'URL', index: orders}}",
        "{stream: {name: orders, endpoint: 'URL', credentials: keys}}",
    ],
)
def test_an_endpoint_that_does_not_respond_fails_after_the_records(server, kinesis, make_stream, tmp_path, target):
    stream = make_stream()
    put(kinesis, stream, {"id": 1, "labels": {}})
    # The port is taken, but nothing listens on it.
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        tried = run(server, tmp_path, stream, target.replace("URL", f"http://{address}"))
    assert (tried.returncode, address in tried.stderr, len(explained(tried))) == (1, True, 1), tried.stderr


@pytest.mark.parametrize(
    ("error", "code", "message"),
    [("ResourceNotFoundException", 1, "far does not exist"), ("AccessDeniedException", 0, "far was not checked")],
)
def test_a_stream_on_another_server_is_only_described(server, make_stream, tmp_path, error, code, message):
    with contextlib.closing(StandIn(lambda _: (400, {"x-amzn-errortype": error}, ""))) as other:
        tried = run(server, tmp_path, make_stream(), f"{{stream: {{name: far, endpoint: '{other.url}', credentials: keys}}}}")
    assert (tried.returncode, message in tried.stderr) == (code, True), tried.stderr
    assert {it.headers["x-amz-target"] for it in other.requests} == {"Kinesis_20131202.DescribeStreamSummary"}
