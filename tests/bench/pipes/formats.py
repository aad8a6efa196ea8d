"""Streams with a format, and what a search in them costs the server."""

from __future__ import annotations

import json
import subprocess

from bench.pipes.records import Encoding
from bench.replicated.usage import cpu_seconds
from harness.server import Server, binary

TIMEOUT = 600
#: Neither matches a record, so each reads the whole stream.
SEARCHES = {"--filter": "{data: {country: [it]}}", "--contains": "no such text"}


def run(server: Server, *arguments: str, text: str = "") -> subprocess.CompletedProcess:
    command = [binary(), *arguments, "--endpoint-url", server.endpoint]
    return subprocess.run(command, input=text, capture_output=True, text=True, timeout=TIMEOUT)


def set_format(server: Server, stream: str, encoding: Encoding) -> None:
    if encoding.schema is None:
        return
    metadata = {"name": stream}
    spec = {"format": {"type": encoding.name, "schemas": stream}}
    objects = [
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": dict([encoding.schema])},
        {"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": metadata, "spec": spec},
    ]
    done = run(server, "apply", "-f", "-", "--data-dir", str(server.data_dir), text="".join(map(json.dumps, objects)))
    assert done.returncode == 0, done.stderr


def search_micros(server: Server, stream: str, flag: str, records: int) -> float:
    before = cpu_seconds(server.process.pid)
    done = run(server, "records", stream, flag, SEARCHES[flag])
    used = cpu_seconds(server.process.pid) - before
    is_whole = f"searched {records:,} records" in done.stderr and "could not be read" not in done.stderr
    assert is_whole and not done.stdout, done.stderr
    return 1e6 * used / records
