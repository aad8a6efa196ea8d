"""The program for 64-bit ARM starts in an emulator, takes a record, and has it after a restart."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from harness.server import Server

EMULATOR = ("qemu-aarch64-static", "-L", "/usr/aarch64-linux-gnu")


# Compiling takes up to an hour, and more on a busy machine.
@pytest.mark.timeout(2 * 60 * 60)
def test_arm64(round_trip, monkeypatch):
    built = subprocess.run([Path(__file__).parents[2] / "tools/dist/cross.sh"], check=True, stdout=subprocess.PIPE, text=True)
    program = f"{built.stdout.strip()}/anabranch"
    monkeypatch.setenv("ANABRANCH_BIN", program)
    with Server(wrapper=EMULATOR) as server:
        round_trip(server.endpoint)
        server.restart()
        command = [*EMULATOR, program, "records", "it", "--endpoint-url", server.endpoint]
        found = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True)
        assert "hello" in found.stdout
