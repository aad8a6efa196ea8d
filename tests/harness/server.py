"""One `anabranch standalone` process: started on free ports, asked when it is ready, stopped or killed, its log kept.

Knows nothing of any SDK; the tests of every language use it (through `harness.serve` when they are not Python).
"""

from __future__ import annotations

import http.client
import os
from pathlib import Path

from harness.ports import free_port, http_status
from harness.service import Service

ACCOUNT_ID = "000000000000"
REGION = "us-east-1"


def binary() -> str:
    """The program under test: `make` says where; by hand, the cache's build with the dev profile."""
    cache = os.environ.get("ANABRANCH_CACHE", os.path.expanduser("~/.cache/anabranch"))
    target = os.environ.get("CARGO_TARGET_DIR", f"{cache}/target")
    path = os.environ.get("ANABRANCH_BIN", f"{target}/debug/anabranch")
    if not os.access(path, os.X_OK):
        raise FileNotFoundError(f"{path} is not there: run `make dev` first")
    return path


class Server(Service):
    """A standalone node and its directory. Restarting keeps the directory and the ports."""

    def __init__(
        self,
        *extra_args: str,
        data_dir: str | Path | None = None,
        anonymous: bool = True,
        limits: bool = False,
        env: dict[str, str] | None = None,
        wrapper: tuple[str, ...] = (),
    ):
        super().__init__()
        self.data_dir = Path(data_dir) if data_dir else self.scratch / "data"
        self.admin_port = free_port()
        self.extra_args = list(extra_args)
        self.anonymous = anonymous
        self.limits = limits
        self.env = env or {}
        self.wrapper = wrapper

    @property
    def admin(self) -> str:
        return f"http://127.0.0.1:{self.admin_port}"

    def command(self) -> list[str]:
        command = [*self.wrapper, binary(), "standalone"]
        command += ["--listen", f"127.0.0.1:{self.port}", "--admin-listen", f"127.0.0.1:{self.admin_port}"]
        command += ["--data-dir", str(self.data_dir), "--account-id", ACCOUNT_ID, "--region", REGION]
        if self.anonymous:
            command.append("--allow-anonymous")
        if not self.limits:
            command.append("--no-limits")
        return command + self.extra_args

    def environment(self) -> dict[str, str]:
        return {**os.environ, **self.env}

    def is_ready(self) -> bool:
        return self.admin_status("/readyz") == 200

    def admin_status(self, path: str) -> int | None:
        """The HTTP status of an admin page; None while nobody listens."""
        return http_status(self.admin_port, path)

    def metrics(self) -> str:
        connection = http.client.HTTPConnection("127.0.0.1", self.admin_port, timeout=10)
        try:
            connection.request("GET", "/metrics")
            return connection.getresponse().read().decode()
        finally:
            connection.close()

    def resident_mib(self) -> float:
        return self._memory_mib("VmRSS")

    def peak_mib(self) -> float:
        return self._memory_mib("VmHWM")

    def _memory_mib(self, field: str) -> float:
        for line in Path(f"/proc/{self.process.pid}/status").read_text().splitlines():
            if line.startswith(f"{field}:"):
                return int(line.split()[1]) / 1024
        raise RuntimeError(f"the kernel reports no {field}")

    def open_files(self) -> int:
        return len(os.listdir(f"/proc/{self.process.pid}/fd"))
