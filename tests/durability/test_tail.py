"""`anabranch tail` outlasts a restart of the server."""

from __future__ import annotations

import subprocess

import pytest

from harness import kinesis as k
from harness.server import binary


@pytest.mark.parametrize("flags", [(), ("--fan-out", "audit")], ids=["polling", "fan-out"])
def test_tail_continues_without_a_gap(server, new_stream, tmp_path, flags):
    def put(data: bytes) -> None:
        k.client(server).put_record(StreamName=stream, PartitionKey="a", Data=data)

    stream, output = new_stream(server.start(), 1), tmp_path / "output"
    command = [binary(), "tail", stream, "--from", "trim-horizon", "-n", "3", *flags, "--endpoint-url", server.endpoint]
    with output.open("wb") as file, subprocess.Popen(command, stdout=file, env={}) as tail:
        try:
            for count, end in enumerate((server.kill, server.stop), 1):
                put(b"%d" % count)
                k.eventually(lambda n=count: len(output.read_bytes().split()) == n, seconds=20, what="the record")
                end()
                with pytest.raises(subprocess.TimeoutExpired):
                    tail.wait(0.5)
                server.start()
            put(b"3")
            assert tail.wait(30) == 0
        finally:
            tail.kill()
    assert output.read_bytes().split() == [b"1", b"2", b"3"]
