"""Runs the container of one of the chart's Deployments as a process, with its flags, variables, volumes and service account."""

from __future__ import annotations

import base64
import http.client
import json
import re
import time
from contextlib import closing, suppress
from pathlib import Path

from cluster import network, processes
from dashboards.installation import NAMESPACE, ApiServer
from harness.server import binary

MIB = 2**20


class Container:
    """Only the paths of the volumes and the listening address differ from those of the pod."""

    def __init__(self, server: ApiServer, component: str, address: str):
        self.name = component
        self.address = address
        self._server = server
        self._root = server.directory / component
        self._pod = self._get("deployment", f"anabranch-{component}")["spec"]["template"]["spec"]
        self._spec = self._pod["containers"][0]

    def volume(self, name: str) -> Path:
        return self._root / name

    def mount_volumes(self) -> bool:
        """Returns False while a Secret or a ConfigMap lacks a key. A kubelet waits for it too."""
        for volume in self._pod["volumes"]:
            folder = self.volume(volume["name"])
            folder.mkdir(parents=True, exist_ok=True)
            for source in volume.get("projected", {}).get("sources", [volume]):
                if reference := source.get("secret"):
                    data = self._get("secret", reference.get("secretName") or reference["name"]).get("data", {})
                    files = {key: base64.b64decode(value) for key, value in data.items()}
                elif reference := source.get("configMap"):
                    data = self._get("configmap", reference["name"]).get("data", {})
                    files = {key: value.encode() for key, value in data.items()}
                else:
                    continue
                for item in reference.get("items") or [{"key": key, "path": key} for key in files]:
                    if item["key"] not in files:
                        return False
                    (folder / item["path"]).write_bytes(files[item["key"]])
        return True

    def start(self) -> None:
        state = self._server.state
        environment = {it["name"]: self._localized(it.get("value", "")) for it in self._spec["env"]}
        environment |= {"POD_NAME": self.name, "KUBECONFIG": str(self._kubeconfig())}
        program = Path(binary()).with_name(self._spec["command"][0])
        command = network.inside(network.switch_namespace(state), program, *map(self._localized, self._spec["args"]))
        processes.start(state, self.name, command, environment)

    def pid(self) -> int:
        found = processes.pid(self._server.state, self.name)
        if found is None:
            raise RuntimeError(f"the {self.name} has exited")
        return found

    def cpu_seconds(self) -> float:
        # Linux encodes the clock of `clock_getcpuclockid` like this. It counts nanoseconds, and /proc counts 10 ms.
        return time.clock_gettime((~self.pid() << 3) | 2)

    def peak_mib(self) -> float:
        """Includes the current files of the volumes in memory, which count towards the limit of a container."""
        resident_kib = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.pid()}/status").read_text())[1])
        in_memory = [it["name"] for it in self._pod["volumes"] if it.get("emptyDir", {}).get("medium") == "Memory"]
        size = resident_kib * 1024
        for file in (file for name in in_memory for file in self.volume(name).rglob("*")):
            # The process replaces its files through temporary ones.
            with suppress(FileNotFoundError):
                size += file.stat().st_size
        return size / MIB

    def limit_mib(self) -> int:
        limit = self._spec["resources"]["limits"]["memory"]
        return int(limit[:-2]) * {"Mi": 1, "Gi": 1024}[limit[-2:]]

    def metrics(self) -> str:
        port = next(it["containerPort"] for it in self._spec["ports"] if it["name"] == "admin")
        with closing(http.client.HTTPConnection(self.address, port, timeout=60)) as connection:
            connection.request("GET", "/metrics")
            return connection.getresponse().read().decode()

    def _localized(self, text: str) -> str:
        for mount in self._spec["volumeMounts"]:
            text = text.replace(mount["mountPath"], str(self.volume(mount["name"])))
        return re.sub(r"listen=.*:", f"listen={self.address}:", text)

    def _kubeconfig(self) -> Path:
        request = ("create", "token", self._pod["serviceAccountName"], f"--namespace={NAMESPACE}", "--duration=24h")
        settings = json.loads(self._server.state.kubeconfig.read_text())
        settings["users"][0]["user"]["token"] = self._server.kubectl(*request).strip()
        path = self._root / "kubeconfig"
        path.write_text(json.dumps(settings))
        return path

    def _get(self, kind: str, name: str) -> dict:
        return self._server.kubectl.get(kind, name, f"--namespace={NAMESPACE}")
