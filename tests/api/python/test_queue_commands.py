"""`anabranch queue`, and queues in `anabranch status`."""

from __future__ import annotations

import contextlib
import gzip
import json
import os
import re
import signal
import subprocess
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import pytest

from api.python.queue_client import Queue, data, dead_after
from api.python.test_command_line import ENVIRONMENT, on_terminal, start
from harness import kinesis as k
from harness.console import Console
from harness.server import Server, binary
from harness.wire import Wire

ON_DEMAND = {"StreamMode": "ON_DEMAND"}
#: For the first receive of a queue. A busy server may need more than the default second to find its records.
PATIENT = ("--wait", "30s")


def run(server: Server, *arguments: str, stdin: str = "", key: str | None = None) -> subprocess.CompletedProcess:
    environment = {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": f"secret-of-{key}"} if key else ENVIRONMENT
    command = [binary(), *arguments, "--endpoint-url", server.endpoint]
    return subprocess.run(command, input=stdin, env=environment, capture_output=True, text=True, timeout=90)


def output(server: Server, *arguments: str, **settings) -> str:
    done = run(server, *arguments, **settings)
    assert done.returncode == 0, done.stderr
    return done.stdout


def columns(text: str) -> list[list[str]]:
    return [line.split("\t") for line in text.splitlines()]


def status(server: Server, queue: Queue) -> dict:
    return json.loads(output(server, "status", queue.stream, "-o", "json"))


def wait_for_backlog(server: Server, queue: Queue, **expected: int) -> dict:
    """Returns the status that has it."""

    def matching() -> dict | None:
        details = status(server, queue)
        return details if expected.items() <= (details["Queues"][0]["Backlog"] or {}).items() else None

    return k.eventually(matching, seconds=20, what=f"the backlog {expected}")


def add_dead_letters(queue: Queue, count: int) -> list[bytes]:
    """For a queue that allows one receive."""
    values = [b"job-%03d" % number for number in range(count)]
    queue.put(*values)
    records = queue.take(count)
    for first in range(0, count, 10):
        queue.set_visibility(records[first : first + 10], 0)
    assert queue.receive() == []
    return values


@contextlib.contextmanager
def delaying(server: Server, operation: str, wait: Callable[[], object], hides_times: bool = False) -> Iterator[SimpleNamespace]:
    """A proxy that passes on the response to `operation` when `wait` has returned. It can hide the times that AWS lacks."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["content-length"]))
            response = Wire(server).request(body=body, headers=dict(self.headers))
            if self.headers["x-amz-target"].endswith(f".{operation}"):
                wait()
            self.send_response_only(response.status)
            for name, value in response.headers.items():
                self.send_header(name, value)
            self.end_headers()
            # A client ignores an unknown member, and this one has the same length.
            undated = re.sub(rb'"Anabranch(?=DeadSince|RequestedAt)', b'"Unknown__', response.body)
            self.wfile.write(undated if hides_times else response.body)

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield SimpleNamespace(endpoint=f"http://127.0.0.1:{proxy.server_port}")
        finally:
            proxy.shutdown()


@pytest.fixture
def strict(make_queue, on_demand) -> Queue:
    return make_queue(on_demand, QueueAttributes=dead_after(1))


def test_queues_are_listed_and_completed(server, queue, stream):
    assert re.search(rf"^{queue.name} +{queue.stream} +ACTIVE +{queue.arn}$", output(server, "queue"), re.M)
    (listed,) = json.loads(output(server, "queue", "list", queue.stream, "-o", "json"))
    assert (listed["name"], listed["arn"]) == (queue.name, queue.arn)
    assert output(server, "queue", "list", stream) == ""
    assert run(server, "queue", "list", "misspelled").returncode == 1
    shell = {**ENVIRONMENT, "ANABRANCH_COMPLETE": "fish", "ANABRANCH_ENDPOINT": server.endpoint}
    typed = [binary(), "--", "anabranch", "queue", "dead", queue.name[:-1]]
    assert queue.name in subprocess.run(typed, env=shell, capture_output=True, text=True, timeout=60).stdout.split()


def test_a_queue_counts_no_dead_letter_once_a_purge_has_returned(server, strict):
    add_dead_letters(strict, 2)
    output(server, "streams", "purge", strict.stream, "--yes")
    (queue,) = json.loads(output(server, "status", strict.stream, "-o", "json"))["Queues"]
    assert queue["Backlog"]["DeadLetters"] == 0


def test_the_list_of_queues_has_their_counts(server, queue):
    queue.put(b"one", b"two", b"three")
    queue.take(1, Limit=1)
    wait_for_backlog(server, queue, Visible=2, InFlight=1)
    assert output(server, "queue", "list", queue.stream, "--counts").split()[-4:] == [queue.arn, "2", "1", "0"]
    (listed,) = json.loads(output(server, "queue", "list", queue.stream, "-o", "json"))
    assert (listed["visible"], listed["inFlight"], listed["deadLetters"]) == (2, 1, 0)


def test_received_records_are_acknowledged_by_argument_and_by_either_output(server, queue):
    queue.put(*(b"job %d" % number for number in range(27)))
    first = columns(output(server, "queue", "receive", queue.name, "-n", "12", *PATIENT))
    as_text = output(server, "queue", "receive", queue.arn, "-n", "3", "-v")
    as_json = output(server, "queue", "receive", queue.name, "-n", "100", "-o", "json", "--codec", "cbor")
    printed = [it[-1] for it in first + columns(as_text)] + [json.loads(it)["data"] for it in as_json.splitlines()]
    assert len(first) == 12 and sorted(printed) == sorted(f"job {number}" for number in range(27))
    wait_for_backlog(server, queue, Visible=0, InFlight=27)

    assert run(server, "queue", "ack", queue.name, *(it[0] for it in first)).stderr == "12 acknowledged\n"
    result = output(server, "queue", "ack", queue.name, "-o", "json", stdin=as_text + "\n" + as_json)
    assert json.loads(result) == {"acknowledged": 15, "failed": []}
    wait_for_backlog(server, queue, Visible=0, InFlight=0)


def test_the_lines_of_a_record_are_no_handles(server, queue):
    queue.put(b"in flight")
    other = queue.take(1)[0]["ReceiptHandle"]
    queue.put(json.dumps({"order": 4711}, indent=2).encode() + f"\n{other}\tforged".encode())
    received = output(server, "queue", "receive", queue.name, "-n", "1", *PATIENT)
    result = output(server, "queue", "ack", queue.name, "-o", "json", stdin=received)
    assert json.loads(result) == {"acknowledged": 1, "failed": []}


def test_a_handle_is_acknowledged_before_the_input_ends(server, queue):
    queue.put(b"job")
    process = start(server.endpoint, "queue", "ack", queue.name)
    process.stdin.write(queue.take(1)[0]["ReceiptHandle"].encode() + b"\n")
    process.stdin.flush()
    k.eventually(lambda: queue.counters(server).get("acknowledged_records/normal") == 1, seconds=20)
    assert process.communicate(timeout=60)[1] == b"1 acknowledged\n"


def test_failed_entries_are_named_and_change_the_exit_code(server, queue):
    queue.put(b"job")
    handle, long = queue.take(1)[0]["ReceiptHandle"], "x" * 2000
    assert run(server, "queue", "ack", queue.name, handle, "--dead").returncode == 1
    done = run(server, "queue", "ack", queue.name, "garbage", long, handle, "-o", "json")
    result = json.loads(done.stdout)
    assert (done.returncode, result["acknowledged"]) == (3, 1)
    assert {it["receiptHandle"] for it in result["failed"]} == {"garbage", long}
    assert "error: garbage: InvalidArgumentException" in done.stderr and handle not in done.stderr

    missing = queue.arn.rsplit("/", 1)[0] + "/" + "0" * 32
    done = run(server, "queue", "ack", missing, *(f"handle-{number}" for number in range(11)))
    assert done.returncode == 1 and "handle-0: ResourceNotFoundException" in done.stderr and "handle-10: NotSent" in done.stderr
    assert "queue missing does not exist" in run(server, "queue", "receive", "missing").stderr
    for flags in (("receive", "-n", "0"), ("receive", "--visibility", "13h"), ("dead", "-n", "0"), ("restore", "--all", "x")):
        assert run(server, "queue", flags[0], queue.name, *flags[1:]).returncode == 2, flags


def test_receive_acknowledges_only_what_it_has_written(server, queue):
    queue.put(b"job")
    receive = ("queue", "receive", queue.name, "--ack", "--visibility", "1s", "--wait", "30s", "-n", "1")
    reader, writer = os.pipe()
    os.close(reader)
    with open("/dev/full", "wb") as full, open(writer, "wb") as closed:
        for stdout, code in ((full, 1), (closed, 0)):
            process = start(server.endpoint, *receive, stdout=stdout)
            process.communicate(timeout=60)
            assert process.returncode == code
    assert output(server, *receive) == "job\n"
    wait_for_backlog(server, queue, Visible=0, InFlight=0)


def test_receive_waits_longer_than_one_request_may_take(server, queue):
    late = threading.Timer(5, queue.put, [b"late"])
    late.start()
    assert output(server, "queue", "receive", queue.name, "--wait", "1m", "--timeout", "4s", "--ack") == "late\n"
    late.join()


def test_receive_without_a_visibility_timeout_makes_no_dead_letters(server, queue):
    queue.put(b"job")
    assert len(columns(output(server, "queue", "receive", queue.name, "--visibility", "0", *PATIENT))) == 1
    assert queue.take(1)[0]["ReceiveCount"] == 2


def test_a_terminal_gets_control_characters_escaped(server, queue):
    queue.put(b"data\x1b]0;title\x07\x9b", key="key\x1b[2J\n")
    shown = on_terminal(server.endpoint, "queue", "receive", queue.name, "-v", *PATIENT)
    assert shown.endswith(b"  1  key\\u001b[2J\\n\tdata\\u001b]0;title\\u0007\\x9b\n")


def test_dead_letters_are_shown_once_stay_visible_and_can_be_settled(server, strict):
    values = add_dead_letters(strict, 25)
    assert len(columns(output(server, "queue", "dead", strict.name, "-n", "12"))) == 12
    shown = columns(output(server, "queue", "dead", strict.name))
    assert sorted(it[1].encode() for it in shown) == values
    wait_for_backlog(server, strict, DeadLetters=25, DeadLettersInFlight=0)

    output(server, "queue", "restore", strict.name, shown[0][0])
    output(server, "queue", "ack", strict.name, "--dead", shown[1][0])
    assert data(strict.take(1)) == [shown[0][1].encode()]

    dead = start(server.endpoint, "queue", "dead", strict.name, "-o", "json")
    restore = start(server.endpoint, "queue", "restore", strict.name, stdin=dead.stdout)
    assert restore.communicate(timeout=60)[1] == b"23 restored\n"
    assert dead.wait(timeout=60) == 0
    wait_for_backlog(server, strict, Visible=23, DeadLetters=0)


def test_dead_letters_stay_visible_after_an_interrupt_or_a_failed_output(server, strict):
    add_dead_letters(strict, 3)
    process = start(server.endpoint, "queue", "dead", strict.name)
    process.stdout.readline()
    process.send_signal(signal.SIGINT)
    process.communicate(timeout=60)
    with open("/dev/full", "wb") as full:
        process = start(server.endpoint, "queue", "dead", strict.name, stdout=full)
        process.communicate(timeout=60)
    assert process.returncode == 1
    assert len(strict.take(3, dead=True)) == 3


def test_restore_all_restores_every_dead_letter(server, strict):
    values = add_dead_letters(strict, 25)
    assert json.loads(output(server, "queue", "restore", strict.name, "--all", "-o", "json")) == {"restored": 25, "failed": []}
    assert data(strict.take(25)) == values


def test_dead_letters_are_replayed_and_discarded_with_the_verbs_of_pipes(server, strict):
    add_dead_letters(strict, 3)
    [[handle, value]] = columns(output(server, "queue", "dead", strict.name, "-n", "1"))
    assert run(server, "queue", "replay", strict.name, "-", stdin=handle).stderr == "1 replayed\n"
    wait_for_backlog(server, strict, DeadLetters=2)
    assert run(server, "queue", "discard", strict.name, "--all").stderr == "2 discarded\n"
    assert data(strict.take(1)) == [value.encode()]


@pytest.mark.parametrize("verb", ["discard", "replay"])
def test_all_leaves_an_earlier_record_that_fails_after_the_start(server, strict, verb):
    strict.put(b"late")
    in_flight = strict.take(1, VisibilityTimeoutSeconds=600)
    add_dead_letters(strict, 11)

    def fail_once() -> None:
        if in_flight:
            strict.set_visibility([in_flight.pop()], 0)
            assert strict.receive() == []

    with delaying(server, "ReceiveDeadLetterQueueRecords", fail_once) as proxy:
        done = run(proxy, "queue", verb, strict.name, "--all")
    assert data(strict.take(1, dead=True)) == [b"late"]
    assert (done.returncode, done.stderr) == (0, f"11 {verb}ed\n1 left, which failed again or arrived meanwhile\n")


def test_all_replays_but_does_not_discard_if_the_server_tells_no_times(server, strict):
    add_dead_letters(strict, 3)
    with delaying(server, "ReceiveDeadLetterQueueRecords", lambda: None, hides_times=True) as proxy:
        discard = run(proxy, "queue", "discard", strict.name, "--all")
        replay = run(proxy, "queue", "replay", strict.name, "--all")
    assert discard.returncode == 1 and "--all could discard new dead letters" in discard.stderr
    assert (replay.returncode, replay.stderr) == (0, "3 replayed\n")


def test_all_is_no_success_while_another_caller_has_a_dead_letter(server, strict):
    add_dead_letters(strict, 1)
    strict.take(1, dead=True, VisibilityTimeoutSeconds=600)
    done = run(server, "queue", "replay", strict.name, "--all")
    assert done.returncode == 3
    assert "left out 1 dead letter" in done.stderr


def test_a_dead_letter_is_decoded_on_one_line(server, strict):
    strict.put(gzip.compress(b"two\nlines"))
    strict.set_visibility(strict.take(1), 0)
    assert strict.receive() == []
    assert [it[1] for it in columns(output(server, "queue", "dead", strict.name, "--decode"))] == ["two\\nlines"]


def test_restore_all_ends_while_workers_fail_and_producers_write(server, strict):
    add_dead_letters(strict, 25)
    stop = threading.Event()

    def fail() -> None:
        while not stop.wait(0.02):
            strict.receive(VisibilityTimeoutSeconds=0)

    def produce() -> None:
        # Later than the start of the command.
        k.eventually(lambda: strict.counters(server).get("restored_records"), seconds=30)
        # Slowly, because the command stops if it finds ten new dead letters at once.
        while not stop.wait(0.5):
            strict.put(b"new")

    def have_failed_again() -> bool:
        return (status(server, strict)["Queues"][0]["Backlog"] or {}).get("DeadLetters", 0) >= 25

    threads = [threading.Thread(target=it) for it in (fail, produce)]
    for thread in threads:
        thread.start()
    try:
        # The command ends after a second without a dead letter, and a worker can stall for longer.
        with delaying(server, "RestoreDeadLetterQueueRecords", lambda: k.eventually(have_failed_again, seconds=20)) as proxy:
            done = run(proxy, "queue", "restore", strict.name, "--all")
    finally:
        stop.set()
        for thread in threads:
            thread.join()
    assert done.returncode == 0 and done.stderr.startswith("25 restored\n") and "left, which failed again" in done.stderr
    wait_for_backlog(server, strict, DeadLettersInFlight=0)


def test_the_status_shows_the_backlog_and_the_dead_letters(server, strict):
    add_dead_letters(strict, 2)
    strict.put(*[b"job"] * 5)
    strict.take(1, Limit=1, VisibilityTimeoutSeconds=600)
    wait_for_backlog(server, strict, Visible=4, InFlight=1, DeadLetters=2)
    # Each status measures the backlog again, and omits it if that takes a second.
    row = rf"^{strict.name} +{strict.stream} +4 +1 +2 +\d+ s +ACTIVE$"
    k.eventually(lambda: re.search(row, output(server, "status"), re.M), seconds=20, what="the row of the queue")
    warning = f"warning: Queue {strict.name} has 2 dead letters."
    k.eventually(lambda: warning in output(server, "status", strict.stream), seconds=20, what="the warning")

    strict.acknowledge(strict.take(2, dead=True), dead=True)
    details = wait_for_backlog(server, strict, DeadLetters=0)
    assert details["Problems"] == []
    assert details["Health"]["Text"].endswith(f"Queue {strict.name} has 5 unacknowledged records.")


def test_a_key_sees_only_the_queues_that_it_may_describe(tmp_path):
    allow = {"admin": ["*"], "viewer": ["kinesis:Describe*"], "producer": ["kinesis:DescribeStreamSummary"]}
    keys = [
        {"accessKeyId": name, "secretAccessKey": f"secret-of-{name}", "allow": [{"actions": actions, "streams": ["*"]}]}
        for name, actions in allow.items()
    ]
    (tmp_path / "keys.yaml").write_text(json.dumps(keys))
    with Server("--credentials", str(tmp_path / "keys.yaml"), anonymous=False) as server:
        kinesis = k.client(server, access_key="admin", secret_key="secret-of-admin")
        kinesis.create_stream(StreamName="orders", StreamModeDetails=ON_DEMAND)
        k.wait_active(kinesis, "orders")
        queue = Queue.create(kinesis, "orders", QueueAttributes=dead_after(1))
        add_dead_letters(queue, 1)
        for key, allowed in (("admin", [6]), ("viewer", [0]), ("producer", [])):
            details = json.loads(output(server, "status", "orders", "-o", "json", key=key))
            assert [len(it["Allowed"]) for it in details["Queues"]] == allowed
            assert any("AcknowledgeDeadLetterQueueRecords" in it["Allowed"] for it in details["Queues"]) == (key == "admin")
            assert (queue.name in output(server, "status", key=key)) == bool(allowed)
        assert "give its ARN" in run(server, "queue", "dead", queue.name, key="viewer").stderr


def test_a_read_only_console_shows_queues_but_does_not_receive():
    with Server("--console", "read-only") as server:
        kinesis, console = k.client(server), Console(server)
        kinesis.create_stream(StreamName="orders", StreamModeDetails=ON_DEMAND)
        k.wait_active(kinesis, "orders")
        queue = Queue.create(kinesis, "orders")
        assert console.call("DescribeStreamStatus", StreamName="orders")["Queues"][0]["QueueARN"] == queue.arn
        _, error = console.request("POST", "ReceiveDeadLetterQueueRecords", {"QueueARN": queue.arn})
        assert error["__type"] == "AccessDeniedException"
