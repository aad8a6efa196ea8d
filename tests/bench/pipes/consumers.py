"""`anabranch pipe` and an application with the KCL: each processes the whole stream, and says what that took."""

from __future__ import annotations

import json
import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path
from pipes.programs import PipeProcess, peak_mib

from harness.kinesis import eventually
from harness.process import Process
from harness.server import REGION, Server

STREAM = "records"
TIMEOUT = 900.0
# That of the chart's workers.
LIMIT_MIB = 1024
PIPE_MEMORY = {"ANABRANCH_PIPE_MEMORY_LIMIT": f"{LIMIT_MIB}Mi", "MALLOC_ARENA_MAX": "2"}
# The share of the records after which the KCL's time counts: by then, the JVM has compiled the code.
WARM_UP = 1 / 3


@dataclass
class Cost:
    records_per_core_second: float
    peak_mib: int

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


def start_pipe(server: Server, stream: str, target, scratch: Path, copies: int = 1) -> PipeProcess:
    """One process with `copies` pipes, and with the memory settings of the chart."""
    name = f"{stream}-{target.name}"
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


def run_pipe(server: Server, stream: str, target, records: int, scratch: Path, copies: int = 1) -> Cost:
    target.clear()
    pipe, count = start_pipe(server, stream, target, scratch, copies), records * copies
    try:
        wait_for(target, count, pipe.process, pipe.log_path)
        pid = pipe.process.pid
        return Cost(count / processor_seconds(pid), peak_mib(pid))
    finally:
        pipe.kill()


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

    def run(self, server: Server, target, count: int) -> Cost:
        target.clear()
        application = self.start(server, STREAM, target.name, target.url)
        progress = application.log_path
        try:
            wait_for(target, count, application.process, progress)
            # The last position is stored after the records.
            eventually(lambda: any(step[1] >= count for step in read_steps(progress)), what="the last position")
            peak = peak_mib(application.process.pid)
        finally:
            application.kill()
        # The threads print in any order.
        steps = sorted(read_steps(progress))
        first = next(step for step in steps if step[0] >= count * WARM_UP)
        last = next(step for step in steps if step[1] >= count)
        if first[0] >= count or last[2] <= first[2]:
            raise RuntimeError("the KCL has read everything while it warmed up: raise --records")
        return Cost((count - first[0]) / (last[2] - first[2]) * 1000, peak)


def read_steps(progress: Path) -> list[list[int]]:
    """For each call: the records processed and stored so far, and the processor time in ms."""
    steps = re.findall(r"(?m)^(\d+) (\d+) (\d+)\n", progress.read_text())
    return [[int(number) for number in step] for step in steps]
