"""Ours, on a real cluster of three nodes on this machine: one copy, three, three from memory, and three without TLS.

Every stream has four shards, AWS's limits lifted, signatures verified; the generator is on the host and speaks to the Service.
"""

from __future__ import annotations

import functools
import json
import os
import subprocess
import sys
import time
from pathlib import Path

from bench.comparison.warm_up import Timing, WarmLoad
from bench.replicated.testbed import UNLIMITED, VALUES
from bench.replicated.work import GROUPS, MANY, ONE, PACE, PACED, SATURATED, Figure
from e2e.installation import Installation, make_namespace, release
from harness.server import binary

THREE_COPIES = "Anabranch, three copies"
WITHOUT_TLS = "Anabranch, three copies, no TLS between pods"
STREAMS = {
    "Anabranch, one copy": {"replication": {"factor": 1}, "podTemplate": {"shardsPerPod": GROUPS}},
    THREE_COPIES: {"replication": {"factor": 3}},
    "Anabranch, three copies, from memory": {"replication": {"factor": 3}, "durability": "Memory"},
    WITHOUT_TLS: {"replication": {"factor": 3}},
}
#: The streams that each word of `--only` selects.
SUBJECTS = {"anabranch": set(STREAMS) - {WITHOUT_TLS}, "tls": {THREE_COPIES, WITHOUT_TLS}}
WORK = {
    SATURATED: ("put-records",),
    PACED: ("put-records", "--rate", str(PACE)),
    ONE: ("put-record", "--producers", "1"),
    MANY: ("put-record", "--producers", "32"),
}


def load(installation: Installation, stream: str, work: tuple[str, ...], timing: Timing) -> dict:
    url, access_key, secret_key = installation.access()
    env = {**os.environ, "AWS_ACCESS_KEY_ID": access_key, "AWS_SECRET_ACCESS_KEY": secret_key, "AWS_REGION": "us-east-1"}
    command = [f"{binary()}-bench", *work, "--output", "json", "--stream", stream]
    command += ["--endpoint-url", url, *timing.flags(), "--keep"]
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=timing.seconds + 120)
    if not done.stdout.strip():
        raise RuntimeError(done.stderr)
    return json.loads(done.stdout)


def processor_seconds(stream: str) -> float:
    """Of all of a stream's shard pods, since they began."""
    ticks = 0
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if f"--pod-name={stream}-shards-".encode() in (process / "cmdline").read_bytes():
                fields = (process / "stat").read_text().rsplit(")", 1)[1].split()
                ticks += int(fields[11]) + int(fields[12])
        except OSError:
            continue
    return ticks / os.sysconf("SC_CLK_TCK")


def idle(installation: Installation, shards: int, seconds: int) -> float:
    """Processors that three pods with three copies of so many shards use when nobody puts, as a share of one."""
    spec = {"shards": shards, "replication": {"factor": 3}, "podTemplate": {"shardsPerPod": shards}, "deletionPolicy": "Delete"}
    installation.apply("DataStream", "idle", spec)
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=600s", "datastream/idle")
    time.sleep(30)
    before = processor_seconds("idle")
    time.sleep(seconds)
    return (processor_seconds("idle") - before) / seconds


def measure(
    installed: Installation, titles: set[str], seconds: int, idle_shards: int
) -> tuple[dict[str, dict[str, Figure]], str]:
    """Figures of each kind of stream, and a sentence on those at rest, if there are to be some."""
    found: dict[str, dict[str, Figure]] = {title: {} for title in STREAMS if title in titles}
    installations = dict.fromkeys(STREAMS, installed)
    if WITHOUT_TLS in titles:
        make_namespace(installed.cluster, "plain")
        installations[WITHOUT_TLS] = release(installed.cluster, "plain", "--set", f"{VALUES},internalTls.managed=false")
    for number, title in enumerate(found):
        name, installation = f"bench-{number}", installations[title]
        installation.stream(name, GROUPS, shardLimits=UNLIMITED, deletionPolicy="Delete", **STREAMS[title])
        for work, flags in WORK.items():
            found[title][work] = Figure.of(WarmLoad(functools.partial(load, installation, name, flags), seconds)())
            print(f"bench: {title}, {work}: {found[title][work]}", file=sys.stderr)
        installation.kubectl("delete", "datastream", name, "--wait=true", "--timeout=120s")
    at_rest = ""
    if idle_shards:
        share = idle(installed, idle_shards, 60)
        at_rest = f"{idle_shards} shards with three copies on three pods, at rest: {100 * share:.1f} % of a processor\n"
    return found, at_rest
