"""The client commands as a user runs them: what `put` writes and says, and what reaches a terminal or a pipe."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import pty
import signal
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from harness import kinesis as k
from harness.server import Server, binary

SHARD = "shardId-000000000000"
ENVIRONMENT = {"AWS_ACCESS_KEY_ID": "AKIDEXAMPLE", "AWS_SECRET_ACCESS_KEY": "secret"}
THROTTLED = {"ErrorCode": "ProvisionedThroughputExceededException", "ErrorMessage": "Rate exceeded"}
WRITTEN = {"ShardId": SHARD, "SequenceNumber": "1"}


def start(endpoint: str, *arguments: str, **streams) -> subprocess.Popen:
    streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **streams}
    return subprocess.Popen([binary(), *arguments, "--endpoint-url", endpoint], env=ENVIRONMENT, **streams)


def put(endpoint: str, stream: str, data: bytes, *flags: str) -> tuple[int, str]:
    process = start(endpoint, "put", stream, *flags)
    _, messages = process.communicate(data, timeout=60)
    return process.returncode, messages.decode()


def stored(kinesis, stream: str) -> list[bytes]:
    return [record["Data"] for record in k.read_all(kinesis, stream, SHARD)]


@contextlib.contextmanager
def other_server(respond, headers=None):
    """A server without Anabranch's order of keys. `respond` gets the data of a call, and returns its results or a status."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            request = json.loads(self.rfile.read(int(self.headers["content-length"])))
            results = respond([base64.b64decode(record["Data"]) for record in request.get("Records", [request])])
            self.send_response(results if isinstance(results, int) else 200)
            for name, value in {"connection": "close", **(headers or {})}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(json.dumps({"Records": results}).encode())

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_put_writes_a_last_line_that_ends_later_and_without_a_line_feed(server, kinesis, stream):
    process = start(server.endpoint, "put", stream)
    process.stdin.write(b"first\nlast")
    process.stdin.flush()
    k.read_all(kinesis, stream, SHARD, at_least=1)
    process.communicate(timeout=60)
    assert (process.returncode, stored(kinesis, stream)) == (0, [b"first", b"last"])


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        (b"k," + b"x" * (2**20 + 1), "less than or equal to 1048576"),
        (b"k," + b"x" * (11 * 2**20), "larger than 10 MiB"),
        (b"k" * 257 + b",x", "less than or equal to 256"),
        (b"M\xfcller,x", "not UTF-8"),
    ],
    ids=["above the stream's limit", "above every limit", "long key", "Windows-1252"],
)
def test_put_writes_all_lines_before_an_invalid_one_and_names_it(server, kinesis, stream, line, cause):
    before = [str(number).encode() for number in range(600)]
    data = b"".join(b"k," + it + b"\n" for it in before) + line + b"\nk,after\n"
    code, messages = put(server.endpoint, stream, data, "--key-separator", ",")
    assert (code, stored(kinesis, stream)) == (3, before)
    assert "600 records written" in messages and "error: line 601: " in messages and cause in messages
    assert "lines not written: 601-" in messages


def test_put_exits_with_1_only_if_nothing_is_written(server, kinesis, stream):
    code, messages = put(server.endpoint, stream, "a\nb\n".encode("utf-16"))
    assert (code, stored(kinesis, stream)) == (1, []) and "UTF-16" in messages
    code, messages = put(server.endpoint, "missing", b"a\n")
    assert code == 1 and "ResourceNotFoundException" in messages
    for status_or_results in (500, []):
        with other_server(lambda _, response=status_or_results: response) as endpoint:
            code, messages = put(endpoint, "s", b"a\nb\n", "--retries", "0")
            assert code == 3 and "lines that may or may not be written: 1-2" in messages
    with other_server(lambda _: 500) as endpoint:
        assert put(endpoint, "s", b"a", "--whole")[0] == 3


def test_put_reads_a_file_from_windows_and_warns_of_doubtful_lines(server, kinesis, stream):
    data = "ü\t1\r\n\r\nü;2\r\nü\t3".encode("utf-8-sig")
    code, messages = put(server.endpoint, stream, data, "--key-separator", r"\t", "--skip-blank")
    records = k.read_all(kinesis, stream, SHARD)
    assert (code, [it["Data"].decode() for it in records]) == (0, ["1", "ü;2", "3"])
    assert [it["PartitionKey"] == "ü" for it in records] == [True, False, True]
    assert "warning: line 3: no key" in messages


def test_put_keeps_the_order_of_a_key_under_throttling():
    # A small record fits the limit when the large one before it does not.
    lines = [b"%03d" % number + b"x" * (20_000 if number % 3 == 0 else 0) for number in range(60)]
    with Server("--shard-write-bytes-per-second", "200000", limits=True) as server:
        kinesis = k.client(server)
        kinesis.create_stream(StreamName="s", ShardCount=1)
        k.wait_active(kinesis, "s")
        # Uses up the allowance for a burst.
        kinesis.put_record(StreamName="s", PartitionKey="other", Data=b"x" * 200_000)
        process = start(server.endpoint, "put", "s", "--key", "k", "--output", "json")
        summary = json.loads(process.communicate(b"\n".join(lines), timeout=60)[0])
        assert process.returncode == 0 and summary["retried"] > 0
        assert stored(kinesis, "s")[1:] == lines


def test_the_server_tells_put_that_it_keeps_the_order(kinesis, stream):
    response = kinesis.put_records(StreamName=stream, Records=[{"PartitionKey": "k", "Data": b"x"}])
    assert "x-anabranch-key-order" in response["ResponseMetadata"]["HTTPHeaders"]


def test_put_keeps_the_order_of_a_key_on_a_server_that_does_not():
    written, failing = [], {b"a1", b"b2"}

    def respond(records):
        written.extend(data for data in records if data not in failing)
        results = [THROTTLED if data in failing else WRITTEN for data in records]
        failing.difference_update(records)
        return results

    lines = b"".join(b"%s,%s%d\n" % (key, key, number) for number in range(4) for key in (b"a", b"b"))
    with other_server(respond) as endpoint:
        assert put(endpoint, "s", lines, "--key-separator", ",")[0] == 0
    assert sorted(written, key=lambda data: data[:1]) == [b"a0", b"a1", b"a2", b"a3", b"b0", b"b1", b"b2", b"b3"]


def test_put_reports_a_server_that_breaks_its_promise():
    def respond(records):
        return [THROTTLED if data == b"2" else WRITTEN for data in records]

    with other_server(respond, {"x-anabranch-key-order": "kept"}) as endpoint:
        code, messages = put(endpoint, "s", b"1\n2\n3\n", "--key", "k")
    assert code == 3 and "error: line 3: " in messages and "lines not written: 2\n" in messages


def test_a_closed_output_does_not_hide_lost_records():
    with other_server(lambda records: [WRITTEN if data == b"a" else THROTTLED for data in records]) as endpoint:
        process = start(endpoint, "put", "s", "--retries", "0", "--output", "json")
        process.stdout.close()
        process.stderr.close()
        process.stdin.write(b"a\nb\n")
        process.stdin.close()
        assert process.wait(60) == 3


@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGTERM])
def test_put_says_where_it_was_interrupted(server, kinesis, stream, how):
    process = start(server.endpoint, "put", stream)
    process.stdin.write(b"whole\nhal")
    process.stdin.flush()
    k.read_all(kinesis, stream, SHARD, at_least=1)
    process.send_signal(how)
    assert (process.wait(60), stored(kinesis, stream)) == (130, [b"whole"])
    assert b"lines not written: 2-end" in process.communicate()[1]


def test_a_start_at_a_number_just_after_a_reshard_skips_nothing_in_the_other_shards(server, kinesis, stream):
    for count in (2, 1, 2, 1, 2):
        kinesis.update_shard_count(StreamName=stream, TargetShardCount=count, ScalingType="UNIFORM_SCALING")
        k.wait_active(kinesis, stream)
    first = kinesis.put_record(StreamName=stream, PartitionKey="a", ExplicitHashKey="0", Data=b"first")["SequenceNumber"]
    kinesis.put_record(StreamName=stream, PartitionKey="b", ExplicitHashKey=str(k.MAX_HASH_KEY), Data=b"second")
    output, messages = start(server.endpoint, "tail", stream, "--no-follow", "--from", first).communicate(timeout=60)
    assert sorted(output.split()) == [b"first", b"second"], messages


def on_terminal(endpoint: str, *arguments: str) -> bytes:
    screen, terminal = pty.openpty()
    process = start(endpoint, *arguments, stdout=terminal, stderr=terminal)
    os.close(terminal)
    shown = b""
    # Linux reports the end of the other side as an error.
    with contextlib.suppress(OSError), open(screen, "rb", buffering=0) as file:
        while chunk := file.read(4096):
            shown += chunk
    process.communicate(timeout=60)
    return shown.replace(b"\r\n", b"\n")


def test_a_terminal_gets_control_characters_escaped_and_a_pipe_gets_them_exactly(server, kinesis, stream):
    key, data = "key\x1b[2J\n\x9b", b"data\x1b]0;title\x07\r\x9b"
    kinesis.put_record(StreamName=stream, PartitionKey=key, Data=data)
    tail = ("tail", stream, "--from", "trim-horizon", "-n", "1")
    for command in [(*tail, "-v"), ("get", stream, "0", "-v"), ("records", stream)]:
        assert b"key\\u001b[2J\\n\\u009b\tdata\\u001b]0;title\\u0007\\r\\x9b\n" in on_terminal(server.endpoint, *command)
        assert key.encode() + b"\t" + data + b"\n" in start(server.endpoint, *command).communicate(timeout=60)[0]
    shown = on_terminal(server.endpoint, *tail, "--output", "json")
    assert shown.isascii() and json.loads(shown)["partitionKey"] == key
    # The server's error quotes the name.
    assert b"name\\u001b[2J" in on_terminal(server.endpoint, "shards", "name\x1b[2J")
