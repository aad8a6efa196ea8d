"""Unusual manifests and records that the last release accepted are still accepted."""

import json
import subprocess

from harness import kinesis as k
from harness.server import Server, binary


def stream(name, shards):
    spec = {"shards": shards}
    return json.dumps({"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": {"name": name}, "spec": spec})


def test_an_invalid_json_manifest_stops_nothing_and_its_stream_stays(tmp_path):
    (tmp_path / "clicks.json").write_text(stream("clicks", 1))
    (tmp_path / "orders.json").write_text(stream("orders", 1))
    (tmp_path / "orders.yaml").write_text(stream("orders", 2))
    (tmp_path / "other.yaml").write_text('kind: ConfigMap\ndata: {"<<": shift}')
    with Server("--manifests", str(tmp_path)) as server:
        kinesis = k.client(server)
        k.eventually(lambda: kinesis.list_streams()["StreamNames"] == ["clicks", "orders"], what="both streams")
        for name in ("clicks", "orders"):
            k.wait_active(kinesis, name)
        kinesis.put_record(StreamName="clicks", PartitionKey="k", Data=b"kept")
        server.kill()
        (tmp_path / "clicks.json").write_text("{")
        server.start()
        for name in ("clicks.json", "orders.json"):
            k.eventually(
                lambda name=name: any("manifest skipped" in line and name in line for line in server.log().splitlines()),
                what=f"a warning for {name}",
            )
        assert len(k.open_shards(kinesis, "orders")) == 2
        assert [it["Data"] for it in k.read_all(kinesis, "clicks", "shardId-000000000000", at_least=1)] == [b"kept"]


def test_put_writes_bytes_that_only_start_like_utf_16():
    with Server() as server:
        kinesis = k.client(server)
        kinesis.create_stream(StreamName="bytes", ShardCount=1)
        k.wait_active(kinesis, "bytes")
        command = [binary(), "put", "bytes", "--key", "k", "--endpoint-url", server.endpoint]
        environment = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}
        done = subprocess.run(command, input=b"\xff\xfe\x01\nb\n", env=environment, capture_output=True, timeout=60, check=True)
        assert b"UTF-16" in done.stderr
        assert [it["Data"] for it in k.read_all(kinesis, "bytes", "shardId-000000000000", at_least=2)] == [b"\xff\xfe\x01", b"b"]


def test_a_manifest_with_a_merge_key_keeps_a_number_as_it_is_written(tmp_path):
    (tmp_path / "orders.yaml").write_text(
        "apiVersion: anabranch.dev/v1alpha1\nkind: DataStream\nmetadata: {<<: {labels: {team: shop}}, name: orders}\n"
        "spec: {shards: 1, tags: {version: 1.10}}\n"
    )
    with Server("--manifests", str(tmp_path)) as server:
        kinesis = k.client(server)
        k.eventually(lambda: kinesis.list_streams()["StreamNames"] == ["orders"], what="the stream")
        assert kinesis.list_tags_for_stream(StreamName="orders")["Tags"] == [{"Key": "version", "Value": "1.10"}]
