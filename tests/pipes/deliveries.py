"""A pipe with a dead-letter stream, for tests that compare what went in with what came out."""

from __future__ import annotations

import base64
import json
import subprocess
from collections.abc import Callable, Iterable
from pathlib import Path
from pipes.programs import PipeProcess, Store, stored_files

from harness.kinesis import eventually, read_all
from harness.server import Server, binary

SHARD = "shardId-000000000000"
KEYS = {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"}


class Delivery:
    """A stream of one shard. Its pipe dead-letters each rejected record at once."""

    def __init__(self, kinesis, make_stream: Callable[..., str], start_pipe: Callable[..., PipeProcess]):
        self.kinesis, self.start_pipe = kinesis, start_pipe
        self.stream, self.failures = make_stream(), make_stream()
        self.name = self.stream.replace("-", "_")

    def put(self, records: Iterable[bytes | str | dict]) -> None:
        texts = [json.dumps(it) if isinstance(it, dict) else it for it in records]
        entries = [{"Data": it.encode() if isinstance(it, str) else it, "PartitionKey": "key"} for it in texts]
        for start in range(0, len(entries), 500):
            put = self.kinesis.put_records(StreamName=self.stream, Records=entries[start : start + 500])
            assert put["FailedRecordCount"] == 0

    def start(self, to: dict, **spec) -> PipeProcess:
        rejections = {"retry": {"attempts": 0}, "onFailure": {"stream": self.failures}}
        spec = {"stream": self.stream, "batch": {"window": "200ms"}, "to": to, **rejections, **spec}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "store"}, "stringData": KEYS}
        pipe = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": {"name": self.stream}, "spec": spec}
        # YAML has no surrogate pairs.
        self.manifest = f"{json.dumps(secret)}\n---\n{json.dumps(pipe, ensure_ascii=False)}"
        self.process = self.start_pipe(self.manifest)
        return self.process

    def location(self, store: Store) -> dict:
        return {
            "bucket": "records",
            "prefix": f"{self.name}/",
            "endpoint": f"http://127.0.0.1:{store.port}",
            "credentials": "store",
        }

    def start_files(self, store: Store, settings: dict, **spec) -> PipeProcess:
        self.folder = store.folder / "records" / self.name
        return self.start({"s3": self.location(store) | settings}, **spec)

    def files(self) -> list[Path]:
        """In the order in which they were written."""
        return sorted(stored_files(self.folder), key=lambda it: it.stat().st_mtime_ns)

    def rejected(self) -> list[tuple[bytes, str]]:
        """The data of each dead letter, with its reason."""
        letters = [json.loads(it["Data"]) for it in read_all(self.kinesis, self.failures, SHARD)]
        return [
            (base64.b64decode(record["kinesis"]["data"]), letter["responseContext"]["errorMessage"])
            for letter in letters
            for record in json.loads(letter["payload"])["Records"]
        ]

    def wait(self, read: Callable[[], list], total: int) -> list:
        """Waits until `total` records are in the target or dead-lettered, and returns those in the target."""
        eventually(
            lambda: len(read()) + len(self.rejected()) >= total,
            what=f"{total} records",
            details=lambda: f"{len(read())} delivered, {len(self.rejected())} rejected:\n{self.process.log()}",
        )
        return read()

    def tried(self, server: Server, folder: Path, records: int) -> list[str]:
        """What `anabranch pipe try` says about each record."""
        (file := folder / "tried.yaml").write_text(self.manifest)
        command = [binary(), "pipe", "try", "--file", str(file), "--records", str(records), "--endpoint-url", server.endpoint]
        lines = subprocess.run(command, capture_output=True, timeout=60).stdout.decode().split("\n")
        return [line.strip() for line in lines if line.startswith(("    would ", "    rejected: "))]
