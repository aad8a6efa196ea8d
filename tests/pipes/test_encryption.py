"""What a pipe makes of encrypted records stays encrypted, and needs the permission to read their stream."""

from __future__ import annotations

import base64
import json
import os
import threading
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pipes.programs import PipeProcess
from pipes.stand_ins import StandIn, dead_letters_to, manifests, put
from pipes.test_catalog import apply, create
from pipes.test_formats import listed, store, stored
from pipes.workers import call
from types import SimpleNamespace

import pytest

from harness import kinesis as k
from harness.kinesis import read_all
from harness.server import Server
from harness.waiting import eventually

SHARD = "shardId-000000000000"
WINDOW = f"window/p/000000000000:orders:1:{SHARD}#0"
MARK = "card-4111111111111111"
REPORT = {"stream": "orders", "target": "s3", "isReady": False, "state": f"blocked since T: {MARK}", "lastError": f"T: {MARK}"}
ENTRIES = {
    "health/p": REPORT,
    "share/p/w": {**REPORT, "unmapped": f"1 value had no column: {MARK}"},
    "columns/p": {"columns": [[MARK, "bigint"]]},
    "replay/p": {"id": 7, "result": {"error": MARK}},
    "replayed/p/7/order": {"id": 7, "result": {"error": MARK}},
    WINDOW: {"start": 1, "state": {MARK: 1}},
}


def encrypt(kinesis, stream: str) -> None:
    kinesis.start_stream_encryption(StreamName=stream, EncryptionType="KMS", KeyId="alias/orders")
    k.wait_active(kinesis, stream)


def marks_in_log(server: Server) -> int:
    return sum(it.read_bytes().count(MARK.encode()) for it in (server.data_dir / "log").rglob("*") if it.is_file())


def sealed_in_log(server: Server) -> int:
    return sum(it.read_bytes().count(b'"sealed":') for it in (server.data_dir / "log").rglob("*") if it.is_file())


def entries(server: Server) -> dict:
    return call(server, "ListPipeState", Prefixes=list(ENTRIES))["Entries"]


@pytest.mark.core
def test_the_state_is_encrypted_and_workers_see_no_difference():
    with Server() as server:
        encrypt(create(server, "orders"), "orders")
        store(server, ENTRIES)
        assert entries(server) == ENTRIES
        assert (marks_in_log(server), sealed_in_log(server)) == (0, len(ENTRIES))
        wider = {"columns": [[MARK, "string"]]}
        swap = {"Conditions": ENTRIES, "Entries": {"columns/p": wider}}
        assert call(server, "WritePipeState", **swap) == {"IsWritten": True}
        assert call(server, "WritePipeState", **swap) == {"IsWritten": False}
        assert stored(server, "columns/p") == wider and marks_in_log(server) == 0


def test_an_error_stays_encrypted_when_its_stream_is_created_again_without_encryption():
    with Server() as server:
        kinesis = create(server, "orders")
        encrypt(kinesis, "orders")
        store(server, {"health/p": REPORT})
        kinesis.delete_stream(StreamName="orders")
        k.wait_gone(kinesis, "orders")
        create(server, "orders")
        running = REPORT | {"state": "running"}
        store(server, {"health/p": running})
        assert stored(server, "health/p") == running and marks_in_log(server) == 0


def test_stored_entries_follow_the_key_of_their_stream(tmp_path):
    first, second, third = (base64.b64encode(os.urandom(32)).decode() for _ in range(3))
    keys = tmp_path / "keys.yaml"
    keys.write_text(json.dumps({"default": first}))
    with Server("--encryption-keys", str(keys)) as server:

        def restart_with(**content) -> None:
            server.stop()
            keys.write_text(json.dumps(content))
            server.start()

        kinesis = create(server, "orders")
        store(server, ENTRIES)
        assert marks_in_log(server) > 0
        encrypt(kinesis, "orders")
        eventually(lambda: sealed_in_log(server) >= len(ENTRIES), what="the encryption of plain entries")
        restart_with(default=second, retired=[first])
        eventually(lambda: sealed_in_log(server) >= 2 * len(ENTRIES), what="their encryption with the new key")
        restart_with(default=third)
        without_key = entries(server)
        assert MARK not in json.dumps(without_key) and without_key["health/p"]["state"].startswith("blocked since T")
        assert "the key file lacks the encryption key" in without_key[WINDOW]["withheld"]
        restart_with(default=second)
        assert entries(server) == ENTRIES


def test_errors_and_field_names_need_the_permission_to_read_the_stream(tmp_path):
    rules = [{"actions": ["anabranch:*PipeState"], "streams": ["*"]}]
    keys = [
        {"accessKeyId": "admin", "secretAccessKey": "secret-of-admin", "userName": "admin"},
        {"accessKeyId": "viewer", "secretAccessKey": "secret-of-viewer", "userName": "viewer", "allow": rules},
    ]
    (tmp_path / "keys.yaml").write_text(json.dumps(keys))
    with Server("--credentials", str(tmp_path / "keys.yaml"), anonymous=False) as server:
        call(server, "WritePipeState", key=("admin", "secret-of-admin"), Entries=ENTRIES)
        for name in set(ENTRIES) - {WINDOW}:
            for user in ("admin", "viewer"):
                seen = call(server, "ListPipeState", key=(user, f"secret-of-{user}"), Prefixes=[name])["Entries"]
                assert (MARK in json.dumps(seen[name])) == (user == "admin"), (name, user)


@pytest.mark.core
def test_an_error_and_a_dead_letter_that_quote_an_encrypted_record_stay_encrypted():
    with Server() as server, StandIn(lambda request: (422, {}, request.body)) as target:
        kinesis = create(server, "orders", "failed")
        encrypt(kinesis, "orders")
        put(kinesis, "orders", {"amount": MARK})
        spec = {"from": "TrimHorizon", "to": {"webhook": {"url": target.url}}, **dead_letters_to("failed")}
        apply(server, manifests({"orders": spec}))
        eventually(lambda: MARK in json.dumps(listed(server, "orders")), what="the error")
        [letter] = read_all(kinesis, "failed", SHARD, at_least=1)
        assert MARK.encode() in letter["Data"] and letter["EncryptionType"] == "KMS"
        assert marks_in_log(server) == 0


class SlowGateway(BaseHTTPRequestHandler):
    """Confirms `StartStreamEncryption`, but passes only the other calls on to a server, which so never learns of the change."""

    def do_POST(self) -> None:
        operation = self.headers["x-amz-target"].rpartition(".")[2]
        body = self.rfile.read(int(self.headers["content-length"]))
        if operation == "StartStreamEncryption":
            self.send_response(200)
            self.end_headers()
            return
        try:
            response = urllib.request.urlopen(urllib.request.Request(self.server.behind, body, dict(self.headers)), timeout=60)
        except urllib.error.HTTPError as error:
            response = error
        self.server.answered.add(operation)
        with response:
            self.send_response(response.status)
            self.send_header("content-type", response.headers["content-type"])
            self.end_headers()
            while chunk := response.read1():
                self.wfile.write(chunk)

    def log_message(self, *_) -> None:
        pass


def test_a_gateway_that_has_not_learnt_of_the_encryption_stores_no_dead_letter(kinesis, server, make_stream, tmp_path):
    stream, failed = make_stream(), make_stream()
    encrypt(kinesis, stream)
    put(kinesis, stream, MARK)
    gateway = ThreadingHTTPServer(("127.0.0.1", 0), SlowGateway)
    gateway.behind, gateway.answered, gateway.handle_error = server.endpoint, set(), lambda *_: None
    threading.Thread(target=gateway.serve_forever, args=(0.05,), daemon=True).start()
    with gateway, StandIn(lambda _: (422, {}, "no")) as target:
        spec = {"to": {"webhook": {"url": target.url}}, **dead_letters_to(failed)}
        (file := tmp_path / "pipe.yaml").write_text(manifests({stream: spec}))
        slow = SimpleNamespace(endpoint=f"http://127.0.0.1:{gateway.server_port}")
        pipe = PipeProcess(slow, tmp_path / "pipe.log", ("--file", str(file)))
        try:
            eventually(lambda: "PutRecord" in gateway.answered, what="the put of the dead letter", details=pipe.log)
            assert read_all(kinesis, failed, SHARD) == []
            encrypt(kinesis, failed)
            assert [it["EncryptionType"] for it in read_all(kinesis, failed, SHARD, at_least=1, seconds=30)] == ["KMS"]
        finally:
            pipe.kill()
            gateway.shutdown()
