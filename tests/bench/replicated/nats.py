"""Three servers of NATS JetStream on loopback, every write synced, from the Go modules that their registry has."""

from __future__ import annotations

import contextlib
import functools
import json
import os
import subprocess
import sys
from pathlib import Path

from bench.comparison.processes import Process, free_port
from bench.comparison.warm_up import Timing, WarmLoad
from bench.replicated.usage import Usage, repeat, told
from bench.replicated.work import GROUPS, MANY, ONE, PACE, PACED, RECORD_BYTES, SATURATED, Figure, Plan

SERVER = "github.com/nats-io/nats-server/v2"
VERSION = "v2.15.3"
TITLE = f"NATS JetStream {VERSION[1:]}, R3, `sync_interval: always`"
LOAD = Path(__file__).resolve().parent / "load-nats"
WORK = {
    SATURATED: ("-producers", "4", "-pending", "500"),
    PACED: ("-producers", "4", "-pending", "5000", "-rate", str(PACE)),
    ONE: ("-producers", "1"),
    MANY: ("-producers", "32"),
}


def install(cache: Path) -> Path:
    """The folder of the server and of the load, compiled once for each version and source."""
    folder = cache / "peers" / f"nats-{VERSION}"
    go = subprocess.run(
        [LOAD.parents[3] / "tools" / "setup" / "go.sh", "1.26"], check=True, stdout=subprocess.PIPE, text=True
    ).stdout
    env = {**os.environ, "PATH": f"{go.strip()}:{os.environ['PATH']}", "GOBIN": str(folder)}
    env |= {"GOMODCACHE": str(cache / "go/modules"), "GOCACHE": str(cache / "go/build"), "GOFLAGS": "-mod=readonly"}
    if not (folder / "nats-server").exists():
        print(f"bench: compiling {SERVER} {VERSION} (a minute, once)", file=sys.stderr)
        subprocess.run(["go", "install", f"{SERVER}@{VERSION}"], check=True, env=env, cwd="/")
    subprocess.run(["go", "build", "-o", str(folder / "load-nats"), "."], check=True, env=env, cwd=LOAD)
    return folder


def settings(number: int, port: int, route: int, routes: list[int], data: Path) -> str:
    others = ", ".join(f'"nats://127.0.0.1:{other}"' for other in routes)
    return f"""
server_name: n{number}
listen: "127.0.0.1:{port}"
jetstream {{ store_dir: "{data}", sync_interval: always }}
cluster {{ name: bench, listen: "127.0.0.1:{route}", routes: [{others}] }}
"""


class Servers:
    """Three of them, for as long as the stack is open."""

    def __init__(self, programs: Path, scratch: Path, running: contextlib.ExitStack) -> None:
        ports, routes = [free_port() for _ in range(3)], [free_port() for _ in range(3)]
        self._pids = {}
        for number, (port, route) in enumerate(zip(ports, routes, strict=True)):
            folder = scratch / f"nats-{number}"
            folder.mkdir(parents=True)
            (folder / "nats.conf").write_text(settings(number, port, route, routes, folder / "data"))
            command = [str(programs / "nats-server"), "-c", str(folder / "nats.conf")]
            self._pids[folder.name] = running.enter_context(Process(command, port, folder / "server.log")).pid
        addresses = ",".join(f"nats://127.0.0.1:{port}" for port in ports)
        self._load = [str(programs / "load-nats"), "-servers", addresses, "-size", str(RECORD_BYTES)]

    def publish(self, streams: int, flags: tuple[str, ...], timing: Timing) -> dict:
        command = [*self._load, "-streams", str(streams), *timing.flags(), *flags]
        with Usage(self._pids) as usage:
            done = subprocess.run(command, capture_output=True, text=True, timeout=timing.seconds + 120)
        if done.returncode != 0:
            raise RuntimeError(f"the client of NATS failed: {done.stderr.strip()}")
        return json.loads(done.stdout) | {"processes": usage.of_last(timing.seconds)}


def measure(cache: Path, scratch: Path, seconds: int) -> dict[str, Figure]:
    with contextlib.ExitStack() as running:
        servers = Servers(install(cache), scratch, running)
        loads = {name: WarmLoad(functools.partial(servers.publish, GROUPS, flags), seconds) for name, flags in WORK.items()}
        return {name: Figure.of(told(load())) for name, load in loads.items()}


def put_record(cache: Path, scratch: Path, streams: int, plan: Plan) -> dict:
    """Each producer publishes one message and waits for its acknowledgement."""
    with contextlib.ExitStack() as running:
        publish = functools.partial(Servers(install(cache), scratch, running).publish, streams)
        return repeat({str(count): functools.partial(publish, ("-producers", str(count))) for count in plan.producers}, plan)
