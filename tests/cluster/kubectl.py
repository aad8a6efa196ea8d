"""Runs the cluster's version of kubectl as the user of the kubeconfig, and shows its errors."""

from __future__ import annotations

import functools
import json
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from cluster import reads
from cluster.provisioner import API_ERRORS, Api
from harness.waiting import eventually

POLL_SECONDS = 0.5
# What takes seconds on an idle machine takes a minute on one that also compiles.
PATIENCE_SECONDS = 120


class KubectlError(RuntimeError):
    pass


def _patience(command: list[str]) -> float:
    """How long kubectl may take: half a minute more than it was told to wait itself."""
    waits = [part.removeprefix("--timeout=") for part in command if part.startswith("--timeout=")]
    return max([PATIENCE_SECONDS, *(float(wait.removesuffix("s")) + 30 for wait in waits)])


class Kubectl:
    def __init__(self, program: Path, kubeconfig: Path, is_own: bool = False):
        """Only the kubeconfig of a test cluster (`is_own`) is simple enough for reads without kubectl."""
        self.program = program
        self.kubeconfig = kubeconfig
        self._is_own = is_own

    @functools.cached_property
    def _api(self) -> Api:
        return Api(self.kubeconfig)

    def __call__(self, *arguments: object, stdin: str | None = None) -> str:
        command = [str(self.program), "--kubeconfig", str(self.kubeconfig), *(str(part) for part in arguments)]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=_patience(command))
        if done.returncode != 0:
            raise KubectlError(f"kubectl {' '.join(command[3:])}: {done.stderr.strip()}")
        return done.stdout

    def get(self, *arguments: object) -> dict:
        path = reads.path_of([str(part) for part in arguments]) if self._is_own else None
        if path is None:
            return json.loads(self("get", *arguments, "--output", "json"))
        try:
            return reads.read(self._api, path)
        except API_ERRORS as error:
            raise KubectlError(f"GET {path}: {error}") from error

    def apply(self, manifest: str, *arguments: object) -> str:
        """Server-side, so that what is applied twice or by two is told apart."""
        return self("apply", "--server-side", "--filename", "-", *arguments, stdin=manifest)

    def until_established(self, *definitions: object) -> None:
        """`kubectl wait` fails for a CRD that has no conditions yet."""
        wait = ("wait", "--for=condition=Established", "--timeout=30s", *definitions)
        self.until("the definitions are established", lambda: self(*wait))

    def until(self, what: str, question: Callable[[], object], seconds: float = PATIENCE_SECONDS) -> object:
        """Ask until the answer is true; an answer that is an error is asked again, because much is an error for a while."""
        began = time.monotonic()
        errors = (KubectlError, KeyError, IndexError)
        answer = eventually(question, seconds=seconds, what=what, pause=POLL_SECONDS, tolerated=errors)
        # Seen when the test fails, or with -rA.
        print(f"after {time.monotonic() - began:.1f} s: {what}")
        return answer
