"""What streams do and what is wrong: `anabranch status`, `anabranch records`, and the API of the console."""

from __future__ import annotations

import base64
import gzip
import hashlib
import http.client
import json
import subprocess
from pathlib import Path

import pytest

from harness import kinesis as k
from harness.console import Console
from harness.server import Server, binary

SHARD = "shardId-000000000000"
KEYS = """
- accessKeyId: ADMINKEY
  secretAccessKey: secret-of-admin
  userName: admin
- accessKeyId: VIEWERKEY
  secretAccessKey: secret-of-viewer
  userName: viewer
  allow:
    - {actions: ['kinesis:Describe*', 'kinesis:List*'], streams: [orders]}
"""


def command(server: Server, *arguments: str) -> str:
    done = subprocess.run([binary(), *arguments, "--endpoint-url", server.endpoint], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def console(server):
    return Console(server)


def create(kinesis, name: str, shards: int = 1) -> None:
    kinesis.create_stream(StreamName=name, ShardCount=shards)
    k.wait_active(kinesis, name)


def search(console: Console, **query) -> dict:
    """All pages of a search."""
    found, searched = [], 0
    while True:
        page = console.call("SearchRecords", **query)
        found += page["Records"]
        searched += page["SearchedRecords"]
        if page["IsAtEnd"]:
            return {"records": found, "searched": searched, "cursor": page["Cursor"]}
        query["Cursor"] = page["Cursor"]


def test_a_search_finds_records_in_the_order_of_arrival_over_splits(console, kinesis):
    create(kinesis, "searched")

    def put(numbers: range) -> None:
        records = [{"Data": f'{{"id": {number}}}'.encode(), "PartitionKey": f"k{number % 7}"} for number in numbers]
        kinesis.put_records(StreamName="searched", Records=records)

    put(range(100))
    kinesis.split_shard(StreamName="searched", ShardToSplit=SHARD, NewStartingHashKey=str(1 << 127))
    k.wait_active(kinesis, "searched")
    put(range(100, 200))

    everything = search(console, StreamName="searched", From="TrimHorizon", Limit=1000)
    ids = [json.loads(base64.b64decode(record["Data"]))["id"] for record in everything["records"]]
    assert sorted(ids) == list(range(200)) and everything["searched"] == 200
    assert set(ids[:100]) == set(range(100))

    one = search(console, StreamName="searched", Contains='"id": 142}')
    assert [base64.b64decode(record["Data"]) for record in one["records"]] == [b'{"id": 142}']
    assert len(search(console, StreamName="searched", PartitionKey="k3")["records"]) == 29

    # A page of three continues exactly behind them.
    first = console.call("SearchRecords", StreamName="searched", Limit=3)
    rest = search(console, StreamName="searched", Limit=1000, Cursor=first["Cursor"])
    assert len(first["Records"]) == 3 and len(rest["records"]) == 197
    assert first["RemainingRecords"] == 197

    at = everything["records"][-1]
    found = search(console, StreamName="searched", ShardId=at["ShardId"], From=at["SequenceNumber"])
    assert found["records"][0] == at


def test_a_live_search_returns_only_new_records(console, kinesis):
    create(kinesis, "live", 2)
    kinesis.put_record(StreamName="live", Data=b"old", PartitionKey="a")
    cursor = search(console, StreamName="live", From="Latest")["cursor"]
    kinesis.put_record(StreamName="live", Data=gzip.compress(b"new"), PartitionKey="a")
    found = search(console, StreamName="live", Cursor=cursor)["records"]
    assert [(base64.b64decode(it["Data"]), it["Encodings"]) for it in found] == [(b"new", ["gzip"])]


def aggregate(parts: list[bytes]) -> bytes:
    """A record of the KPL whose user records have the partition key `k`."""

    def field(tag: int, value: bytes) -> bytes:
        length, prefix = len(value), [tag << 3 | 2]
        while length > 127:
            prefix.append(length & 127 | 128)
            length >>= 7
        return bytes([*prefix, length]) + value

    message = field(1, b"k") + b"".join(field(3, b"\x08\x00" + field(3, part)) for part in parts)
    return b"\xf3\x89\x9a\xc2" + message + hashlib.md5(message).digest()


def test_a_page_ends_and_continues_within_an_aggregated_record(console, kinesis):
    create(kinesis, "aggregated")
    for first in (0, 5):
        kinesis.put_record(StreamName="aggregated", Data=aggregate([b"%d" % (first + it) for it in range(5)]), PartitionKey="a")
    assert len(console.call("SearchRecords", StreamName="aggregated", Limit=2)["Records"]) == 2
    found = search(console, StreamName="aggregated", Limit=2)
    assert [int(base64.b64decode(it["Data"])) for it in found["records"]] == list(range(10)) and found["searched"] == 2


def test_a_search_of_records_that_expand_needs_little_memory_and_says_what_it_left_out():
    mebibyte = gzip.compress(b" " * (1 << 20))
    needle = gzip.compress(b"needle")
    with Server() as server:
        kinesis, console = k.client(server), Console(server)
        create(kinesis, "zipped")
        before = server.resident_mib()
        for data, sizes, incomplete in (
            (aggregate([mebibyte] * 400), [], 0),
            (mebibyte * 2 + needle, [(2 << 20) + 6], 0),
            (mebibyte * 33 + needle, [], 1),
        ):
            last = kinesis.put_record(StreamName="zipped", Data=data, PartitionKey="a")["SequenceNumber"]
            page = console.call("SearchRecords", StreamName="zipped", ShardId=SHARD, From=last, Contains="needle")
            assert ([it["Size"] for it in page["Records"]], page["IncompleteRecords"]) == (sizes, incomplete)
        status = Path(f"/proc/{server.process.pid}/status").read_text()
        assert int(status.split("VmHWM:")[1].split()[0]) / 1024 < before + 64


def test_the_command_finds_records(server, kinesis):
    create(kinesis, "commanded")
    for text in (b"one", b"two"):
        kinesis.put_record(StreamName="commanded", Data=text, PartitionKey="a")
    line = command(server, "records", "commanded", "--contains", "tw")
    assert line.startswith("20") and line.endswith("a\ttwo\n") and line.count("\n") == 1


def test_the_status_names_the_hot_key_and_the_full_shard():
    with Server(limits=True) as server:
        kinesis, console = k.client(server), Console(server)
        create(kinesis, "hot", 2)
        records = [{"Data": b"x" * 1000, "PartitionKey": "customer-7" if number % 10 else str(number)} for number in range(400)]

        # A shard samples 8 records of each call, and names keys from 64 samples on. It throttles earlier.
        for _ in range(32):
            kinesis.put_records(StreamName="hot", Records=records[1:9])

        def is_throttled() -> bool:
            kinesis.put_records(StreamName="hot", Records=records)
            return console.call("DescribeStreamStatus", StreamName="hot")["Health"]["Level"] == "Error"

        # The polls are the load, so growing pauses would take it below the limit.
        k.eventually(is_throttled, what="the report of the throttled shard", pause=0.01)
        status = console.call("DescribeStreamStatus", StreamName="hot")
        problem = status["Problems"][0]
        assert "records per second are throttled" in problem["Text"] and problem["Screen"] == "shard", problem
        assert "partition key" in problem["Advice"] and not problem["Advice"].startswith("Split the shard"), problem
        shard = console.call("DescribeShardStatus", StreamName="hot", ShardId=problem["Name"])
        assert shard["HotKeys"][0]["PartitionKey"] == "customer-7" and shard["HotKeys"][0]["Share"] > 0.5
        assert status["HottestKeys"]["Keys"][0]["PartitionKey"] == "customer-7"
        assert shard["Split"] and len(shard["Merges"]) == 1
        assert "records per second are throttled" in command(server, "status")
        assert "several partition keys" in command(server, "status", "hot")

        def highest_load() -> float:
            history = console.call("DescribeStreamHistory", StreamName="hot")
            return max(load or 0 for it in history["Shards"] for load in it["Load"])

        # The history leaves out a step in which the shard was open for less than a second.
        k.eventually(lambda: is_throttled() and highest_load() > 0.5, what="the load in the history", pause=0.01)
        server.stop()
        server.start()
        assert highest_load() > 0.5


def test_a_split_is_in_the_history_with_its_reason(console, kinesis):
    create(kinesis, "river")
    console.call("SplitShard", StreamName="river", ShardToSplit=SHARD, NewStartingHashKey=str(1 << 127))
    k.wait_active(kinesis, "river")
    history = console.call("DescribeStreamHistory", StreamName="river")
    parent, *children = history["Shards"]
    assert parent["ClosedAt"] and all(child["Parents"] == [SHARD] for child in children)
    reshard = next(it for it in history["Reshards"] if it["ReshardId"] == children[0]["ReshardId"])
    assert (reshard["Trigger"], reshard["ShardCountBefore"], reshard["ShardCountAfter"]) == ("SplitShard", 1, 2)


def test_the_load_that_a_killed_server_has_forgotten_is_unknown():
    with Server() as server:
        kinesis = k.client(server)
        create(kinesis, "forgotten")
        kinesis.put_record(StreamName="forgotten", PartitionKey="k", Data=b"1" * 1000)

        def loads(**times) -> list[int | None]:
            return Console(server).call("DescribeStreamHistory", StreamName="forgotten", **times)["Shards"][0]["IncomingBytes"]

        k.eventually(lambda: any(loads()), seconds=20, what="the load")
        now = Console(server).call("DescribeStreamHistory", StreamName="forgotten")["Now"]
        server.kill()
        server.start()
        k.eventually(lambda: set(loads(End=now)) == {None}, what="the gap", details=lambda: loads(End=now))


def test_a_key_sees_and_does_only_what_it_may(tmp_path):
    keys = tmp_path / "keys.yaml"
    keys.write_text(KEYS)
    with Server("--credentials", str(keys), anonymous=False) as server:
        admin, viewer, stranger = Console(server), Console(server), Console(server)
        assert stranger.request("POST", "ListStreamStatus")[0] == 401
        assert stranger.request("GET", "session")[0] == 401
        wrong = {"AccessKeyId": "ADMINKEY", "SecretAccessKey": "secret-of-viewer"}
        assert stranger.request("POST", "session", wrong)[0] == 400
        for user, name in ((admin, "admin"), (viewer, "viewer")):
            key = {"AccessKeyId": f"{name.upper()}KEY", "SecretAccessKey": f"secret-of-{name}"}
            status, session = user.request("POST", "session", key)
            assert status == 200 and session["User"].endswith(f":user/{name}")
        for stream in ("orders", "salaries"):
            admin.call("CreateStream", StreamName=stream, ShardCount=1)

        def are_active() -> bool:
            return {it["Status"] for it in admin.call("ListStreamStatus")["Streams"]} == {"ACTIVE"}

        k.eventually(are_active)
        admin.call("PutRecord", StreamName="orders", Data="eA==", PartitionKey="a")
        assert [it["StreamName"] for it in viewer.call("ListStreamStatus")["Streams"]] == ["orders"]
        assert viewer.call("DescribeStreamStatus", StreamName="orders")["Allowed"] == ["ListStreamConsumers"]
        for operation, body in (
            ("SearchRecords", {"StreamName": "orders"}),
            ("DescribeStreamStatus", {"StreamName": "salaries"}),
            ("SplitShard", {"StreamName": "orders", "ShardToSplit": SHARD, "NewStartingHashKey": "9"}),
        ):
            status, error = viewer.request("POST", operation, body)
            assert (status, error["__type"]) == (400, "AccessDeniedException"), operation
        admin.call("SearchRecords", StreamName="orders")
        audit = [line for line in server.log_path.read_text().splitlines() if "anabranch::audit" in line]
        assert any("user/admin" in line and "anabranch:SearchRecords" in line for line in audit)
        admin.request("DELETE", "session")
        assert admin.request("POST", "ListStreamStatus")[0] == 401


def test_other_sites_cannot_call_the_api(console):
    connection = http.client.HTTPConnection("127.0.0.1", console.server.admin_port, timeout=30)
    connection.request("POST", "/console/api/ListStreamStatus", "{}", {"content-type": "text/plain"})
    assert connection.getresponse().status == 400


@pytest.mark.parametrize("mode", ["read-only", "off"])
def test_the_console_can_be_restricted(mode):
    with Server("--console", mode) as server:
        console = Console(server)
        status, _ = console.request("POST", "ListStreamStatus")
        change, _ = console.request("POST", "CreateStream", {"StreamName": "a", "ShardCount": 1})
        assert (status, change) == ((200, 400) if mode == "read-only" else (404, 404))
