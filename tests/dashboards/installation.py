"""Anabranch as in a cluster, without nodes: a real API server, and every process of an installation on this machine."""

from __future__ import annotations

import json
import os
import shutil
import tempfile
from pathlib import Path

import pytest

from cluster import binaries, certificates, control_plane, lifecycle, network, processes
from cluster.kubectl import Kubectl, KubectlError
from cluster.state import State
from harness.server import binary, free_port

ROOT = Path(__file__).resolve().parent.parent.parent
NAMESPACE = "kinesis"

#: The pool of the shard pods. Their addresses are what Kubernetes would write when the pods run.
POOL = """
apiVersion: anabranch.dev/v1alpha1
kind: ShardPool
metadata: {{name: shared}}
spec: {{replicas: {replicas}, shardsPerPod: 100, storage: {{size: 1Gi}}}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  name: shared-shards
  labels: {{app.kubernetes.io/name: anabranch, app.kubernetes.io/component: shard}}
addressType: {family}
endpoints: {endpoints}
ports: [{{name: shard, port: {port}}}]
"""


class ApiServer:
    """With the custom resource definitions. At the end of the block, it ends all processes of its installations."""

    def __enter__(self) -> ApiServer:
        if os.geteuid() != 0:
            pytest.fail("an API server of the tests' own needs root")
        self.directory = Path(tempfile.mkdtemp(prefix="anabranch-installation-"))
        self.state = State(self.directory / "state")
        try:
            self._start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def _start(self) -> None:
        programs = binaries.ensure()
        self.state.create(network.claim_number(), 0)
        network.up(self.state)
        certificates.create(self.state)
        control_plane.start_etcd(self.state, programs)
        control_plane.start_api(self.state, programs)
        self.kubectl = Kubectl(programs / "kubectl", self.state.kubeconfig)
        lifecycle.wait_for_api(self.state, self.kubectl)
        self.kubectl("apply", "--server-side", "--filename", ROOT / "crds" / "yaml")
        self.kubectl.until_established("crd", "--all")

    def __exit__(self, *_: object) -> None:
        if self.state.exists:
            for name in processes.recorded(self.state):
                processes.kill(self.state, name)
            network.down(self.state)
        shutil.rmtree(self.directory)


class Installation:
    """The operator, shard pods, one gateway and one worker."""

    def __init__(self, api: ApiServer, namespace: str = NAMESPACE, pods: int = 1, family: str = "IPv4"):
        self.api, self.kubectl, self.namespace = api, api.kubectl, namespace
        self.port, self.shard_port = free_port(), free_port()
        self.family, self.loopback = family, {"IPv4": "127.0.0.1", "IPv6": "[::1]"}[family]
        self.endpoint = f"http://{self.loopback}:{self.port}"
        prefix = {"IPv4": "10.{}.254.", "IPv6": "fd00:a{}::"}[family].format(api.state.addresses.number)
        #: The address of each shard pod.
        self.pods = {f"shared-shards-{index}": f"{prefix}{index + 1}" for index in range(pods)}
        #: More variables for all processes.
        self.environment: dict[str, str] = {}
        #: The admin port of each process.
        self.admin_ports = {name: free_port() for name in ("operator", *self.pods, "gateway", "worker")}

    def start(self, prometheus: str) -> None:
        """`prometheus` is the URL of the one that the autoscaler asks, or empty."""
        self.kubectl("create", "namespace", self.namespace)
        endpoints = [{"addresses": [address], "hostname": pod} for pod, address in self.pods.items()]
        self.apply(
            POOL.format(replicas=len(self.pods), endpoints=json.dumps(endpoints), port=self.shard_port, family=self.family)
        )
        self.start_operator(prometheus)
        for pod, address in self.pods.items():
            network.add_host_address(self.api.state, address)
            self.start_pod(pod)
        self.start_gateway("--allow-anonymous")
        self.start_worker()

    def start_worker(self) -> None:
        self._start("worker", "worker", "--pod-name=worker", f"--endpoint-url={self.endpoint}")

    def start_gateway(self, access: str) -> None:
        """Replaces a running one. `access` is the flag that says who may call it."""
        self.kill("gateway")
        new_streams = ("--default-pool=shared", "--default-replication-factor=1")
        port = f"--shard-port={self.shard_port}"
        self._start("gateway", "gateway", f"--listen={self.loopback}:{self.port}", access, port, *new_streams)

    def start_operator(self, prometheus: str) -> None:
        """Replaces a running one."""
        self.kill("operator")
        autoscaler = (f"--prometheus-url={prometheus}", "--autoscaling-interval=1")
        self._start("operator", "--pod-name=operator", "--shard-image=none", f"--shard-port={self.shard_port}", *autoscaler)

    def data_directory(self, pod: str) -> Path:
        return self.api.directory / self.namespace / pod

    def start_pod(self, pod: str, port_of_peers: int | None = None) -> None:
        data = self.data_directory(pod)
        host = f"[{self.pods[pod]}]" if self.family == "IPv6" else self.pods[pod]
        ports = (f"--listen={host}:{self.shard_port}", f"--shard-port={port_of_peers or self.shard_port}")
        self._start(pod, "shard", f"--pod-name={pod}", f"--data-dir={data}", *ports)

    def _start(self, name: str, *arguments: str) -> None:
        program = f"{binary()}-operator" if name == "operator" else binary()
        shared = (f"--namespace={self.namespace}", f"--admin-listen={self.loopback}:{self.admin_ports[name]}")
        environment = {"KUBECONFIG": str(self.api.state.kubeconfig), **self.environment}
        processes.start(self.api.state, self._process(name), [program, *arguments, *shared], environment)

    def _process(self, name: str) -> str:
        return f"{self.namespace}-{name}"

    def pid(self, name: str) -> int | None:
        return processes.pid(self.api.state, self._process(name))

    def kill(self, name: str) -> None:
        processes.kill(self.api.state, self._process(name))

    def apply(self, manifest: str) -> None:
        self.kubectl.apply(manifest, "--namespace", self.namespace)

    def wait_ready(self, *objects: str) -> None:
        try:
            self.kubectl("wait", "--for=condition=Ready", "--timeout=60s", f"--namespace={self.namespace}", *objects)
        except KubectlError:
            print(self.log_tail())
            raise

    def log_tail(self, lines: int = 30) -> str:
        logs = {name: self.api.state.log(self._process(name)) for name in self.admin_ports}
        tails = [f"--- {name}\n" + "\n".join(log.read_text().splitlines()[-lines:]) for name, log in logs.items() if log.exists()]
        return "\n".join(tails)
