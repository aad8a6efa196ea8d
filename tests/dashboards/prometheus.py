"""Debian's Prometheus, which scrapes every second and evaluates the rules of the chart."""

from __future__ import annotations

import json
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

from harness.kinesis import eventually
from harness.server import free_port

ROOT = Path(__file__).resolve().parent.parent.parent
RULES = ROOT / "charts" / "anabranch" / "rules" / "anabranch.yaml"
SCRAPE_SECONDS = 1


class Prometheus:
    def __init__(self, directory: Path):
        self.directory = directory
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.process: subprocess.Popen | None = None

    def start(self, pods: list[tuple[str, str, int]]) -> None:
        """Each pod has a namespace, a name and an admin port."""
        interval = f"{SCRAPE_SECONDS}s"
        targets = [
            {"targets": [f"127.0.0.1:{port}"], "labels": {"namespace": namespace, "pod": pod}} for namespace, pod, port in pods
        ]
        configuration = {
            "global": {"scrape_interval": interval, "scrape_timeout": interval, "evaluation_interval": interval},
            "rule_files": [str(RULES)],
            # The labels of a process take precedence, as in the PodMonitor of the chart.
            "scrape_configs": [{"job_name": "anabranch", "honor_labels": True, "static_configs": targets}],
        }
        # JSON is YAML.
        (self.directory / "prometheus.yaml").write_text(json.dumps(configuration))
        setup = subprocess.run([ROOT / "tools" / "setup" / "prometheus.sh"], check=True, stdout=subprocess.PIPE, text=True)
        options = ["--config.file=prometheus.yaml", "--storage.tsdb.path=data", f"--web.listen-address=127.0.0.1:{self.port}"]
        with (self.directory / "log").open("wb") as log:
            self.process = subprocess.Popen(
                [f"{setup.stdout.strip()}/prometheus", *options],
                cwd=self.directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        eventually(self.is_ready, what="Prometheus")

    def is_ready(self) -> bool:
        assert self.process.poll() is None, (self.directory / "log").read_text()
        try:
            with urllib.request.urlopen(f"{self.url}/-/ready") as response:
                return response.status == 200
        except OSError:
            return False

    def get(self, path: str, **parameters: str):
        """The `data` of a response of the HTTP API. An error in a query fails the test with the text of Prometheus."""
        try:
            with urllib.request.urlopen(f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(parameters)}") as response:
                return json.load(response)["data"]
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{parameters}: {json.load(error)['error']}") from None

    def query(self, expression: str) -> list[tuple[dict[str, str], float]]:
        """The labels and the value of each series."""
        return [(series["metric"], float(series["value"][1])) for series in self.get("query", query=expression)["result"]]

    def __enter__(self) -> Prometheus:
        return self

    def __exit__(self, kind, error, traceback) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
