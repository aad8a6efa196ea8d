"""A single server creates, changes and deletes pipes while it runs, for those who can read its data directory."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import socket
import subprocess
import urllib.error
from pathlib import Path
from pipes.stand_ins import StandIn, manifests, put
from pipes.test_formats import LEASE, listed, store
from pipes.test_functions import HANDLER
from pipes.workers import call

import pytest

from harness import kinesis as k
from harness.console import Console
from harness.credentials import OWNER, write
from harness.kinesis import eventually
from harness.ports import free_port
from harness.server import Server, binary

PAGE = Path(__file__).parents[2] / "docs/pipes/index.md"


def pipe(server: Server, *arguments: str, text: str = "", data_dir: Path | None = None, **env: str):
    command = [binary(), "pipe", *arguments, "--endpoint-url", server.endpoint, "--data-dir", str(data_dir or server.data_dir)]
    return subprocess.run(command, input=text, capture_output=True, text=True, timeout=90, env={**os.environ, **env})


def apply(server: Server, text: str) -> list[str]:
    done = pipe(server, "apply", "-f", "-", text=text)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def create(server: Server, *streams: str):
    kinesis = k.client(server)
    for stream in streams:
        kinesis.create_stream(StreamName=stream, ShardCount=1)
        k.wait_active(kinesis, stream)
    return kinesis


def test_the_commands_of_the_page(tmp_path):
    page = PAGE.read_text()
    (tmp_path / "pipe.yaml").write_text(re.search(r"```yaml\n(.*?)```", page, re.DOTALL)[1])
    steps = re.findall(r"(?m)^\$ (.*)\n((?:[^$`].*\n)*)", page)
    assert len(steps) == 11
    with Server(data_dir=tmp_path / "anabranch-data") as server:
        env = {**os.environ, "ANABRANCH_ENDPOINT": server.endpoint, "PATH": f"{Path(binary()).parent}:{os.environ['PATH']}"}

        def run(command: str) -> str:
            shell = ["bash", "-o", "pipefail", "-c", command]
            return subprocess.run(shell, cwd=tmp_path, env=env, check=True, stdout=subprocess.PIPE, text=True, timeout=90).stdout

        for command, output in steps:
            if "pipe list" in command:
                eventually(lambda: run(command) == output, what=output)  # noqa: B023
                [record] = k.read_all(k.client(server), "large", "shardId-000000000000", at_least=1)
                assert record["Data"] == b'{"total": 250}'
                sent = 'anabranch_pipe_records_sent_total{pipe="large-orders"} 1'
                eventually(lambda: sent in server.metrics(), what=sent)  # noqa: B023
                assert 'anabranch_pipe_ready{pipe="large-orders"} 1' in server.metrics()
                assert "large-orders" in run("anabranch status orders")
                assert [it["PipeName"] for it in Console(server).call("ListPipes")["Pipes"]] == ["large-orders"]
            elif "pipe try" in command:
                sequence_number = r"[\d…]{9,}(?= \{)"
                assert re.sub(sequence_number, "", run(command)) == re.sub(sequence_number, "", output)
            else:
                assert run(command) == output or not output, command
        assert [key for key in call(server, "ListPipeState", Prefixes=[""])["Entries"] if "large-orders" in key] == []
        assert "anabranch_worker_pipes 0" in server.metrics()


@pytest.mark.nightly
def test_the_admin_key_applies_more_values_than_other_keys_may_send() -> None:
    spec = {"paused": True, "filter": [{"data": {"id": list(range(7_000))}}], "to": {"stream": {"name": "copy"}}}
    text = manifests({f"tenants-{number}": spec for number in range(20)})
    with Server() as server:
        arguments = [binary(), "apply", "-f", "-", "--endpoint-url", server.endpoint, "--data-dir", str(server.data_dir)]
        done = subprocess.run([*arguments, "--timeout", "5m"], input=text, capture_output=True, text=True, timeout=600)
        assert done.stdout.count(" created") == 20, done.stderr


def test_a_pipe_keeps_its_position_and_its_secret_until_it_is_deleted(tmp_path):
    with contextlib.closing(StandIn(lambda _: (200, {}, ""))) as target, Server() as server:
        kinesis = create(server, "orders")
        text = manifests({"orders": {"to": {"webhook": {"urlFrom": {"name": "hook", "key": "url"}}}, "batch": {"size": 1000}}})
        secret = lambda path: manifests({}, hook={"url": f"{target.url}/{path}"})  # noqa: E731

        def deliver(number: int, *expected: str) -> None:
            put(kinesis, "orders", number)
            seen = lambda: [f"{it.path} {it.json()}" for it in target.requests]  # noqa: E731
            eventually(lambda: len(seen()) >= len(expected), seconds=30, what=f"record {number}")
            assert seen() == list(expected)
            target.requests.clear()

        assert "no Secret hook" in pipe(server, "apply", "-f", "-", text=text).stderr
        assert apply(server, f"{text}\n---\n{secret('hidden')}") == ["pipe/orders created", "secret/hook created"]
        deliver(1, "/hidden 1")
        assert apply(server, secret("new")) == ["secret/hook changed"]
        assert apply(server, pipe(server, "get").stdout) == ["pipe/orders unchanged"]
        assert server.stop() == 0
        assert "hidden" not in server.log() and "anabranch:ApplyManifests" in server.log()

        backup = shutil.copytree(server.data_dir, tmp_path / "backup")
        server.data_dir = tmp_path / "restored"
        subprocess.run([binary(), "restore", backup, "--data-dir", server.data_dir], check=True, capture_output=True)
        server.start()
        deliver(2, "/new 2")

        assert pipe(server, "delete", "orders").stdout == "orders is deleted\n"
        assert apply(server, f"{text}\n---\n{secret('again')}") == ["pipe/orders created", "secret/hook created"]
        deliver(3, "/again 1", "/again 2", "/again 3")


def test_a_pipe_that_is_created_again_at_once_starts_afresh(server, kinesis, make_stream, postgres):
    """The command `delete` would wait until the position is removed."""
    stream = make_stream()
    postgres.query("CREATE TABLE afresh (id int)")
    put(kinesis, stream, {"id": 1})
    text = manifests({stream: {"to": {"postgresql": {"url": postgres.url, "table": "afresh"}}}})
    apply(server, text)
    eventually(lambda: postgres.query("SELECT id FROM afresh") == [(1,)], what="the row")
    key = {"key": ("ANABRANCHADMIN", (server.data_dir / "admin-key").read_text().strip()), "region": "local"}
    call(server, "DeleteManifests", **key, Objects=[{"Kind": "Pipe", "Name": stream}])
    call(server, "ApplyManifests", **key, Manifests=[json.loads(text)])
    eventually(lambda: postgres.query("SELECT id FROM afresh") == [(1,), (1,)], what="the row from the new pipe")
    assert pipe(server, "delete", stream).returncode == 0
    assert postgres.query("SELECT id FROM afresh") == [(1,), (1,)]


@pytest.mark.parametrize("anonymous", [True, False])
def test_only_the_admin_key_changes_pipes(tmp_path, anonymous):
    text = manifests({"orders": {"to": {"stream": {"name": "copy"}}}})
    arguments = [] if anonymous else ["--credentials", str(write(tmp_path / "credentials.yaml"))]
    owner = {"AWS_ACCESS_KEY_ID": OWNER.access_key, "AWS_SECRET_ACCESS_KEY": OWNER.secret_key}
    with Server(*arguments, anonymous=anonymous) as server:
        assert (server.data_dir / "admin-key").stat().st_mode & 0o777 == 0o600
        apply(server, text)
        bodies = {
            "ApplyManifests": {"Manifests": [json.loads(text.replace("orders", "other"))]},
            "DeleteManifests": {"Objects": [{"Kind": "Pipe", "Name": "orders"}]},
            "GetManifests": {"Kind": "Pipe", "Name": "orders"},
        }
        for operation, body in bodies.items():
            for key, region, error in [
                ((OWNER.access_key, OWNER.secret_key), "us-east-1", "AccessDeniedException"),
                (("ANABRANCHADMIN", "0" * 64), "local", "InvalidSignatureException"),
            ]:
                with pytest.raises(urllib.error.HTTPError) as denied:
                    call(server, operation, key=key, region=region, **body)
                assert error in denied.value.read().decode()
            if anonymous:
                assert Console(server).request("POST", operation, body)[1]["__type"] == "AccessDeniedException"
        assert "needs the file admin-key" in pipe(server, "get", data_dir=tmp_path, **owner).stderr
        (tmp_path / "admin-key").write_text("0" * 64)
        assert "this server does not accept" in pipe(server, "get", "--admin-key", str(tmp_path / "admin-key")).stderr
        assert "needs the file admin-key" in pipe(server, "delete", "orders", data_dir=tmp_path, **owner).stderr
        as_owner = pipe(server, "list", "--output", "json", data_dir=tmp_path, **owner)
        assert [it["PipeName"] for it in json.loads(as_owner.stdout)] == ["orders"]
        copy = str(shutil.copy(server.data_dir / "admin-key", tmp_path / "copy"))
        assert pipe(server, "delete", "orders", "--admin-key", copy, data_dir=tmp_path).returncode == 0


@pytest.mark.nightly
def test_a_pipe_moves_between_the_manifests_and_the_data_directory(tmp_path):
    with contextlib.closing(StandIn(lambda _: (200, {}, ""))) as target, Server("--manifests", str(tmp_path)) as server:
        kinesis, file = create(server, "orders"), tmp_path / "pipe.yaml"
        text = lambda path: manifests({"orders": {"to": {"webhook": {"url": f"{target.url}/{path}"}}}})  # noqa: E731

        def deliver_and_stop(number: int) -> None:
            put(kinesis, "orders", number)
            eventually(lambda: len(target.requests) >= number, what=f"record {number}")
            assert server.stop() == 0

        apply(server, text("applied"))
        deliver_and_stop(1)
        file.write_text(text("file"))
        server.start()
        for rejected in (pipe(server, "apply", "-f", "-", text=text("other")), pipe(server, "delete", "orders")):
            assert rejected.returncode == 1 and "--manifests" in rejected.stderr
        deliver_and_stop(2)
        file.unlink()
        assert pipe(server.start(), "get").stdout == ""
        apply(server, text("again"))
        deliver_and_stop(3)
    assert [(it.path, it.json()) for it in target.requests] == [("/applied", 1), ("/file", 2), ("/again", 3)]


def test_a_function_waits_for_its_port(server, kinesis, make_stream, start_function):
    stream, port = make_stream(), free_port()
    manifest = json.loads(manifests({stream: {"to": {"function": {}}}}))
    manifest["metadata"]["annotations"] = {"anabranch.dev/runtime-api-port": str(port)}
    with socket.create_server(("127.0.0.1", port)):
        assert apply(server, json.dumps(manifest)) == [f"pipe/{stream} created; its Runtime API has the port {port}"]
        eventually(lambda: listed(server, stream)["State"].startswith(f"listen on 127.0.0.1:{port}"), what="the problem")
        assert f"ERROR: listen on 127.0.0.1:{port}" in pipe(server, "list").stdout
    function = start_function(HANDLER, f"127.0.0.1:{port}")
    put(kinesis, stream, "1")
    eventually(lambda: function.seen() == ["k 1"], what="the record")
    assert pipe(server, "delete", stream).returncode == 0
    socket.create_server(("127.0.0.1", port)).close()
    assert function.process.wait(30) != 0


def test_wrong_manifests_are_rejected(server):
    to = {"to": {"stream": {"name": "copy"}}}
    for pipes, error in [
        ({"good": to, "Bad": to}, "pipe Bad: the name must begin with a-z"),
        ({"good": {**to, "filter": [{"data": {"a": 1}}]}}, "1 must be in a list"),
        ({"good": {**to, "batch": {"size": 1.5}}}, "batch.size must be between"),
    ]:
        rejected = pipe(server, "apply", "-f", "-", text=manifests(pipes))
        assert rejected.returncode == 1 and error in rejected.stderr, rejected.stderr
    # The console does not check a manifest before it sends it.
    spec = {"stream": "good", **to, "filter": [{"data": {"a": 1}}]}
    document = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": {"name": "good"}, "spec": spec}
    admin = ("ANABRANCHADMIN", (server.data_dir / "admin-key").read_text().strip())
    with pytest.raises(urllib.error.HTTPError) as failure:
        call(server, "ApplyManifests", key=admin, region="local", Manifests=[document])
    assert b"1 must be in a list" in failure.value.read()
    assert "no pipe good" in pipe(server, "get", "good").stderr


def copy(stream: str, to: str, **spec) -> str:
    return manifests({stream: {"to": {"stream": {"name": to}}, **spec}})


def copied(kinesis, stream: str, count: int) -> list[bytes]:
    return [it["Data"] for it in k.read_all(kinesis, stream, "shardId-000000000000", at_least=count)]


def test_latest_is_the_moment_of_the_apply():
    with Server() as server:
        kinesis = create(server, "source", "target")
        put(kinesis, "source", "before")
        # As long as this worker has the lease, the pipe does not start.
        lease = LEASE | {"owner": "other"}
        store(server, {"lease/source": lease, "worker/others/other": 1})
        apply(server, copy("source", "target", **{"from": "Latest"}))
        put(kinesis, "source", "after")
        eventually(lambda: "the worker other, which has other manifests" in listed(server, "source")["State"], what="the wait")
        store(server, {"worker/others/other": None})
        assert copied(kinesis, "target", 1) == [b"after"]
        eventually(lambda: listed(server, "source")["State"] == "running", what="the end of the wait")


@pytest.mark.nightly
def test_a_server_that_was_killed_does_not_wait_for_its_own_lease():
    with Server() as server:
        kinesis = create(server, "source", "target")
        apply(server, copy("source", "target"))
        eventually(lambda: listed(server, "source")["State"] == "running", what="the start")
        server.kill()
        server.start()
        put(kinesis, "source", "after")
        eventually(lambda: k.read_stream(kinesis, "target")["shardId-000000000000"], seconds=8, what="the record")
