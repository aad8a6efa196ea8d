"""A pipe never reads what it has written."""

from __future__ import annotations

from pipes.mirrors import manifest
from pipes.stand_ins import manifests, put
from pipes.test_catalog import apply, create, pipe
from pipes.test_control import anabranch
from pipes.test_formats import listed

import pytest

from harness.kinesis import eventually, read_all, stream_arn
from harness.server import Server

SHARD = "shardId-000000000000"


def copy_to(stream: str) -> dict:
    return {"to": {"stream": {"name": stream}}}


def test_a_pipe_that_closes_a_loop_is_rejected():
    with Server() as server:
        create(server, "orders", "copy", "failed")
        apply(server, manifests({"orders": {**copy_to("copy"), "onFailure": {"stream": "failed"}}}))
        for source, target, way in [("copy", "copy", ""), ("copy", "orders", " through"), ("failed", "orders", " through")]:
            applied = pipe(server, "apply", "-f", "-", text=manifests({source: copy_to(target)}))
            assert applied.returncode == 1
            assert f"would return to its stream {source}{way}" in applied.stderr
        assert pipe(server, "get").stdout.count("kind: Pipe") == 1


def test_a_server_starts_with_a_loop_and_stops_only_one_of_its_pipes(tmp_path):
    (tmp_path / "pipes.yaml").write_text(manifests({"first": copy_to("second"), "second": copy_to("first")}))
    with Server("--manifests", str(tmp_path)) as server:
        kinesis = create(server, "first", "second")
        put(kinesis, "first", "one")
        eventually(
            lambda: "through the pipe first without end" in pipe(server, "list").stdout, what="the state of the second pipe"
        )
        assert len(read_all(kinesis, "second", SHARD, at_least=1)) == 1
        assert len(read_all(kinesis, "first", SHARD)) == 1


def test_a_pipe_runs_while_the_rest_of_its_loop_is_paused(tmp_path):
    (tmp_path / "pipes.yaml").write_text(manifests({"first": copy_to("second"), "second": copy_to("first")}))
    with Server("--manifests", str(tmp_path)) as server:
        kinesis = create(server, "first", "second")

        def is_refused() -> bool:
            return "through the pipe first without end" in pipe(server, "list").stdout

        eventually(is_refused, what="the state of the second pipe")
        anabranch(server, "pipe", "pause", "first")
        put(kinesis, "second", "one")
        assert read_all(kinesis, "first", SHARD, at_least=1)
        eventually(lambda: not is_refused(), what="the state of the running pipe")
        anabranch(server, "pipe", "resume", "first")
        eventually(is_refused, what="the stop of the second pipe")


def test_a_paused_manifest_and_a_filtered_dead_letter_close_no_loop():
    with Server() as server:
        create(server, "orders", "copy", "failed")
        apply(server, manifests({"orders": {**copy_to("copy"), "paused": True}, "copy": copy_to("orders")}))
        apply(server, manifests({"copy": {**copy_to("orders"), "onFailure": {"stream": "failed"}}}))
        apply(server, manifests({"failed": {**copy_to("copy"), "filter": [{"data": {"kind": ["order"]}}]}}))
        resumed = pipe(server, "apply", "-f", "-", text=manifests({"orders": copy_to("copy")}))
        assert "would return to its stream orders" in resumed.stderr


@pytest.mark.parametrize("kind", ["mirror", "endpoint"])
def test_a_circle_over_two_servers_stores_each_record_once_in_each_stream(kind):
    with Server() as first, Server() as second:
        circle = {"a": first, "b": second, "c": first, "d": second}
        clients = {stream: create(server, stream) for stream, server in circle.items()}
        pipes = []
        for source, target in zip("abcd", "bcda", strict=True):
            name = f"from-{source}"
            text = manifest(name, {"arn": stream_arn(source), "endpoint": circle[source].endpoint}, target)
            if kind == "endpoint":
                to = {"stream": {"name": target, "endpoint": circle[target].endpoint, "credentials": name}}
                text = f"{text.split('---')[0]}---\n{manifests({name: {'stream': source, 'to': to}})}"
            pipes.append((circle[source if kind == "endpoint" else target], name))
            apply(pipes[-1][0], text)
            put(clients[source], source, source)

        counts = lambda: [len(read_all(clients[stream], stream, SHARD)) for stream in circle]  # noqa: E731
        eventually(lambda: min(counts()) >= 4, what="the copies", details=counts)
        for server, name in pipes:
            eventually(lambda it=(server, name): "left out 1 record" in str(listed(*it)), what=f"the returning record of {name}")
        assert counts() == [4] * 4


def test_a_record_that_passes_two_different_filters_does_not_return():
    with Server() as server:
        kinesis = create(server, "first", "second")
        only = lambda *kinds: {"filter": [{"data": {"kind": list(kinds)}}]}  # noqa: E731
        apply(server, manifests({"first": copy_to("second") | only(1), "second": copy_to("first") | only(1, 2)}))
        put(kinesis, "first", {"kind": 1})
        eventually(lambda: "the target left out 1 record" in anabranch(server, "status", "second"), what="the count")
        assert [len(read_all(kinesis, stream, SHARD)) for stream in ("first", "second")] == [1, 1]
