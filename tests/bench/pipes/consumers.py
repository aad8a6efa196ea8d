"""`anabranch pipe` and an application with the KCL: each processes the whole stream, and says what that took."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from pipes.programs import PipeProcess, peak_mib

from bench.comparison.warm_up import Speed, WarmUp, until_warm
from harness.kinesis import eventually
from harness.process import Process
from harness.server import REGION, Server

STREAM = "records"
TIMEOUT = 900.0
# That of the chart's workers.
LIMIT_MIB = 1024
PIPE_MEMORY = {"ANABRANCH_PIPE_MEMORY_LIMIT": f"{LIMIT_MIB}Mi", "MALLOC_ARENA_MAX": "2"}


@dataclass
class Cost:
    records_per_core_second: float
    peak_mib: int
    #: None if the start of the process counts.
    warm_up: WarmUp | None = None

    @property
    def microseconds(self) -> float:
        """The CPU time of one record."""
        return 1e6 / self.records_per_core_second


def processor_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def wait_for(target, count: int, process: subprocess.Popen, log: Path) -> None:
    def progress() -> str:
        return f"{target.stored()} of {count} records are there:\n{log.read_text()[-4000:]}"

    def has_all() -> bool:
        if target.stored() >= count:
            return True
        if process.poll() is not None:
            raise RuntimeError(progress())
        return False

    eventually(has_all, seconds=TIMEOUT, what="all records", pause=0.2, details=progress)


def start_pipe(server: Server, stream: str, target, scratch: Path, copies: int = 1, turn: int = 0) -> PipeProcess:
    """One process with `copies` pipes, and with the memory settings of the chart. Each `turn` reads the stream from its start."""
    name = f"{stream}-{target.name}-{turn}"
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "target"}, "stringData": target.secret}
    manifest = scratch / f"{name}.yaml"
    pipes = [
        f"""
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: {name}-{copy}-of-{copies}}}
spec:
  stream: {stream}
  batch: {target.batch}
  to: {target.manifest}
"""
        for copy in range(1, copies + 1)
    ]
    manifest.write_text(json.dumps(secret) + "".join(pipes))
    return PipeProcess(server, scratch / f"{name}.log", ("--file", str(manifest)), PIPE_MEMORY)


def run_pipe(server: Server, stream: str, target, records: int, scratch: Path, copies: int = 1, turn: int = 0) -> Cost:
    target.clear()
    pipe, count = start_pipe(server, stream, target, scratch, copies, turn), records * copies
    try:
        wait_for(target, count, pipe.process, pipe.log_path)
        pid = pipe.process.pid
        return Cost(count / processor_seconds(pid), peak_mib(pid))
    finally:
        pipe.kill()


def warm_cost(reader: Process, target, records: int, write: Callable[[], None]) -> Cost:
    """Each round writes the same records, and waits until the reader has stored them. The round after the warm-up counts."""
    pid = reader.process.pid

    def run_round() -> Speed:
        before = processor_seconds(pid)
        write()
        wait_for(target, records, reader.process, reader.log_path)
        used = processor_seconds(pid) - before
        target.clear()
        return Speed(records / used)

    warm_up = until_warm(run_round)
    return Cost(run_round().rate, peak_mib(pid), warm_up)


class Kcl:
    """The application in `kcl/`."""

    def __init__(self, scratch: Path, retrieval: str):
        self.scratch = scratch
        self.retrieval = retrieval
        folder = Path(__file__).parent / "kcl"
        libraries = scratch / "classpath"
        maven = ["mvn", "--quiet", "--batch-mode", "--no-transfer-progress", "dependency:build-classpath"]
        subprocess.run([*maven, f"-Dmdep.outputFile={libraries}"], cwd=folder, check=True, timeout=TIMEOUT)
        sources = [str(path) for path in folder.glob("*.java")]
        classes = scratch / "classes"
        subprocess.run(["javac", "-d", classes, "-cp", libraries.read_text(), *sources], check=True, timeout=TIMEOUT)
        self.classpath = f"{classes}:{libraries.read_text()}"

    def start(self, server: Server, stream: str, sink: str, url: str) -> Process:
        command = ["java", "-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", self.classpath, "Application"]
        environment = {
            "AWS_ENDPOINT_URL": server.endpoint,
            "AWS_REGION": REGION,
            "AWS_ACCESS_KEY_ID": "access",
            "AWS_SECRET_ACCESS_KEY": "secret",
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        return Process([*command, stream, self.retrieval, sink, url], self.scratch / f"kcl-{sink}.log", env=environment).spawn()
