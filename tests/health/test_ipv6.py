"""All processes of an installation listen only on IPv6 addresses, and connect with TLS. Only the Kubernetes API has IPv4."""

import json

from dashboards.installation import ApiServer, Installation
from e2e.test_internal_tls import Authority
from harness import kinesis as k
from health.test_health import create_stream, says, shards


def test_a_replicated_stream_and_a_pipe_survive_the_loss_of_a_leader(tmp_path):
    Authority(tmp_path).sign()
    with ApiServer() as api:
        installation = Installation(api, pods=3, family="IPv6")
        installation.environment = {"ANABRANCH_INTERNAL_TLS_DIR": str(tmp_path)}
        installation.start("")
        create_stream(installation, "orders", 1, 3)
        create_stream(installation, "copy", 1, 3)
        kinesis = k.client(installation, retries={"total_max_attempts": 10})

        def read(stream):
            first = kinesis.get_shard_iterator(
                StreamName=stream, ShardId="shardId-000000000000", ShardIteratorType="TRIM_HORIZON"
            )
            return {record["Data"] for record in kinesis.get_records(ShardIterator=first["ShardIterator"])["Records"]}

        spec = {"stream": "orders", "to": {"stream": {"name": "copy"}}}
        installation.apply(
            json.dumps({"apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": {"name": "copy"}, "spec": spec})
        )
        kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"before")
        k.eventually(lambda: read("copy") == {b"before"}, seconds=60, what="the pipe delivers")

        leader = shards(installation)[0]["status"]["leader"]
        installation.kill(leader)
        assert f"{leader} is unreachable" in says(installation, "Degraded", "True")
        kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"after")
        assert read("orders") == {b"before", b"after"}
        installation.start_pod(leader)
        says(installation, "Degraded", "False")
        k.eventually(lambda: read("copy") == {b"before", b"after"}, seconds=60, what="the pipe continues")
