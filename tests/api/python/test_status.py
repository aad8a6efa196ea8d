"""What streams do and what is wrong: `anabranch status`, `anabranch records`, and the API of the console."""

from __future__ import annotations

import base64
import gzip
import http.client
import json
import subprocess

import pytest

from harness import kinesis as k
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


class Console:
    """A browser without pages."""

    def __init__(self, server: Server):
        self.server = server
        self.cookie = ""

    def request(self, method: str, path: str, body: dict | None = None, **headers: str) -> tuple[int, dict]:
        connection = http.client.HTTPConnection("127.0.0.1", self.server.admin_port, timeout=30)
        headers = {"x-console": "1", "content-type": "application/json", "cookie": self.cookie, **headers}
        connection.request(method, f"/console/api/{path}", json.dumps(body or {}), headers)
        response = connection.getresponse()
        if cookie := response.getheader("set-cookie"):
            self.cookie = cookie.split(";")[0]
        text = response.read()
        return response.status, json.loads(text) if text else {}

    def call(self, operation: str, **body) -> dict:
        status, output = self.request("POST", operation, body)
        assert status == 200, output
        return output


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

        k.eventually(is_throttled, what="the report of the throttled shard")
        status = console.call("DescribeStreamStatus", StreamName="hot")
        problem = status["Problems"][0]
        assert "records per second are throttled" in problem["Text"] and problem["Screen"] == "shard", problem
        shard = console.call("DescribeShardStatus", StreamName="hot", ShardId=problem["Name"])
        assert shard["HotKeys"][0]["PartitionKey"] == "customer-7" and shard["HotKeys"][0]["Share"] > 0.5
        assert status["HottestKeys"]["Keys"][0]["PartitionKey"] == "customer-7"
        assert shard["Split"] and len(shard["Merges"]) == 1
        assert "records per second are throttled" in command(server, "status")
        assert problem["Advice"] in command(server, "status", "hot")
        # The history survives a restart.
        server.stop()
        server.start()
        history = console.call("DescribeStreamHistory", StreamName="hot")
        loads = [load or 0 for it in history["Shards"] for load in it["Load"]]
        assert max(loads) > 0.5


def test_a_split_is_in_the_history_with_its_reason(console, kinesis):
    create(kinesis, "river")
    console.call("SplitShard", StreamName="river", ShardToSplit=SHARD, NewStartingHashKey=str(1 << 127))
    k.wait_active(kinesis, "river")
    history = console.call("DescribeStreamHistory", StreamName="river")
    parent, *children = history["Shards"]
    assert parent["ClosedAt"] and all(child["Parents"] == [SHARD] for child in children)
    reshard = next(it for it in history["Reshards"] if it["ReshardId"] == children[0]["ReshardId"])
    assert (reshard["Trigger"], reshard["ShardCountBefore"], reshard["ShardCountAfter"]) == ("SplitShard", 1, 2)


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
