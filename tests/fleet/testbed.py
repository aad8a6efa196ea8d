"""Sets up the installation. All of its processes and addresses are in the network namespace of the API server."""

from __future__ import annotations

import base64
import ipaddress
import math
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

from cluster import binaries, certificates, network, processes
from cluster.provisioner import Api
from dashboards.installation import NAMESPACE, ROOT, ApiServer
from fleet.container import Container
from fleet.nodes import Nodes
from fleet.observers import Lease, Shards
from fleet.shard_pods import ShardPods
from fleet.watches import Watches
from harness import kinesis
from harness.waiting import eventually

CHART = ROOT / "charts" / "anabranch"
OBJECTS = f"/apis/anabranch.dev/v1alpha1/namespaces/{NAMESPACE}"
POOL = f"{OBJECTS}/shardpools/shared"
FACTOR = 3
#: 10,000 shards fill the default slots of 300 pods exactly, and no split would fit.
SPARE_SLOTS = 10
PROGRESS_SECONDS = 10
#: The fleet is at rest when no Shard has changed for this long.
QUIET_SECONDS = 10


@dataclass(frozen=True)
class Size:
    pods: int
    shards: int
    streams: int


class Testbed:
    def __init__(self, server: ApiServer, size: Size, timeout: float):
        self.size = size
        self.api = Api(server.state.kubeconfig)
        self.lease = Lease()
        self._server = server
        self._timeout = timeout
        self._began = time.monotonic()
        self._watches = Watches(self.api)
        self._containers: list[Container] = []
        self._addresses = map(str, ipaddress.ip_network(server.state.addresses.pods).hosts())

    def start(self, stand_ins: Path, cleanup: ExitStack) -> None:
        """Starts all processes. The shard pods follow in the background."""
        state = self._server.state
        self.say("installing the chart")
        # Any address of a pod can then be bound in the namespace.
        route = ("ip", "route", "add", "local", state.addresses.pods, "dev", "lo")
        subprocess.run(network.inside(network.switch_namespace(state), *route), check=True)
        self._start_controllers()
        self._install_chart()
        self.operator = self._run("operator")
        self.gateway = self._run("gateway")
        self.shard_pods = ShardPods(state, stand_ins, self.gateway.volume("internal-tls"))
        cleanup.callback(self.shard_pods.kill)
        cleanup.callback(self._watches.stop)

        self.nodes = Nodes(self.api, self.size.pods, self._addresses, self.shard_pods)
        self.shards = Shards(self.nodes.pod_zones)
        self._watches.follow(f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases", self.lease.on_change)
        self._watches.follow(f"/api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims", self.nodes.on_claim)
        self._watches.follow(f"/api/v1/namespaces/{NAMESPACE}/pods", self.nodes.on_pod)
        self._watches.follow(f"{OBJECTS}/shards", self.shards.on_change)
        self.say(f"registering {self.size.pods} nodes")
        self.nodes.register()

    def fill(self) -> None:
        """Creates the streams, and returns when the fleet is at rest."""
        size = self.size
        self.wait("pods to become ready", lambda: size.pods - self.api.call("GET", POOL).get("status", {}).get("readyPods", 0))
        names = [f"stream-{index}" for index in range(size.streams)]
        for index, name in enumerate(names):
            shards = len(range(index, size.shards, size.streams))
            autoscaling = {"minShards": shards, "maxShards": 2 * shards + 8}
            spec = {"pool": "shared", "replication": {"factor": FACTOR}, "autoscaling": autoscaling}
            stream = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": {"name": name}, "spec": spec}
            self.api.call("POST", f"{OBJECTS}/datastreams", stream)
        self.wait("shards to open", lambda: size.shards - len(self.shards.open()))
        self.settle()
        self._check_gateway(names)

    def settle(self) -> None:
        def changes() -> int:
            before = self.shards.changes
            time.sleep(QUIET_SECONDS)
            return self.shards.changes - before

        self.wait("leaders to reach their pods", self.displaced_leaders)
        self.wait(f"changes of Shards in {QUIET_SECONDS} s to end", changes)

    def displaced_leaders(self) -> int:
        leaders = self.shard_pods.call("leaders")
        return sum(leaders.get(shard.uid) != shard.replicas[0] for shard in self.shards.open())

    def wait(self, what: str, remaining: Callable[[], int], pause: float = 1) -> None:
        """Waits until nothing remains, and prints the progress."""
        printed_at = -math.inf

        def is_done() -> bool:
            nonlocal printed_at
            self._watches.check()
            for container in self._containers:
                container.pid()
            count = remaining()
            if count > 0 and time.monotonic() >= printed_at + PROGRESS_SECONDS:
                printed_at = time.monotonic()
                self.say(f"waiting for {count:,} {what}")
            return count <= 0

        eventually(is_done, seconds=self._timeout, what=f"the wait for {what}", pause=pause)

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self._began:5.0f} s  {text}", flush=True)

    def _start_controllers(self) -> None:
        state = self._server.state
        commands = {
            certificates.SCHEDULER: ["kube-scheduler"],
            certificates.CONTROLLER_MANAGER: [
                "kube-controller-manager",
                "--use-service-account-credentials",
                # The nodes send no heartbeats.
                "--controllers=*,-node-lifecycle-controller",
            ],
        }
        # With the default rate limits, the pods would take minutes to start.
        shared = ("--leader-elect=false", "--secure-port=0", "--kube-api-qps=200", "--kube-api-burst=200")
        for user, (name, *flags) in commands.items():
            command = (binaries.ensure() / name, f"--kubeconfig={certificates.kubeconfig(state, user)}", *flags, *shared)
            processes.start(state, name, network.inside(network.switch_namespace(state), *command))

    def _install_chart(self) -> None:
        state = self._server.state
        self._server.kubectl("create", "namespace", NAMESPACE)
        # The gateway needs a certificate to start. No client sees it.
        certificate = (f"--cert={state.key('api-server.crt')}", f"--key={state.key('api-server.key')}")
        self._server.kubectl("create", "secret", "tls", "anabranch-tls", f"--namespace={NAMESPACE}", *certificate)
        values = {
            "pool.minReplicas": self.size.pods,
            "pool.maxReplicas": self.size.pods,
            "pool.shardsPerPod": max(100, math.ceil(FACTOR * self.size.shards / self.size.pods) + SPARE_SLOTS),
        }
        command = [binaries.helm(), "install", "anabranch", CHART, "--skip-crds", "--no-hooks"]
        command += [f"--kubeconfig={state.kubeconfig}", f"--namespace={NAMESPACE}", f"--values={CHART}/values-production.yaml"]
        command += [f"--set={name}={value}" for name, value in values.items()]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=self._timeout)

    def _run(self, component: str) -> Container:
        container = Container(self._server, component, next(self._addresses))
        self.wait(f"{component} to get its volumes", lambda: int(not container.mount_volumes()))
        container.start()
        self._containers.append(container)
        return container

    def _check_gateway(self, streams: list[str]) -> None:
        """The figures of a gateway that does not follow the catalog would mean nothing."""
        secret = self.api.call("GET", f"/api/v1/namespaces/{NAMESPACE}/secrets/anabranch-credentials")
        key = {name: base64.b64decode(value).decode() for name, value in secret["data"].items()}
        gateway = SimpleNamespace(endpoint=f"http://{self.gateway.address}:4567")
        client = kinesis.client(gateway, access_key=key["accessKeyId"], secret_key=key["secretAccessKey"], proxies={})
        listed = 0
        for stream in streams:
            page = client.list_shards(StreamName=stream)
            listed += len(page["Shards"])
            while "NextToken" in page:
                page = client.list_shards(NextToken=page["NextToken"])
                listed += len(page["Shards"])
        if listed < self.size.shards:
            raise RuntimeError(f"the gateway lists only {listed} shards")
        self.say(f"the gateway lists {listed:,} shards")
