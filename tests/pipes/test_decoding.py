"""The commands show the same content of aggregated and compressed records, and `put` copies what `tail` prints."""

from __future__ import annotations

import base64
import gzip
import json
import subprocess
import zlib
from pipes import kpl
from pipes.stand_ins import put

import pyarrow

from harness.kinesis import read_all
from harness.server import Server, binary

SHARD = "shardId-000000000000"
ALL = ("--from", "trim-horizon", "--no-follow")


def zstd(data: bytes) -> bytes:
    return pyarrow.compress(data, "zstd", asbytes=True)


def run(server: Server, *arguments: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    return subprocess.run([binary(), *arguments, "--endpoint-url", server.endpoint], input=stdin, capture_output=True, timeout=60)


def found(server: Server, stream: str, *flags: str) -> list[bytes]:
    lines = run(server, "records", stream, "-n", "100", "-o", "json", *flags).stdout.splitlines()
    return [base64.b64decode(json.loads(line)["Data"]) for line in lines]


def keyed(kinesis, stream: str) -> list[tuple[str, bytes]]:
    return [(it["PartitionKey"], it["Data"]) for it in read_all(kinesis, stream, SHARD)]


def test_all_commands_show_the_same_content_and_also_the_stored_bytes(server, kinesis, make_stream):
    stream = make_stream()
    unchanged = [b"x^2", b"\x78\x9c\xff\x00", zlib.compress(b"more") + b"!", gzip.compress(b"cut")[:-1], zstd(b"cut")[:-1]]
    inner = gzip.compress(b"inner")
    aggregate = kpl.pack([("a", b"four"), ("b", zstd(b"five"))])
    stored = [gzip.compress(b"one"), zlib.compress(b"two"), zstd(b"three"), aggregate, zstd(inner), *unchanged]
    content = [b"one", b"two", b"three", b"four", b"five", inner, *unchanged]
    put(kinesis, stream, *stored)
    for command in (["tail", stream, *ALL], ["get", stream, "0"]):
        assert run(server, *command).stdout == b"\n".join(stored) + b"\n"
        assert run(server, *command, "--decode").stdout == b"\n".join(content) + b"\n"
    assert found(server, stream) == content
    assert found(server, stream, "--raw") == stored
    assert found(server, stream, "--contains", "five") == [b"five"]


def test_damaged_data_gets_a_warning_and_a_skippable_frame_is_skipped(server, kinesis, make_stream):
    stream = make_stream()
    damaged = [gzip.compress(b"cut")[:-1], zstd(b"cut")[:-1]]
    put(kinesis, stream, *damaged, b"x^2", bytes.fromhex("502a4d18 01000000 ff") + zstd(b"framed"))
    for command in (["tail", stream, *ALL, "--decode"], ["records", stream]):
        printed = run(server, *command)
        assert printed.stdout.split()[-1] == b"framed" and printed.stderr.count(b"has damaged gzip or zstd") == 2
    assert b"2 records are too large or damaged" in run(server, "records", stream, "--contains", "absent").stderr


def test_a_bomb_is_printed_as_it_is_stored(server, kinesis, make_stream):
    stream = make_stream()
    bomb = zstd(bytes(1 << 20)) * 4096
    put(kinesis, stream, bomb, b"next")
    printed = run(server, "tail", stream, *ALL, "--decode")
    assert printed.stdout == bomb + b"\nnext\n"
    assert b"expands too far" in printed.stderr
    assert b"searched only in part" in run(server, "records", stream, "--contains", "absent").stderr


def test_a_search_says_what_it_has_decoded_and_left_out_in_dead_letters(server, kinesis, make_stream):
    def letter(data: bytes) -> dict:
        record = {"partitionKey": "k", "data": base64.b64encode(data).decode()}
        return {"KinesisBatchInfo": {"streamArn": ""}, "payload": json.dumps({"Records": [{"kinesis": record}]})}

    stream = make_stream()
    fragment = {"KinesisBatchInfo": {"streamArn": ""}, "payloadFragment": {"id": "a", "index": 0, "count": 2, "text": "{"}}
    letters = [letter(kpl.pack([("a", gzip.compress(b"needle"))])), letter(zstd(bytes(33 << 20) + b"needle")), fragment]
    put(kinesis, stream, *(json.dumps(it, separators=(",", ":")) for it in letters))
    [printed] = run(server, "records", stream, "--contains", "needle", "-o", "json").stdout.splitlines()
    assert json.loads(printed)["Encodings"] == ["dead letter", "KPL", "gzip"]
    assert b"2 records are too large" in run(server, "records", stream, "--contains", "needle").stderr


def test_put_copies_what_tail_prints_with_its_keys(server, kinesis, make_stream):
    stream, copy, decoded, mistaken = (make_stream() for _ in range(4))
    plain = [("ü", b"two\nlines"), ("binary", b"\xff\x00"), ("empty", b"")]
    for key, data in [*plain, ("a", kpl.pack([("first", b"1"), ("second", gzip.compress(b"2"))]))]:
        put(kinesis, stream, data, key=key)
    printed = run(server, "tail", stream, *ALL, "-o", "json").stdout
    copied = run(server, "put", copy, "--input", "json", stdin=printed)
    assert (copied.returncode, keyed(kinesis, copy)) == (0, keyed(kinesis, stream))
    assert b"tail --decode" in copied.stderr

    run(server, "put", decoded, "--input", "json", stdin=run(server, "tail", stream, *ALL, "-o", "json", "--decode").stdout)
    assert keyed(kinesis, decoded) == [*plain, ("first", b"1"), ("second", b"2")]

    assert b"--input json" in run(server, "put", mistaken, stdin=printed).stderr
    assert [data for _, data in keyed(kinesis, mistaken)] == printed.splitlines()


def test_put_stops_at_a_record_without_its_key_field(server, kinesis, make_stream):
    stream = make_stream()
    lines = [b'{"customer": {"id": "ada"}}', b'{"customer": {"id": 7}}', b'{"customer": {}}', b'{"customer": {"id": 8}}']
    written = run(server, "put", stream, "--key-field", "customer.id", stdin=b"\n".join(lines))
    assert (written.returncode, keyed(kinesis, stream)) == (3, [("ada", lines[0]), ("7", lines[1])])
    assert b"in the field customer.id" in written.stderr
    assert b"lines not written: 3-end" in written.stderr


def test_tail_says_why_it_has_printed_nothing(server, kinesis, make_stream):
    stream = make_stream()
    put(kinesis, stream, b"hello")
    printed = run(server, "tail", stream, "--no-follow")
    assert (printed.returncode, printed.stdout, b"--from trim-horizon" in printed.stderr) == (0, b"", True)
    assert b"hint" not in run(server, "tail", stream, *ALL).stderr
