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
from pipes.test_handled_letters import dead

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


def test_a_filter_passes_the_matching_documents_and_rejects_what_it_cannot_read(kinesis, server, make_stream):
    stream, copy = make_stream(), make_stream()
    unreadable = [b"text", b'{"level": "error", "value": NaN}']
    whole = [gzip.compress(ERROR), zlib.compress(ERROR), gzip.compress(ERROR * 2), ERROR]
    mixed = [gzip.compress(ERROR + INFO), b"\n".join([ERROR, INFO, ERROR, b""])]
    put(kinesis, stream, *unreadable, b"", gzip.compress(INFO), zlib.compress(INFO), *mixed, *whole)
    spec = {"to": {"stream": {"name": copy}}, "retry": {"attempts": 0}}
    apply(server, manifests({stream: spec | {"filter": FILTER}}))
    copies = [ERROR, b"\n".join([ERROR, ERROR, b""]), *whole]
    assert [it["Data"] for it in read_all(kinesis, copy, SHARD, at_least=6, seconds=30)] == copies
    assert list(dead(server, stream, 2)) == [it.decode() for it in unreadable]

    apply(server, manifests({stream: spec | {"batch": {"window": "1s"}}}))
    eventually(lambda: f'anabranch_pipe_batch_window_seconds{{pipe="{stream}"}} 1\n' in server.metrics(), what="the new spec")
    assert anabranch(server, "pipe", "replay", stream, "--all").startswith("2 delivered")
    assert [it["Data"] for it in read_all(kinesis, copy, SHARD, at_least=8)] == copies + unreadable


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
