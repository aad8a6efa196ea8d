"""Empty and compressed records: none blocks a shard, and a filter skips none unseen."""

from __future__ import annotations

import contextlib
import gzip
import zlib
from pipes import kpl
from pipes.deliveries import Delivery
from pipes.stand_ins import StandIn, accept, manifests, put
from pipes.test_catalog import apply
from pipes.test_control import anabranch
from pipes.test_decoding import zstd

import pytest

from harness.kinesis import eventually, read_all

SHARD = "shardId-000000000000"
FILTER = [{"data": {"level": ["error"]}}]
ERROR, INFO = b'{"level": "error"}', b'{"level": "info"}'
COMPRESSED = [zlib.compress(ERROR), zstd(ERROR)]


def test_an_empty_record_is_skipped(kinesis, server, make_stream, start_pipe, postgres, tmp_path):
    delivery = Delivery(kinesis, make_stream, start_pipe)
    postgres.query(f"CREATE TABLE {delivery.name} (id int)")
    delivery.put([{"id": 1}, b"", b" \r\n", b"null", kpl.pack([("k", b'{"id": 2}'), ("k", b"")]), {"id": 3}])
    delivery.start({"postgresql": {"url": postgres.url, "table": delivery.name}})
    eventually(lambda: postgres.query(f"SELECT id FROM {delivery.name} ORDER BY id") == [(1,), (2,), (3,)], what="the rows")
    assert delivery.rejected() == []
    assert [it.split()[0] for it in delivery.tried(server, tmp_path, 6)] == ["would"] * 3


def test_a_filter_looks_into_compressed_records_and_counts_what_it_cannot_read(kinesis, server, make_stream):
    stream, copy = make_stream(), make_stream()
    passing = [gzip.compress(ERROR), zlib.compress(ERROR), gzip.compress(ERROR * 2), ERROR]
    put(kinesis, stream, b"text", gzip.compress(ERROR + INFO), b"", gzip.compress(INFO), zlib.compress(INFO), *passing)
    apply(server, manifests({stream: {"filter": FILTER, "to": {"stream": {"name": copy}}}}))
    assert [it["Data"] for it in read_all(kinesis, copy, SHARD, at_least=4, seconds=30)] == passing
    assert f'anabranch_pipe_records_unreadable_total{{pipe="{stream}"}} 2' in server.metrics()
    eventually(lambda: "the filter skipped 2 records" in anabranch(server, "status", stream), what="the note in the status")


def test_a_function_with_a_filter_gets_only_plain_json(kinesis, server, make_stream, start_pipe, start_function, tmp_path):
    stream, seen = make_stream(), tmp_path / "seen"
    put(kinesis, stream, gzip.compress(ERROR), ERROR)
    handler = f"""
import base64

def handler(event, context):
    with open("{seen}", "ab") as file:
        file.write(b"".join(base64.b64decode(it["kinesis"]["data"]) for it in event["Records"]))
"""
    start_function(handler, start_pipe(manifests({stream: {"filter": FILTER, "to": {"function": {}}}})).runtime_api)
    eventually(lambda: seen.exists() and seen.read_bytes().endswith(ERROR), what="the last record")
    assert seen.read_bytes() == ERROR
    eventually(lambda: "the filter skipped 1 record" in anabranch(server, "status", stream), what="the note in the status")


@pytest.mark.parametrize(
    ("spec", "expected"),
    [({}, COMPRESSED), ({"filter": FILTER}, [ERROR] * 2), ({"decode": "Json"}, [ERROR] * 2)],
    ids=["plain", "filter", "decode"],
)
def test_a_webhook_gets_zlib_and_zstd_expanded_only_with_a_filter_or_on_request(kinesis, make_stream, start_pipe, spec, expected):
    stream = make_stream()
    put(kinesis, stream, *COMPRESSED, ERROR)
    with contextlib.closing(StandIn(accept)) as hook:
        start_pipe(manifests({stream: {"to": {"webhook": {"url": hook.url}}, **spec}}))
        eventually(lambda: len(hook.requests) == 3, seconds=30, what="three requests")
    assert [it.body for it in hook.requests] == [*expected, ERROR]
