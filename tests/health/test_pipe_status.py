"""A `Pipe` is not ready without a worker, and starts at its creation with `from: Latest`."""

import json

import pytest

from dashboards.installation import ApiServer, Installation
from harness import kinesis as k
from health.test_health import condition, create_stream, get


@pytest.mark.nightly
def test_a_pipe_without_a_worker_is_not_ready_and_loses_no_record():
    with ApiServer() as api:
        installation = Installation(api)
        installation.start("")
        for stream in ("orders", "copy"):
            create_stream(installation, stream, 1, 1)
        kinesis = k.client(installation, retries={"total_max_attempts": 10})

        def apply(name: str, **spec) -> None:
            spec |= {"stream": "orders", "to": {"stream": {"name": "copy"}}}
            pipe = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": {"name": name}, "spec": spec}
            installation.apply(json.dumps(pipe))

        ready = lambda: condition(installation, "Ready", "pipe/first").get("status")  # noqa: E731
        apply("first")
        k.eventually(lambda: ready() == "True", seconds=60, what="the start of the pipe")
        installation.kill("worker")
        apply("latest", **{"from": "Latest"})
        kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"waits")
        k.eventually(lambda: ready() == "False", seconds=150, what="the condition of the operator")
        assert get(installation, "pipe/first")["status"]["state"].startswith("no worker runs this pipe")
        installation.start_worker()
        assert len(k.read_all(kinesis, "copy", "shardId-000000000000", at_least=2)) == 2
        k.eventually(lambda: ready() == "True", what="the condition of the worker")
