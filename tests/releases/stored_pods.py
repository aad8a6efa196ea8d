"""What three shard pods store for an archive. Needs root: the pods learn retention periods from a real API server.

| Shard | Its Raft state |
|---|---|
| 0 | Trimmed, so it has a snapshot and a purge point. pool-0 has an uncommitted entry, and pool-2 lacks a committed one |
| 1 | Closed, after two transfers of its leadership |
| 2, 3 | Its children: one is open and has encrypted records, one awaits its activation |
| 4 | Created on one pod. Two more replicas have joined |
| 5 | Not created yet. pool-0 has accepted its initial members. Archives have this from 0.4.0 on |
"""

from __future__ import annotations

import base64
import contextlib
import datetime
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

from cluster import binaries, certificates, control_plane, lifecycle, network, processes
from cluster.kubectl import Kubectl
from cluster.state import State
from harness.kinesis import MAX_HASH_KEY, eventually
from harness.server import free_port
from releases.archive import HOUR, START, FixedClock, pack
from releases.pods import NAMES, NAMESPACE, Pods, shard

SHARDS = range(5)
AGREED_SHARD = 5
BALLOT = 7


@contextlib.contextmanager
def api_server(source: Path, scratch: Path) -> Iterator[int]:
    """An API server without nodes that has the stream `expiring`. Yields the port of a proxy without TLS, whose certificates
    would not be valid at the time of the archive."""
    programs, state, port = binaries.ensure(), State(scratch / "cluster"), free_port()
    with contextlib.ExitStack() as stack:
        state.create(network.claim_number(), 0)
        stack.callback(network.down, state)
        stack.callback(lambda: [processes.kill(state, name) for name in processes.recorded(state)])
        network.up(state)
        certificates.create(state)
        control_plane.start_etcd(state, programs)
        control_plane.start_api(state, programs)
        kubectl = Kubectl(programs / "kubectl", state.kubeconfig)
        lifecycle.wait_for_api(state, kubectl)
        create_stream(kubectl, source)
        # Not for EndpointSlices, which cannot have loopback addresses: the pods keep using DNS names.
        resources = "--resource=*.anabranch.dev,configmaps"
        kubectl("create", "clusterrole", "pods", "--verb=get,list,watch", resources)
        kubectl("create", "clusterrolebinding", "pods", "--clusterrole=pods", "--user=pods")
        command = [str(kubectl.program), f"--kubeconfig={state.kubeconfig}", "--as=pods", "proxy", f"--port={port}"]
        proxy = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
        stack.callback(proxy.kill)
        yield port


def create_stream(kubectl: Kubectl, source: Path) -> None:
    """The objects that the operator would write."""
    kubectl("apply", "--server-side", "--filename", source / "charts/anabranch/crds")
    kubectl.until_established("crd", "--all")
    kubectl("create", "namespace", NAMESPACE)
    created, uid = datetime.datetime.fromtimestamp(START, datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.000Z"), "ab" * 16
    spec = {"stream": "expiring", "streamName": "expiring", "streamUid": uid, "pool": "pool", "replicas": NAMES}
    spec |= {"shardId": "shardId-000000000000", "uid": shard(0)["uid"].hex(), "created": created}
    spec |= {"hashKeyRange": {"start": "0", "end": str(MAX_HASH_KEY)}}
    for kind, name, body in (("DataStream", "expiring", {"shards": 1}), ("Shard", "expiring-0", spec)):
        metadata = {"name": name, "namespace": NAMESPACE}
        kubectl.apply(json.dumps({"apiVersion": "anabranch.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": body}))
    status = json.dumps({"status": {"streamUid": uid, "phase": "Active", "streamCreationTimestamp": created}})
    kubectl("patch", "datastream", "expiring", f"--namespace={NAMESPACE}", "--subresource=status", "--type=merge", "-p", status)


def create_shards(pods: Pods) -> None:
    members = [pod.replica() for pod in pods.all]
    for pod in pods.all:
        for number in SHARDS[:4]:
            pod.create(shard(number, initial_members=members))
        joining = shard(4, initial_members=members[:1], is_joining=pod is not pods.all[0])
        pod.create(joining)
    for number in (0, 1, 4):
        for label in ("first", "second"):
            pods.append(number, label)
    pods.make_all_voters(4)
    for index in (1, 2):
        lead(pods, 1, index)
        pods.append(1, f"leader-{index}")
    pods.at_leader(lambda pod: pod.execute("close", shard=shard(1), epoch=1, children=[2, 3]))
    floor_ms = pods.at_leader(lambda pod: pod.call("Facts", shard=shard(1))).facts.last_arrival_ms
    pods.at_leader(lambda pod: pod.execute("activate", shard=shard(2), epoch=1, floor_ms=floor_ms))


def lead(pods: Pods, number: int, index: int) -> None:
    target = pods.all[index]

    def leads() -> bool:
        if target.call("Facts", shard=shard(number)).facts.leader == target.name:
            return True
        pods.at_leader(lambda pod: pod.call("TransferLeadership", shard=shard(number), transfer_target=target.replica()))
        return False

    eventually(leads, what=f"{target.name} leads")


def write(release: str, folder: Path, scratch: Path, source: Path) -> None:
    """Runs the pods three times in 25 hours. The last run is killed, so its writes are not flushed."""
    (folder / "keys.yaml").write_text(f"default: {base64.b64encode(bytes(range(32))).decode()}\n")
    clock = FixedClock(scratch / "clock", START)
    with api_server(source, scratch) as port, Pods(folder, scratch, clock, port) as pods:
        first, second, third = pods.all
        for pod in pods.all:
            pod.env = pod.env | {"ANABRANCH_TRUST_CLOCK": "true"}
        for hour in (0, 10, 25):
            for pod in pods.all:
                assert pod.stop() == 0
            clock.move_to(START + hour * HOUR)
            for pod in pods.all:
                pod.start()
            if hour == 0:
                create_shards(pods)
            for number, key_id in ((0, ""), (2, "alias/aws/kinesis"), (4, "")):
                pods.append(number, f"hour-{hour}", key_id)
        eventually(lambda: all("trimmed expired records" in pod.log() for pod in pods.all), what="a trim on each pod")
        lead(pods, 0, 0)
        agreed = shard(AGREED_SHARD, initial_members=[pod.replica() for pod in pods.all])
        for step in ("PROMISE", "ACCEPT"):
            assert first.creation_step(step, BALLOT, agreed).is_granted
        identities = [pod.identity() for pod in pods.all]
        for number in SHARDS:
            eventually(lambda n=number: (it := first.state(n)) and it == second.state(n) == third.state(n), what="equal replicas")
        third.kill()
        pods.append(0, "committed")
        states = [first.state(number) for number in SHARDS]
        second.kill()
        assert not first.append(0, "uncommitted", seconds=2).HasField("appended")
        first.kill()
        for pod in pods.all:
            has_entry = any(b"uncommitted" in file.read_bytes() for file in pod.data_dir.rglob("*") if file.is_file())
            assert has_entry == (pod is first), f"the uncommitted entry on {pod.name}"
    pack(release, "pods", folder, {"identities": identities, "states": states, "agreed": agreed["initial_members"]}, clock)
