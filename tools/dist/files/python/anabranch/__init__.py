"""Anabranch, a server for the Amazon Kinesis Data Streams API, for tests and development.

with anabranch.Server() as server:
    kinesis = boto3.client("kinesis", **server.client_options)
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

__all__ = ["PROGRAM", "Server"]

#: The program `anabranch`, which this package contains.
PROGRAM = Path(__file__).parent / "bin" / "anabranch"
REGION = "us-east-1"
ACCESS_KEY = "anabranch"
#: The AWS services that the server answers, as the variables `AWS_ENDPOINT_URL_…` name them.
SERVICES = ("KINESIS", "DYNAMODB", "CLOUDWATCH", "STS")
#: Longer than `anabranch pipe wait` waits by default.
COMMAND_TIMEOUT_SECONDS = 360


class Server:
    """A server on a free port, with its data in a temporary directory.

    `flags` are those of `anabranch standalone`. The defaults are `--no-limits`, `--allow-faults` and, without
    `--credentials`, `--allow-anonymous`.

    With `--credentials`, `access_key_id` and `secret_access_key` name the key for clients.
    """

    def __init__(
        self, *flags: str, start_timeout: float = 30.0, access_key_id: str = ACCESS_KEY, secret_access_key: str = ACCESS_KEY
    ) -> None:
        self.flags = flags
        self.access_key_id = access_key_id
        self.secret_access_key = secret_access_key
        self.region = self._flag("--region") or REGION
        self.start_timeout = start_timeout
        #: URL of the Kinesis API. Set when the server has started.
        self.endpoint_url = ""
        self._directory: Path | None = None
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def client_options(self) -> dict[str, str]:
        """For `boto3.client` and `boto3.resource`."""
        return {
            "endpoint_url": self.endpoint_url,
            "region_name": self.region,
            "aws_access_key_id": self.access_key_id,
            "aws_secret_access_key": self.secret_access_key,
        }

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables with which every AWS SDK uses this server for Kinesis, DynamoDB, CloudWatch and STS."""
        return {
            **{f"AWS_ENDPOINT_URL_{service}": self.endpoint_url for service in SERVICES},
            "AWS_REGION": self.region,
            "AWS_DEFAULT_REGION": self.region,
            "AWS_ACCESS_KEY_ID": self.access_key_id,
            "AWS_SECRET_ACCESS_KEY": self.secret_access_key,
        }

    def start(self) -> Server:
        """Start the server and wait until it is ready."""
        self._directory = Path(tempfile.mkdtemp(prefix="anabranch-"))
        has_credentials = self._flag("--credentials") or os.environ.get("ANABRANCH_CREDENTIALS")
        # Flags take precedence over environment variables.
        settings = {
            "ANABRANCH_LISTEN": "127.0.0.1:0",
            "ANABRANCH_ADMIN_LISTEN": "off",
            "ANABRANCH_DATA_DIR": str(self._directory / "data"),
            "ANABRANCH_ALLOW_ANONYMOUS": "false" if has_credentials else "true",
            "ANABRANCH_NO_LIMITS": "true",
            "ANABRANCH_ALLOW_FAULTS": "true",
            "ANABRANCH_REGION": REGION,
            "ANABRANCH_LOG": "info",
            "ANABRANCH_LOG_FORMAT": "json",
        }
        log = self._directory / "server.log"
        with open(log, "wb") as output:
            self._process = subprocess.Popen(
                [PROGRAM, "standalone", *self.flags],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env={**os.environ, **settings},
            )
        try:
            self.endpoint_url = f"http://{self._wait(log)}"
        except BaseException:
            self.stop()
            raise
        return self

    def stop(self) -> None:
        """Stop the server and delete its data."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None
        if self._directory is not None:
            shutil.rmtree(self._directory, ignore_errors=True)
            self._directory = None

    def run(self, *arguments: str, input: str = "") -> str:
        """Run a command of `anabranch` against this server, and return its output. Raises unless it exits with 0."""
        if self._directory is None:
            raise RuntimeError("the server is not running")
        # The settings of the developer's shell name another server.
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("ANABRANCH_", "AWS_"))}
        data = self._flag("--data-dir") or str(self._directory / "data")
        own = {"ANABRANCH_ENDPOINT": self.endpoint_url, "ANABRANCH_DATA_DIR": data}
        done = subprocess.run(
            [PROGRAM, *arguments],
            input=input,
            env={**inherited, **self.environment, **own},
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=COMMAND_TIMEOUT_SECONDS,
        )
        if done.returncode != 0:
            raise RuntimeError(f"`anabranch {' '.join(arguments)}` exited with {done.returncode}:\n{done.stderr}")
        return done.stdout

    def apply(self, manifests: str | os.PathLike[str]) -> None:
        """Create or change streams, queues and pipes. `manifests` is a file or a directory, or YAML of several lines."""
        if isinstance(manifests, str) and "\n" in manifests:
            self.run("apply", "-f", "-", input=manifests)
        else:
            self.run("apply", "-f", os.fspath(manifests))

    def add_fault(
        self,
        stream: str,
        fault: str,
        *,
        operations: str | Sequence[str] = (),
        count: int | None = None,
        share: float | None = None,
        seed: int | None = None,
        delay: float | None = None,
    ) -> None:
        """Make calls on `stream` fail, as `anabranch faults add` does. `delay` is in seconds."""
        flags = {
            "operation": (operations if isinstance(operations, str) else ",".join(operations)) or None,
            "count": count,
            "share": share,
            "seed": seed,
            "delay": None if delay is None else f"{round(delay * 1000)}ms",
        }
        self.run("faults", "add", *(f"--{name}={value}" for name, value in flags.items() if value is not None), "--", stream, fault)

    def faults(self) -> list[dict[str, Any]]:
        """The rules, the oldest first. The member `Injected` counts the faults of each."""
        rules: list[dict[str, Any]] = json.loads(self.run("faults", "list", "--output=json"))
        return rules

    def clear_faults(self) -> None:
        """Remove all rules."""
        self.run("faults", "clear")

    def __enter__(self) -> Server:
        return self.start()

    def __exit__(self, *error: object) -> None:
        self.stop()

    def _flag(self, name: str) -> str | None:
        """The value of `NAME VALUE` or `NAME=VALUE` in the flags."""
        words = [str(flag) for flag in self.flags]
        for index, word in enumerate(words):
            if word == name and index + 1 < len(words):
                return words[index + 1]
            if word.startswith(f"{name}="):
                return word.partition("=")[2]
        return None

    def _wait(self, log: Path) -> str:
        """Wait for the log entry `ready`, which names the address."""
        deadline = time.monotonic() + self.start_timeout
        while True:
            # It may exit between the two, so ask first.
            exited = self._process is None or self._process.poll() is not None
            text = log.read_text(errors="replace")
            # The last line may be incomplete.
            for line in text.split("\n")[:-1]:
                if '"message":"ready"' in line:
                    return json.loads(line)["fields"]["listen"]
            if exited or time.monotonic() > deadline:
                raise RuntimeError(f"anabranch did not start:\n{text}")
            time.sleep(0.01)
