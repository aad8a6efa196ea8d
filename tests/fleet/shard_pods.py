"""Controls the process that stands in for all shard pods. `src/main.rs` defines its requests."""

from __future__ import annotations

import json
import select
import subprocess
import threading
from pathlib import Path

from cluster import network
from cluster.state import State

RESPONSE_SECONDS = 60


class ShardPods:
    def __init__(self, state: State, program: Path, certificates: Path):
        command = network.inside(network.switch_namespace(state), program, f"--internal-tls-dir={certificates}")
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._lock = threading.Lock()

    def call(self, action: str, **fields: str):
        with self._lock:
            print(json.dumps({"action": action, **fields}), file=self._process.stdin, flush=True)
            is_readable = select.select([self._process.stdout], [], [], RESPONSE_SECONDS)[0]
            response = self._process.stdout.readline() if is_readable else ""
        if not response:
            raise RuntimeError(f"the stand-in pods do not respond to {action}")
        return json.loads(response)

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()
