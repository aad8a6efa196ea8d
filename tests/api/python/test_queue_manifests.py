"""`kind: Queue` in the manifests of a single server."""

from __future__ import annotations

import hashlib
import json
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

from harness import kinesis as k
from harness.console import Console
from harness.server import Server

ARN = f"arn:aws:kinesis:us-east-1:000000000000:queue/{hashlib.md5(b'work').hexdigest()}"


def write(file: Path, **queue: object) -> None:
    objects = [("Queue", "work", {"stream": "orders", **queue}), ("DataStream", "orders", {"streamName": "Orders"})]
    documents = [
        {"apiVersion": "anabranch.dev/v1alpha1", "kind": it[0], "metadata": {"name": it[1]}, "spec": it[2]} for it in objects
    ]
    file.write_text("\n---\n".join(map(json.dumps, documents)))


def test_a_queue_follows_its_manifest_and_keeps_its_records(tmp_path):
    file = tmp_path / "queue.yaml"
    write(file, tags={"team": "shop"})
    with Server("--manifests", str(file), data_dir=tmp_path / "data") as server:
        kinesis = k.client(server)

        def described() -> dict:
            return kinesis.describe_queue(QueueARN=ARN)["QueueDescription"]

        k.eventually(lambda: described()["QueueStatus"] == "ACTIVE", what="the queue is open")
        assert kinesis.list_tags_for_resource(ResourceARN=ARN)["Tags"] == [{"Key": "team", "Value": "shop"}]
        kinesis.put_record(StreamName="Orders", PartitionKey="a", Data=b"waiting")

        write(file, visibilityTimeout="2m", deadLetters={"maxReceiveCount": 2})
        kinesis = k.client(server.restart())
        dead_letters = {"TargetType": "BUILT_IN", "MaxReceiveCount": 2}
        assert described()["QueueAttributes"] == {"VisibilityTimeoutSeconds": 120, "DeadLetterConfiguration": dead_letters}
        assert kinesis.list_tags_for_resource(ResourceARN=ARN)["Tags"] == []
        assert [it["Data"] for it in kinesis.receive_queue_records(QueueARN=ARN)["QueueRecords"]] == [b"waiting"]

        assert server.stop() == 0
        write(file, startingPosition={"type": "TrimHorizon"})
        refused = subprocess.run(server.command(), capture_output=True, text=True, timeout=30)
        assert refused.returncode != 0
        assert "spec.startingPosition is immutable, and the queue has the type Latest" in refused.stderr


def test_the_status_says_when_a_queue_begins_and_the_log_has_no_warning(tmp_path):
    file, start = tmp_path / "queue.yaml", datetime.now(UTC) + timedelta(hours=3, minutes=30)
    write(file, startingPosition={"type": "AtTimestamp", "timestamp": start.isoformat()})
    with Server("--manifests", str(file)) as server:
        k.eventually(lambda: "anabranch_queue_measured{" in server.metrics(), what="a measurement")
        k.eventually(lambda: "begins in 3 h" in str(Console(server).call("ListStreamStatus")), what="the start in the status")
        assert "not measured" not in server.log()


def test_a_queue_that_starts_in_the_future_delivers_no_earlier_record(tmp_path):
    file, start = tmp_path / "queue.yaml", datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=8)
    write(file, startingPosition={"type": "AtTimestamp", "timestamp": start.isoformat()})
    with Server("--manifests", str(file)) as server:
        kinesis = k.client(server)
        k.wait_active(kinesis, "Orders")

        def put_until_active() -> bool:
            status = kinesis.describe_queue(QueueARN=ARN)["QueueDescription"]["QueueStatus"]
            if datetime.now(UTC) < start:
                assert status == "CREATING"
                kinesis.put_record(StreamName="Orders", PartitionKey="a", Data=b"early")
            return status == "ACTIVE"

        k.eventually(put_until_active, what="the queue is open")
        kinesis.put_record(StreamName="Orders", PartitionKey="a", Data=b"late")
        records = kinesis.receive_queue_records(QueueARN=ARN)["QueueRecords"]
        assert records and all(it["ApproximateArrivalTimestamp"] >= start for it in records)
