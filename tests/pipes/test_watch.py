"""A single server starts, changes and stops pipes while it runs, and has the metrics of a worker."""

from __future__ import annotations

import json

from harness import kinesis as k
from harness.server import Server


def test_a_single_server_follows_the_manifests_of_its_pipes(tmp_path):
    def write(kind: str) -> None:
        spec = {"stream": "orders", "filter": [{"data": {"kind": [kind]}}], "to": {"stream": {"name": "copy"}}}
        pipe = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": {"name": "copying"}, "spec": spec}
        file.write_text(json.dumps(pipe))

    def put(*kinds: str) -> None:
        for kind in kinds:
            kinesis.put_record(StreamName="orders", PartitionKey="k", Data=json.dumps({"kind": kind}))

    def copied() -> set[str]:
        return {json.loads(it["Data"])["kind"] for it in k.read_all(kinesis, "copy", "shardId-000000000000")}

    file = tmp_path / "pipe.yaml"
    with Server("--manifests", str(tmp_path), "--watch-pipes") as server:
        kinesis = k.client(server)
        for stream in ("orders", "copy"):
            kinesis.create_stream(StreamName=stream, ShardCount=1)
            k.wait_active(kinesis, stream)
        put("a", "other")
        write("a")
        sent = 'anabranch_pipe_records_sent_total{pipe="copying"} 1'
        k.eventually(lambda: sent in server.metrics(), seconds=30, what="the metric of the new pipe")

        file.write_text("spec: [")
        k.eventually(lambda: "changed manifests not applied" in server.log(), what="the warning")
        assert 'anabranch_pipe_ready{pipe="copying"} 1' in server.metrics()

        write("b")
        k.eventually(lambda: put("b") or copied() == {"a", "b"}, seconds=30, what="a record for the new filter")

        file.unlink()
        k.eventually(lambda: "anabranch_worker_pipes 0" in server.metrics(), seconds=30, what="the end of the pipe")
