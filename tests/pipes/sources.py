"""The servers that mirrors read in tests."""

from __future__ import annotations

import subprocess
from pathlib import Path

from harness.service import Service

SETUP = Path(__file__).parents[2] / "tools/setup"


class Kinesalite(Service):
    """kinesalite, in memory. Its own command would listen on all addresses."""

    def command(self) -> list[str]:
        node, package = (subprocess.check_output([SETUP / it], text=True).strip() for it in ("node.sh", "kinesalite.sh"))
        options = "{createStreamMs: 0, deleteStreamMs: 0, updateStreamMs: 0, shardLimit: 1000}"
        return [f"{node}/node", "--eval", f"require(process.argv[1])({options}).listen({self.port}, '127.0.0.1')", package]
