"""No command destroys records that the user has not given up."""

from __future__ import annotations

import os
import pty
import subprocess

import pytest

from api.python.test_manage_commands import manifest, run, spec_of
from harness import kinesis as k
from harness.server import Server, binary


@pytest.fixture(scope="module")
def server():
    with Server() as running:
        yield running


def answer(server: Server, reply: str, *arguments: object) -> subprocess.CompletedProcess[str]:
    """Runs a command whose standard input is a terminal."""
    keyboard, terminal = pty.openpty()
    with open(keyboard, "wb", buffering=0) as keys, open(terminal, "rb") as stdin:
        keys.write(f"{reply}\n".encode())
        env = {"ANABRANCH_ENDPOINT": server.endpoint, "ANABRANCH_DATA_DIR": os.fspath(server.data_dir)}
        return subprocess.run([binary(), *map(str, arguments)], stdin=stdin, env=env, capture_output=True, text=True, timeout=60)


def objects(server: Server) -> list[str]:
    return [run(server, kind, "get", admin=True).stdout for kind in ("streams", "queue", "pipe")]


@pytest.mark.parametrize(
    "command",
    [
        "streams delete {name}-bare",
        "streams update {name} --retention 24h",
        "apply -f {shorter}",
        "delete -f {file}",
        "queue delete {name}",
        "pipe delete {name}",
    ],
)
def test_a_command_that_destroys_something_asks_on_a_terminal(server, tmp_path, command):
    name = k.unique_name("asked").lower()
    file, shorter = tmp_path / "all.yaml", tmp_path / "shorter.yaml"
    streams = manifest("DataStream", name, retention="7d") + manifest("DataStream", f"{name}-bare")
    pipe = manifest("Pipe", name, stream=name, paused=True, to={"stream": {"name": f"{name}-bare"}})
    file.write_text(streams + manifest("Queue", name, stream=name) + (pipe if "pipe" in command else ""))
    shorter.write_text(manifest("DataStream", name, retention="2d"))
    assert answer(server, "no", "apply", "-f", file).returncode == 0
    arguments = command.format(name=name, file=file, shorter=shorter).split()

    before = objects(server)
    refused = answer(server, "no", *arguments)
    assert refused.returncode == 1 and "[y/N]" in refused.stderr
    assert objects(server) == before
    # Each way to agree is tried with some of the commands.
    agreed = answer(server, "y", *arguments) if "delete" in arguments else answer(server, "no", *arguments, "--yes")
    assert agreed.returncode == 0, agreed.stderr
    assert objects(server) != before


@pytest.mark.parametrize(("reply", "code"), [("no", 1), ("y", 0)])
def test_a_command_asks_on_the_terminal_although_its_manifest_comes_from_a_pipe(server, reply, code):
    name = k.unique_name("piped").lower()
    run(server, "streams", "create", name)
    keyboard, terminal = pty.openpty()
    with open(keyboard, "wb", buffering=0) as keys, open(terminal, "rb") as stdin:
        keys.write(f"{reply}\n".encode())
        env = {"ANABRANCH_ENDPOINT": server.endpoint, "ANABRANCH_DATA_DIR": os.fspath(server.data_dir)}
        shell = ["setsid", "--ctty", "--wait", "sh", "-c", 'echo "$1" | "$0" delete -f -', binary(), manifest("DataStream", name)]
        assert subprocess.run(shell, stdin=stdin, stderr=stdin, env=env, timeout=60).returncode == code
    assert (name in k.client(server).list_streams()["StreamNames"]) == (reply == "no")


def test_a_retained_stream_is_not_deleted_with_its_manifest(server):
    def send(verb: str, code: int = 0, **spec: str) -> str:
        return run(server, verb, "-f", "-", text=manifest("DataStream", "kept", **spec), code=code).stderr

    send("apply")
    assert "is Retain" in send("delete", code=1, deletionPolicy="Retain")

    assert send("apply", deletionPolicy="Retain") == ""
    send("apply")
    server.restart()
    assert spec_of(server, "streams", "kept")["deletionPolicy"] == "Retain"
    assert "is Retain" in send("delete", code=1)

    send("apply", deletionPolicy="Delete")
    send("delete")
    assert "kept" not in k.client(server).list_streams()["StreamNames"]


def test_the_policy_of_a_file_outlasts_a_start_without_the_manifest_directory(tmp_path):
    streams = manifest("DataStream", "kept") + manifest("DataStream", "gone", deletionPolicy="Delete")
    (tmp_path / "streams.yaml").write_text(streams)
    with Server("--manifests", str(tmp_path)) as server:
        server.extra_args = []
        server.restart()
        assert "is Retain" in run(server, "delete", "-f", "-", text=manifest("DataStream", "kept"), code=1).stderr
        run(server, "delete", "-f", "-", text=manifest("DataStream", "gone"))
        assert k.client(server).list_streams()["StreamNames"] == ["kept"]


def test_a_benchmark_deletes_only_a_stream_that_it_has_created(server):
    run(server, "streams", "create", "earlier")
    for stream in ("earlier", "own"):
        run(server, "bench", "put-record", "--stream", stream, "--count", "1", "--warmup", "0s")
    kinesis = k.client(server)
    k.eventually(lambda: "own" not in kinesis.list_streams()["StreamNames"], what="the deletion")
    assert kinesis.describe_stream_summary(StreamName="earlier")["StreamDescriptionSummary"]["StreamStatus"] == "ACTIVE"
