"""Today's gateway and shard pods serve the volumes and the objects of a cluster that was stopped at the oldest release."""

from __future__ import annotations

import json
import os
import subprocess

import pytest

from cluster import binaries
from cluster.kubectl import Kubectl
from cluster.state import State
from harness import kinesis as k
from harness.clock import needs_faketime
from harness.server import Server, binary
from releases import interface
from releases.archive import unpack
from releases.pods import NAMES, NAMESPACE, Pod, Pods, can_unshare
from releases.stored_pods import api_server

OLDEST = interface.RELEASES[0]
SHARD = "shardId-000000000000"

pytestmark = [
    pytest.mark.nightly,
    needs_faketime,
    pytest.mark.skipif(os.geteuid() != 0 or not can_unshare(), reason="the API server needs root, and a pod a mount namespace"),
]


class Gateway(Server):
    """It has the clock, the host names and the Kubernetes API of `pod`."""

    def __init__(self, pod: Pod):
        super().__init__(env=pod.env, wrapper=pod.wrapper)
        self.pod = pod

    def command(self) -> list[str]:
        command = [*self.wrapper, binary(), "gateway", f"--namespace={NAMESPACE}", "--allow-anonymous"]
        command += [f"--listen=127.0.0.1:{self.port}", f"--admin-listen=127.0.0.1:{self.admin_port}"]
        return [*command, f"--shard-port={self.pod.shard_port}"]


def open_shard(kubectl: Kubectl) -> None:
    """Writes the status that the operator gives an open shard."""
    created = kubectl.get("shard", "expiring-0", f"--namespace={NAMESPACE}")["spec"]["created"]
    status = json.dumps({"status": {"phase": "Open", "openedAt": created, "leader": NAMES[0], "voters": NAMES}})
    kubectl("patch", "shard", "expiring-0", f"--namespace={NAMESPACE}", "--subresource=status", "--type=merge", "-p", status)


def stream_definition(kubectl: Kubectl) -> dict:
    return kubectl.get("crd", "datastreams.anabranch.dev")["spec"]


def test_a_stream_has_its_records_and_accepts_more(tmp_path):
    facts, clock = unpack(OLDEST.name, "pods", tmp_path)
    with api_server(OLDEST.unpack(tmp_path), tmp_path) as port, Pods(tmp_path, tmp_path, clock, port) as pods:
        kubectl = Kubectl(binaries.ensure() / "kubectl", State(tmp_path / "cluster").kubeconfig)
        open_shard(kubectl)
        released = stream_definition(kubectl)
        operator = [f"{binary()}-operator", "apply-crds"]
        subprocess.run(operator, env={"KUBECONFIG": str(kubectl.kubeconfig)}, check=True, timeout=120)
        assert stream_definition(kubectl) != released

        first, second, third = pods.all
        # Of these two, only the first can lead, so its uncommitted entry is kept.
        first.start()
        third.start()
        with Gateway(first) as gateway:
            kinesis = k.client(gateway)
            summary = kinesis.describe_stream_summary(StreamName="expiring")["StreamDescriptionSummary"]
            assert (summary["StreamStatus"], summary["RetentionPeriodHours"], summary["OpenShardCount"]) == ("ACTIVE", 24, 1)
            put = kinesis.put_record(StreamName="expiring", PartitionKey="key", Data=b"new")
            second.start()
            labels = (b"hour-10", b"hour-25", b"committed", b"uncommitted")
            expected = [label * count for label in labels for count in (1, 100)] + [b"new"]
            records = k.read_all(kinesis, "expiring", SHARD, at_least=len(expected))
        assert [record["Data"] for record in records] == expected
        assert records[-1]["SequenceNumber"] == put["SequenceNumber"]
        assert [pod.identity()["disk"] for pod in pods.all] == [identity["disk"] for identity in facts["identities"]]
