"""`anabranch-bench`, called as a program; its JSON is all that comes back."""

from __future__ import annotations

import json
import os
import subprocess

from bench.comparison.peers import ACCESS_KEY, SECRET_KEY
from bench.comparison.processes import Process

#: The generator reports and then exits with 3 when some requests failed; the report says how many.
DONE, PARTLY = 0, 3


class BenchError(RuntimeError):
    """The generator could not do its work; the text is its own."""


def client_environment() -> dict[str, str]:
    env = {**os.environ, "AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "AWS_REGION": "us-east-1"}
    env.pop("AWS_SESSION_TOKEN", None)
    return env


def bench(workload: str, *flags: str, server: Process | None = None, seconds_max: int = 180) -> dict:
    command = [os.environ["ANABRANCH_BIN"] + "-bench", workload, "--output", "json", *flags]
    if server is not None:
        command += ["--endpoint-url", server.endpoint, "--server-pid", str(server.pid)]
    try:
        done = subprocess.run(command, env=client_environment(), capture_output=True, text=True, timeout=seconds_max)
    except subprocess.TimeoutExpired:
        raise BenchError(f"{workload} took more than {seconds_max} s") from None
    if done.returncode not in (DONE, PARTLY) or not done.stdout.strip():
        raise BenchError(done.stderr.strip() or f"{workload} exited with {done.returncode}")
    report = json.loads(done.stdout)
    if "requests" in report and not report["requests"]:
        raise BenchError(f"{workload}: nothing succeeded: {report['errors']}")
    return report
