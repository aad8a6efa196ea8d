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
from pathlib import Path

__all__ = ["PROGRAM", "Server"]

#: The program `anabranch`, which this package contains.
PROGRAM = Path(__file__).parent / "bin" / "anabranch"
REGION = "us-east-1"
ACCESS_KEY = "anabranch"


class Server:
    """A server on a free port, with its data in a temporary directory.

    `flags` are those of `anabranch standalone`. The defaults are `--allow-anonymous --no-limits`.
    """

    def __init__(self, *flags: str, start_timeout: float = 30.0) -> None:
        self.flags = flags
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
            "region_name": REGION,
            "aws_access_key_id": ACCESS_KEY,
            "aws_secret_access_key": ACCESS_KEY,
        }

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables with which every AWS SDK uses this server for Kinesis."""
        return {
            "AWS_ENDPOINT_URL_KINESIS": self.endpoint_url,
            "AWS_REGION": REGION,
            "AWS_DEFAULT_REGION": REGION,
            "AWS_ACCESS_KEY_ID": ACCESS_KEY,
            "AWS_SECRET_ACCESS_KEY": ACCESS_KEY,
        }

    def start(self) -> Server:
        """Start the server and wait until it is ready."""
        self._directory = Path(tempfile.mkdtemp(prefix="anabranch-"))
        # Flags take precedence over environment variables.
        settings = {
            "ANABRANCH_LISTEN": "127.0.0.1:0",
            "ANABRANCH_ADMIN_LISTEN": "off",
            "ANABRANCH_DATA_DIR": str(self._directory / "data"),
            "ANABRANCH_ALLOW_ANONYMOUS": "true",
            "ANABRANCH_NO_LIMITS": "true",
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

    def __enter__(self) -> Server:
        return self.start()

    def __exit__(self, *error: object) -> None:
        self.stop()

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
