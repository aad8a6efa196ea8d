"""Records that expire unread are counted, also before the first record that a pipe reads of a shard, and after the last."""

from __future__ import annotations

import re
from pipes.stand_ins import manifests, put
from pipes.test_catalog import apply
from pipes.test_formats import SHARD, listed, stored
from pipes.test_handled_letters import output, run

import pytest

from harness import kinesis as k
from harness.clock import Clock, needs_faketime
from harness.kinesis import eventually
from harness.server import Server


def test_records_that_a_full_stream_drops_from_a_new_and_closed_shard_count():
    with Server() as server:
        kinesis = k.client(server)
        output(server, "streams", "create", "copy")
        output(server, "streams", "create", "debug", "--max-size=1MiB", "--when-full=drop-oldest")
        apply(server, manifests({"debug": {"to": {"stream": {"name": "copy"}}}}))
        put(kinesis, "debug", "delivered")
        output(server, "pipe", "wait", "debug")
        output(server, "pipe", "pause", "debug")
        eventually(lambda: listed(server, "debug")["Phase"] == "Paused", what="the pause")
        put(kinesis, "debug", *["x" * 100_000] * 5)
        kinesis.split_shard(StreamName="debug", ShardToSplit=SHARD, NewStartingHashKey=str(2**127))
        k.wait_active(kinesis, "debug")
        put(kinesis, "debug", *["y" * 100_000] * 10)
        eventually(lambda: not k.read_stream(kinesis, "debug")[SHARD], what="the drop")

        output(server, "pipe", "resume", "debug")
        waited = run(server, "pipe", "wait", "debug")
        assert waited.returncode == 3 and "5 records" in waited.stdout + waited.stderr


@needs_faketime
@pytest.mark.nightly
def test_only_the_records_of_the_pipe_count_and_each_once(tmp_path):
    clock, folder, pipes = Clock(tmp_path / "clock"), tmp_path / "manifests", {}
    folder.mkdir()
    with Server("--retention-interval", "200ms", "--manifests", str(folder), "--trust-clock", env=clock.environment()) as server:
        kinesis = k.client(server)

        def restart(offset: str, *running: str) -> None:
            server.stop()
            specs = {name: it | {"to": {"stream": {"name": "copy"}}, "paused": name not in running} for name, it in pipes.items()}
            (folder / "pipes.yaml").write_text(manifests(specs))
            clock.set(offset)
            server.start()
            origin = lambda name: (stored(server, f"origin/{name}") or {}).get("stream", "")  # noqa: E731
            eventually(lambda: all(it.get("stream", name) in origin(name) for name, it in pipes.items()), what="the origins")

        def split(stream: str) -> None:
            kinesis.split_shard(StreamName=stream, ShardToSplit=SHARD, NewStartingHashKey=str(2**127))
            k.wait_active(kinesis, stream)

        def counts() -> dict[str, int]:
            found = re.findall(r'anabranch_pipe_records_expired_total\{pipe="(\w+)"\} ([1-9]\d*)', server.metrics())
            return {name: int(count) for name, count in found}

        def wait_for(expected: dict[str, int]) -> None:
            eventually(lambda: counts().keys() >= expected.keys(), seconds=20, what=f"counts for {list(expected)}")
            assert counts() == expected

        for name, count in {"idle": 3, "closed": 11, "gone": 2, "older": 2, "copy": 1}.items():
            kinesis.create_stream(StreamName=name, ShardCount=1)
            k.wait_active(kinesis, name)
            put(kinesis, name, *range(count))
        split("gone")
        pipes |= {"idle": {}, "closed": {}, "gone": {}, "changed": {"stream": "idle"}}
        restart("+2h")
        split("closed")
        put(kinesis, "older", *range(4))
        restart("+25h")
        eventually(lambda: len(k.read_stream(kinesis, "older")[SHARD]) == 4, what="the end of the retention")
        eventually(lambda: len(kinesis.list_shards(StreamName="gone")["Shards"]) == 2, what="the end of the closed shard")

        pipes |= {"older": {}, "changed": {"stream": "older"}, "latest": {"stream": "older", "from": "Latest"}}
        restart("+25h", "idle", "closed", "gone")
        wait_for({"idle": 3, "closed": 11, "gone": 1})
        assert "an unknown number of records" in listed(server, "gone")["LastError"]
        put(kinesis, "older", "after the creation of its pipes")

        restart("+50h")
        put(kinesis, "older", "kept")
        put(kinesis, "idle", "kept")
        restart("+50h", "idle", "older", "changed", "latest")
        eventually(lambda: len(k.read_stream(kinesis, "copy")[SHARD]) == 4, what="the records that are left")
        wait_for({"older": 5, "changed": 5, "latest": 1})
