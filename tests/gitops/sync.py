"""Syncs a copy of examples/gitops with Helm and kubectl, in the steps that Argo CD takes."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import yaml

from cluster import binaries
from e2e.installation import Installation
from harness.waiting import eventually

SERVER_SIDE = ("--server-side", "--force-conflicts", "--field-manager=argocd-controller", "--filename=-")
#: `kubectl diff` reads an object, and then applies it as a dry run. This line shows that someone wrote it in between.
CONCURRENT_WRITE = re.compile(r"^\+  resourceVersion:", re.MULTILINE)


def annotation(manifest: dict, name: str) -> str:
    return (manifest["metadata"].get("annotations") or {}).get(name, "")


def identity(manifest: dict) -> str:
    return f"{manifest['kind']}/{manifest['metadata']['name']}"


@dataclass
class Sync:
    installation: Installation
    repository: Path
    #: Chart values on top of those of the repository.
    values: tuple[str, ...]
    rounds: int = 0
    #: The manifests of each application.
    _desired: dict[str, list[dict]] = field(default_factory=dict)

    def chart(self, checkout: Path) -> None:
        """Moves the application `anabranch` to the version of the project in `checkout`."""
        application = self._application("anabranch")
        source, values = application["sources"]
        chart = checkout / source["path"]
        files = [chart / file.replace(f"${values['ref']}", str(self.repository)) for file in source["helm"]["valueFiles"]]
        command = [binaries.helm(), "template", "anabranch", chart, "--namespace", application["destination"]["namespace"]]
        command += [f"--include-crds={not source['helm']['skipCrds']}", *(f"--values={file}" for file in files)]
        rendered = subprocess.check_output([*command, "--set", ",".join(self.values)], text=True, timeout=120)
        manifests = list(filter(None, yaml.safe_load_all(rendered)))
        self._run_hooks([it for it in manifests if annotation(it, "helm.sh/hook") == "pre-upgrade"])
        self._change("anabranch", [it for it in manifests if not annotation(it, "helm.sh/hook")])

    def streams(self) -> None:
        """Takes the changed files of the application `streams`."""
        rendered = self.installation.cluster.kubectl(
            "kustomize", self.repository / self._application("streams")["source"]["path"]
        )
        self._change("streams", list(yaml.safe_load_all(rendered)))

    def until(self, what: str, question: Callable[[], object]) -> None:
        """Applies everything again and again, and fails if the cluster ever differs from the repository."""

        def sync_and_ask() -> object:
            manifests = [manifest for desired in self._desired.values() for manifest in desired]
            self._require_no_difference(manifests)
            self._kubectl(manifests, "apply", *SERVER_SIDE)
            self.rounds += 1
            return question()

        eventually(sync_and_ask, seconds=600, what=what, pause=3, tolerated=(KeyError,))
        print(f"after {self.rounds} syncs: {what}")

    def _application(self, name: str) -> dict:
        applications = yaml.safe_load_all((self.repository / "argocd/applications.yaml").read_text())
        return next(it["spec"] for it in applications if it["metadata"]["name"] == name)

    def _run_hooks(self, hooks: list[dict]) -> None:
        self._kubectl(sorted(hooks, key=lambda it: int(annotation(it, "helm.sh/hook-weight"))), "apply", *SERVER_SIDE)
        self.installation.kubectl("wait", "--for=condition=Complete", "--timeout=240s", "jobs", "--all")
        self._kubectl(hooks, "delete", "--filename=-")
        self.installation.cluster.kubectl.until_established("crds", "--all")

    def _change(self, application: str, manifests: list[dict]) -> None:
        kept = set(map(identity, manifests))
        removed = [it for it in self._desired.get(application, []) if identity(it) not in kept]
        if pruned := [it for it in removed if "Prune=false" not in annotation(it, "argocd.argoproj.io/sync-options")]:
            self._kubectl(pruned, "delete", "--cascade=foreground", "--ignore-not-found", "--filename=-")
        self._kubectl(manifests, "apply", *SERVER_SIDE)
        self._desired[application] = manifests

    def _require_no_difference(self, manifests: list[dict]) -> None:
        kubectl = self.installation.cluster.kubectl
        command = [kubectl.program, f"--kubeconfig={kubectl.kubeconfig}", "diff", *SERVER_SIDE]

        def undisturbed_diff() -> subprocess.CompletedProcess[str] | None:
            done = subprocess.run(command, input=yaml.safe_dump_all(manifests), capture_output=True, text=True, timeout=240)
            return None if CONCURRENT_WRITE.search(done.stdout) else done

        done = eventually(undisturbed_diff, what="a diff during which no object changes")
        assert done.returncode == 0, done.stdout + done.stderr

    def _kubectl(self, manifests: list[dict], *arguments: str) -> None:
        self.installation.cluster.kubectl(*arguments, "--timeout=240s", stdin=yaml.safe_dump_all(manifests))
