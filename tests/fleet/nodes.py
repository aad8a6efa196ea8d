"""Stands in for the kubelets and the storage of three zones. Kubernetes itself creates, schedules and publishes the pods."""

from __future__ import annotations

import time
import urllib.error
from collections.abc import Iterator
from dataclasses import dataclass
from http import HTTPStatus

from cluster.provisioner import Api
from cluster.state import Node
from fleet.shard_pods import ShardPods

ZONE = "topology.kubernetes.io/zone"
PROVISIONER = "anabranch.dev/fleet"
RESOURCES = {"cpu": "16", "memory": "64Gi", "pods": "110"}


@dataclass(frozen=True)
class RunningPod:
    uid: str
    address: str
    started_at: float


class Nodes:
    def __init__(self, api: Api, count: int, addresses: Iterator[str], shard_pods: ShardPods):
        self._api = api
        self._addresses = addresses
        self._shard_pods = shard_pods
        self._zones = {node.name: node.zone for node in map(Node, range(1, count + 1))}
        #: The shard pods, by name.
        self.running: dict[str, RunningPod] = {}
        self.pod_zones: dict[str, str] = {}
        #: All other pods start at once.
        self.start_seconds: dict[str, float] = {}

    def register(self) -> None:
        for name, zone in self._zones.items():
            labels = {ZONE: zone, "kubernetes.io/hostname": name, "kubernetes.io/os": "linux"}
            status = {"capacity": RESOURCES, "allocatable": RESOURCES, "conditions": [{"type": "Ready", "status": "True"}]}
            self._api.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": status})
            # Admission taints a new node as not ready, and the controller that would remove the taint is off.
            self._api.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": None}})
        storage_class = {
            "metadata": {"name": "zonal", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": PROVISIONER,
            "volumeBindingMode": "WaitForFirstConsumer",
        }
        self._api.call("POST", "/apis/storage.k8s.io/v1/storageclasses", storage_class)

    def on_claim(self, name: str, claim: dict | None) -> None:
        """Provisions a volume in the zone of the node that the scheduler has chosen."""
        node = claim and claim["metadata"].get("annotations", {}).get("volume.kubernetes.io/selected-node")
        if not node or claim["spec"].get("volumeName"):
            return
        in_zone = {"matchExpressions": [{"key": ZONE, "operator": "In", "values": [self._zones[node]]}]}
        spec = {
            "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
            "storageClassName": claim["spec"]["storageClassName"],
            "accessModes": claim["spec"]["accessModes"],
            "capacity": claim["spec"]["resources"]["requests"],
            "local": {"path": f"/volumes/{name}"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [in_zone]}},
        }
        self._write("POST", "/api/v1/persistentvolumes", {"metadata": {"name": f"pvc-{claim['metadata']['uid']}"}, "spec": spec})

    def on_pod(self, name: str, pod: dict | None) -> None:
        is_deleted = pod is None or "deletionTimestamp" in pod["metadata"]
        if name in self.running and (is_deleted or self.running[name].uid != pod["metadata"]["uid"]):
            del self.running[name]
            self._shard_pods.call("stop", pod=name)
        if pod is None or "nodeName" not in pod["spec"]:
            return
        path = f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{name}"
        if is_deleted:
            self._write("DELETE", path, {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}})
        elif pod["status"]["phase"] == "Pending":
            is_shard_pod = pod["metadata"]["labels"]["app.kubernetes.io/component"] == "shard"
            address = self._start(name, pod) if is_shard_pod else next(self._addresses)
            self._write("PATCH", f"{path}/status", {"status": ready_status(pod, address)})

    def _start(self, name: str, pod: dict) -> str:
        """Returns the address of the shard pod. Each restart gets a new one, as in a real cluster."""
        if name not in self.running:
            time.sleep(self.start_seconds.get(name, 0))
            address = next(self._addresses)
            port = next(it["containerPort"] for it in pod["spec"]["containers"][0]["ports"] if it["name"] == "shard")
            self.pod_zones[name] = self._zones[pod["spec"]["nodeName"]]
            self._shard_pods.call("start", pod=name, zone=self.pod_zones[name], address=f"{address}:{port}")
            self.running[name] = RunningPod(pod["metadata"]["uid"], address, time.monotonic())
        return self.running[name].address

    def _write(self, method: str, path: str, body: dict) -> None:
        """An event can be older than an earlier write, which has then done the work."""
        try:
            self._api.call(method, path, body)
        except urllib.error.HTTPError as error:
            if error.code not in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
                raise


def ready_status(pod: dict, address: str) -> dict:
    now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    conditions = ("PodScheduled", "Initialized", "ContainersReady", "Ready")
    running = {"ready": True, "started": True, "restartCount": 0, "state": {"running": {"startedAt": now}}}
    return {
        "phase": "Running",
        "startTime": now,
        "podIP": address,
        "podIPs": [{"ip": address}],
        "conditions": [{"type": kind, "status": "True", "lastTransitionTime": now} for kind in conditions],
        "containerStatuses": [{"name": it["name"], "image": it["image"], **running} for it in pod["spec"]["containers"]],
    }
