"""When access to the console ends, who sees the content of records, the audit log, and requests of other sites."""

from __future__ import annotations

import json
import re

import pytest

from harness import kinesis as k
from harness.console import Console
from harness.server import Server

SHARD = "shardId-000000000000"
ALLOW = {
    "admin": None,
    "rotated": None,
    "viewer": ["kinesis:Describe*", "kinesis:List*", "anabranch:*PipeState"],
    "guest": ["kinesis:DescribeLimits"],
}


def write_keys(server: Server, **secrets: str) -> None:
    keys = [
        {"accessKeyId": name, "userName": name, "secretAccessKey": secrets.get(name, f"secret-of-{name}")}
        | ({"allow": [{"actions": actions, "streams": ["*"]}]} if actions else {})
        for name, actions in ALLOW.items()
    ]
    (server.scratch / "keys.yaml").write_text(json.dumps(keys))


@pytest.fixture(scope="module")
def server():
    server = Server(anonymous=False)
    server.extra_args += ["--credentials", str(server.scratch / "keys.yaml")]
    write_keys(server)
    with server:
        kinesis = k.client(server, access_key="admin", secret_key="secret-of-admin")
        kinesis.create_stream(StreamName="orders", ShardCount=1)
        k.wait_active(kinesis, "orders")
        yield server


def signed_in(server: Server, name: str) -> Console:
    console = Console(server)
    console.call("session", AccessKeyId=name, SecretAccessKey=f"secret-of-{name}")
    return console


def is_accepted(server: Server, cookie: str) -> bool:
    status, _ = Console(server).request("POST", "ListStreamStatus", cookie=cookie)
    assert status in (200, 401)
    return status == 200


def test_a_session_ends_with_its_secret(server):
    rotated, other = signed_in(server, "rotated"), signed_in(server, "admin")
    assert is_accepted(server, rotated.cookie)
    write_keys(server, rotated="another-secret")
    k.eventually(lambda: not is_accepted(server, rotated.cookie), what="the end of the session")
    assert is_accepted(server, other.cookie)


def test_a_sign_out_ends_only_its_session_and_outlives_a_restart(server):
    ended, other = signed_in(server, "admin"), signed_in(server, "admin")
    copy = ended.cookie
    assert ended.request("DELETE", "session")[0] == 204
    assert (is_accepted(server, copy), is_accepted(server, other.cookie)) == (False, True)
    worker = signed_in(server, "viewer")
    entries = worker.call("ListPipeState", Prefixes=["sign-out/"])["Entries"]
    assert worker.request("POST", "WritePipeState", {"Entries": dict.fromkeys(entries)})[0] == 400
    server.restart()
    assert (is_accepted(server, copy), is_accepted(server, other.cookie)) == (False, True)


@pytest.mark.parametrize("state", [f"{SHARD} is blocked at record 49", "waiting for the target"])
def test_the_error_of_a_target_needs_the_permission_to_read_records(server, state):
    admin, viewer = signed_in(server, "admin"), signed_in(server, "viewer")
    error = "2026-01-31T12:00:00Z: not a number: private"
    health = {"stream": "orders", "target": "http", "isReady": False, "state": f"{state} since {error}", "lastError": error}
    entries = {
        "health/score": health,
        "lease/score": {"owner": "w", "epoch": 1, "from": "TrimHorizon", "start": "TrimHorizon"},
        "worker/g/w": admin.call("ListStreamStatus")["Now"],
        f"window/score/000000000000:orders:1:{SHARD}#0": {"state": "private"},
    }
    admin.call("WritePipeState", Entries=entries)
    for operation, body in (
        ("ListPipes", {}),
        ("ListStreamStatus", {}),
        ("DescribeStreamStatus", {"StreamName": "orders"}),
        ("ListPipeState", {"Prefixes": ["health/"]}),
    ):
        assert "private" in json.dumps(admin.call(operation, **body)), operation
        seen = json.dumps(viewer.call(operation, **body))
        assert state in seen and "private" not in seen, operation
    assert viewer.request("POST", "ListPipeState", {"Prefixes": [""]})[1]["__type"] == "AccessDeniedException"


def test_the_audit_log_has_outcomes_and_sign_ins(server):
    start = len(server.log())
    admin, guest = signed_in(server, "admin"), signed_in(server, "guest")
    for key in ("admin", "typed-secret"):
        Console(server).request("POST", "session", {"AccessKeyId": key, "SecretAccessKey": "typed-secret"})
    for user in (admin, guest):
        user.request("POST", "SearchRecords", {"StreamName": "orders"})
        user.request("POST", "DeleteStream", {"StreamName": "missing"})
        user.request("POST", "PutRecord", {"StreamName": "orders", "PartitionKey": "a", "Data": "eA=="})
    guest.request("DELETE", "session")
    expected = [
        ("admin", "console:SignIn", "succeeded"),
        ("guest", "console:SignIn", "succeeded"),
        ("admin", "console:SignIn", "denied"),
        ("unknown", "console:SignIn", "denied"),
        ("admin", "anabranch:SearchRecords", "succeeded"),
        ("admin", "kinesis:DeleteStream", "failed"),
        ("guest", "anabranch:SearchRecords", "denied"),
        ("guest", "kinesis:DeleteStream", "denied"),
        ("guest", "console:SignOut", "succeeded"),
    ]
    k.eventually(lambda: "console:SignOut" in server.log()[start:], what="the last line")
    log = server.log()[start:]
    assert re.findall(r'anabranch::audit.* user=(?:\S+/)?(\w+) operation="(\S+)" outcome="(\w+)"', log) == expected
    assert "secret" not in log


def test_a_sign_in_works_under_any_name_but_not_from_another_origin(server):
    admin = signed_in(server, "admin")
    assert admin.request("POST", "ListPipes", host="a.example.com", origin="https://a.example.com")[0] == 200
    assert admin.request("POST", "ListPipes", origin="https://a.example.com")[0] == 400


def test_without_a_sign_in_only_known_names_work():
    with Server("--console-hosts", "console.example.com") as server:
        console = Console(server)
        # The server is ready before it says so.
        k.eventually(lambda: f"{server.admin}/console/" in server.log(), what="the address in the log")
        for host in (f"localhost:{server.admin_port}", "console.example.com"):
            assert console.request("POST", "ListStreamStatus", host=host, origin=f"http://{host}")[0] == 200
        for method, path in (("POST", "ListStreamStatus"), ("GET", "session")):
            for headers in ({"host": "other.example.com"}, {"origin": "http://other.example.com"}):
                status, error = console.request(method, path, **headers)
                assert status == 400 and "--console-hosts" in error["message"]
