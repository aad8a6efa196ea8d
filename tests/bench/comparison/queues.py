"""Queues beside SQS servers: the measurements. `queue_aims.py` judges them."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from bench.comparison import sqs_peers, workloads
from bench.comparison.generator import bench, client_environment
from bench.comparison.peers import ANABRANCH, Peer
from bench.comparison.processes import Process
from bench.comparison.sqs_peers import SqsPeer
from bench.comparison.warm_up import Timing, WarmLoad

PEERS = (ANABRANCH, *sqs_peers.ALL)
ROWS = ("queues", "queue-shards", "queue-memory")
#: They take a quarter of an hour, and run only if they are named.
LONG_ROWS = ("queue-dead-letters",)
#: The busiest first, so that the compilers of Java and Node.js have done their work before the run with one worker.
WORKERS = (32, 256, 1)
SHARDS = (4, 400)
#: Below the limit of 120,000 records in flight for a queue.
IN_FLIGHT = 100_000
DEAD_LETTERS = 10_000_000
DEAD_LETTERS_SECONDS_MAX = 3600
SECONDS_MAX = 240


def measure(peers: list[Peer], rows: list[str], counts: list[int] | None, seconds: int, scratch: Path) -> dict:
    """By row. In `queues`, by system and number of workers."""
    found: dict = {}
    if "queues" in rows:
        found["queues"] = {peer.name: by_workers(peer, seconds, scratch) for peer in PEERS if peer in peers}
    if ANABRANCH not in peers:
        return found
    if "queue-shards" in rows:
        flags = ("--duration", f"{seconds}s", "--warmup", "1s", "--shards")
        found["queue-shards"] = {str(shards): ours(scratch, *flags, str(shards)) for shards in counts or SHARDS}
    if "queue-memory" in rows:
        flags = ("--duration", "2m", "--warmup", "1s", "--rounds", "1", "--backlog", str(IN_FLIGHT))
        found["queue-memory"] = {"inFlight": ours(scratch, *flags, "--no-acknowledge"), "acknowledged": ours(scratch, *flags)}
    if "queue-dead-letters" in rows:
        run = partial(on_new_server, ANABRANCH, scratch, dead_letters)
        found["queue-dead-letters"] = workloads.attempt(f"{ANABRANCH.name}: dead letters", run)
    return found


def dead_letters(server: Process) -> dict:
    """Small records, because their size does not matter to the state. A restart then shows how long a new leader reads."""
    flags = ("--dead-letters", "--no-acknowledge", "--keep", "--stream", "dead", "--record-size", "16", "--workers", "256")
    flags += ("--warmup", "0s", "--duration", f"{DEAD_LETTERS_SECONDS_MAX}s", "--rounds", "1", "--backlog", str(DEAD_LETTERS))
    report = bench("queue", *flags, server=server, seconds_max=2 * DEAD_LETTERS_SECONDS_MAX)
    server.stop()
    with server:
        begun, empty = time.monotonic(), server.resident_mib()
        backlog = wait_for_backlog(server, "dead")
        restart = {"seconds": time.monotonic() - begun, "emptyMib": empty, "peakMib": server.peak_mib()}
        return report | {"backlog": backlog, "restart": restart | {"residentMib": server.resident_mib()}}


def wait_for_backlog(server: Process, stream: str) -> dict:
    command = [os.environ["ANABRANCH_BIN"], "status", stream, "--output", "json", "--endpoint-url", server.endpoint]
    deadline = time.monotonic() + SECONDS_MAX
    while True:
        done = subprocess.run(command, env=client_environment(), capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
        if done.returncode == 0 and (backlog := json.loads(done.stdout)["Queues"][0].get("Backlog")):
            return dict(backlog)
        if time.monotonic() > deadline:
            raise RuntimeError(f"the backlog is unknown after {SECONDS_MAX} s: {done.stderr or done.stdout}")


def by_workers(peer: Peer, seconds: int, scratch: Path) -> dict:
    """One server process for all numbers of workers, each with a new queue."""
    protocol = peer.protocol if isinstance(peer, SqsPeer) else "kinesis"

    def drain(server: Process, workers: int, timing: Timing) -> dict:
        return queue(("--protocol", protocol, "--workers", str(workers), *timing.flags()), server)

    def run(server: Process) -> dict:
        found = {}
        for workers in WORKERS:
            load = WarmLoad(partial(drain, server, workers), seconds)
            found[str(workers)] = workloads.attempt(f"{peer.name}: queue, {workers} workers", load)
        return found

    try:
        return on_new_server(peer, scratch, run)
    except (RuntimeError, OSError) as error:
        print(f"bench: {peer.name} does not run here: {error}", file=sys.stderr)
        return {str(workers): {"failed": f"it does not run here: {error}"} for workers in WORKERS}


def ours(scratch: Path, *flags: str) -> dict:
    run = partial(on_new_server, ANABRANCH, scratch, partial(queue, flags))
    return workloads.attempt(f"{ANABRANCH.name}: queue {' '.join(flags)}", run)


def queue(flags: tuple[str, ...], server: Process) -> dict:
    return bench("queue", *flags, server=server, seconds_max=SECONDS_MAX)


def on_new_server(peer: Peer, scratch: Path, run: Callable[[Process], dict]) -> dict:
    try:
        with peer.start(scratch) as server:
            return run(server)
    finally:
        workloads.clear(scratch)
