"""The lag of a consumer reaches the autoscaler, in the operator and in a single server."""

from __future__ import annotations

import json
import time

from dashboards.installation import NAMESPACE, ApiServer, Installation
from dashboards.traffic import CONSUMER, STREAM, Traffic
from harness import kinesis as k
from harness.console import Console
from harness.server import Server
from harness.traffic import Producer, spread

BEHAVIOR = {"scaleDown": {"stabilizationWindowSeconds": 60}}
SPEC = {"shards": 4, "autoscaling": {"minShards": 1, "maxShards": 4, "behavior": BEHAVIOR}}
MANIFEST = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": {"name": STREAM}, "spec": SPEC}
HOLD = f"while the lag of {CONSUMER} grows"


def assert_a_stuck_consumer_holds_merges(server, status) -> None:
    def is_held() -> bool:
        time.sleep(1)
        return HOLD in json.dumps(status())

    kinesis = k.client(server)
    Traffic(server).add_leases()
    with Producer(kinesis, STREAM, 10, keys=spread()):
        k.eventually(is_held, seconds=200, what=f"a status that says '{HOLD}'")
    assert len(k.open_shards(kinesis, STREAM)) == SPEC["shards"]


def test_in_a_single_server(tmp_path) -> None:
    (tmp_path / "stream.yaml").write_text(json.dumps(MANIFEST))
    with Server(f"--manifests={tmp_path}", limits=True) as server:
        console = Console(server)
        assert_a_stuck_consumer_holds_merges(server, lambda: console.call("DescribeStreamStatus", StreamName=STREAM))


def test_in_the_operator() -> None:
    with ApiServer() as api:
        installation = Installation(api)
        installation.start("")
        installation.apply(json.dumps({**MANIFEST, "spec": {**SPEC, "pool": "shared", "replication": {"factor": 1}}}))
        installation.wait_ready(f"datastream/{STREAM}")
        assert_a_stuck_consumer_holds_merges(installation, lambda: api.kubectl.get("datastream", STREAM, "-n", NAMESPACE))
