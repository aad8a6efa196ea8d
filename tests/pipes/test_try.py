"""`anabranch pipe try` says what a pipe would do, and changes nothing."""

from __future__ import annotations

import contextlib
import subprocess
import urllib.request
from pathlib import Path
from pipes.stand_ins import StandIn, accept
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
        "skipped: the filter cannot read it as JSON",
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
    [("ValidationException", 1, "read the inferred columns"), ("AccessDeniedException", 0, "were not checked")],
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
