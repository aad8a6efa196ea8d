"""What a single server stores about its pipes, for an archive that also has the source of its mirror.

| Pipe | Its state |
|---|---|
| `mirror` | Positions in a source that was split, its progress and its witnesses. It is behind its source |
| `checked` | Reads an encrypted stream: counts, an encrypted error, a discarded and a waiting dead letter |
| `columns` | Reads an encrypted stream: encrypted inferred columns |
| `members` | None. Its stream was applied with settings, and has a misrouted aggregate |
| `discards` | Reads an encrypted stream without `onFailure`: two ranges of discarded records, one of which is partly handled |
"""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from pipes import kpl, mirrors
from pipes.programs import PipeProcess
from pipes.stand_ins import dead_letters_to, manifests, put
from pipes.test_handled_letters import Endpoint
from pipes.workers import call
from typing import Any

import yaml

from harness import kinesis as k
from harness.server import Server, binary
from releases.archive import START, FixedClock, pack
from releases.stored_bucket import Lake
from releases.stored_server import change, data_of

APPLIED_STREAM = """
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: members}
spec:
  shards: 1
  autoscaling: {minShards: 1, maxShards: 7, targetUtilizationPercent: 50}
  shardLimits: {writeRecordsPerSecond: 1234}
"""


@dataclass
class Sites:
    server: Server
    source: Server
    lake: Lake
    webhook: Endpoint

    def run(self, *words: str, text: str = "") -> subprocess.CompletedProcess[str]:
        command = [binary(), *words, "--endpoint-url", self.server.endpoint]
        return subprocess.run(command, input=text, env=os.environ | self.server.env, capture_output=True, text=True, timeout=120)

    def output(self, *words: str, text: str = "") -> str:
        done = self.run(*words, text=text)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def state(self) -> dict[str, Any]:
        return call(self.server, "ListPipeState", Prefixes=[""])["Entries"]

    def manifest(self, name: str) -> str:
        """It names ports, so it is not in the archive."""
        if name == "mirror":
            return mirrors.manifest(name, {"arn": k.stream_arn("orders"), "endpoint": self.source.endpoint})
        files = {"bucket": "lake", "endpoint": self.lake.url, "credentials": "lake", "format": "Parquet"}
        specs = {
            "checked": {"batch": {"window": "1s"}, "to": {"s3": files}, **dead_letters_to("failed")},
            "columns": {"batch": {"window": "1s"}, "to": {"s3": files}},
            "members": {"to": {"stream": {"name": "members-copy"}}},
            "discards": {"retry": {"attempts": 0}, "to": {"webhook": {"url": self.webhook.url}}},
        }
        return manifests({name: specs[name]}, lake={"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"})

    @contextlib.contextmanager
    def pipe(self, name: str) -> Iterator[None]:
        """Stops gracefully, which stores its position."""
        file = self.server.scratch / f"{name}.yaml"
        file.write_text(self.manifest(name))
        worker = PipeProcess(self.server, file.with_suffix(".log"), ("--file", str(file)), self.server.env)
        try:
            yield
            worker.stop()
        finally:
            print(worker.log_tail())
            worker.kill()


@contextlib.contextmanager
def running(folder: Path, clock: FixedClock) -> Iterator[Sites]:
    with (
        Server("--no-autoscaling", data_dir=folder / "data", env=clock.environment()) as server,
        Server("--no-autoscaling", data_dir=folder / "source", env=clock.environment()) as source,
        contextlib.closing(Lake()) as lake,
        contextlib.closing(Endpoint()) as webhook,
    ):
        yield Sites(server, source, lake, webhook)


def fill_mirror(sites: Sites) -> None:
    there = k.client(sites.source)
    mirrors.create(there, "orders", 1)
    put(there, "orders", "parent")
    mirrors.split(there, "orders")
    put(there, "orders", "child")
    with sites.pipe("mirror"):
        k.eventually(lambda: data_of(k.client(sites.server), "mirror") == [b"parent", b"child"], what="the copies")
        sites.output("pipe", "wait", "mirror")
    assert sites.state()["witnesses/mirror"]["copies"]
    put(there, "orders", "pending")


def fill_encrypted_pipes(sites: Sites) -> None:
    kinesis = k.client(sites.server)
    for name in ("checked", "columns"):
        change(kinesis, "start_stream_encryption", name, EncryptionType="KMS", KeyId="alias/aws/kinesis")
    put(kinesis, "checked", "{discarded", "{waiting", {"id": 1})
    with sites.pipe("checked"):
        k.eventually(lambda: sites.lake.objects and len(data_of(kinesis, "failed")) == 2, what="two dead letters")
        (letter,) = (line for line in sites.output("pipe", "dead", "checked").splitlines() if "{discarded" in line)
        sites.output("pipe", "discard", "checked", text=letter)
    sites.lake.objects.clear()
    put(kinesis, "columns", {"id": 1, "first_only": "a"})
    with sites.pipe("columns"):
        k.eventually(lambda: sites.lake.objects, what="a file")


def fill_applied_stream(sites: Sites) -> None:
    kinesis = k.client(sites.server)
    sites.output("apply", "-f", "-", f"--data-dir={sites.server.data_dir}", text=APPLIED_STREAM)
    k.wait_active(kinesis, "members")
    mirrors.split(kinesis, "members")
    members = kpl.members(20)
    aggregate = {"PartitionKey": "a", "ExplicitHashKey": str(kpl.hash_key(members[0][0])), "Data": kpl.pack(members)}
    (result,) = kinesis.put_records(StreamName="members", Records=[aggregate])["Records"]
    assert result["ShardId"] == "shardId-999999999999", "the result of a misrouted aggregate"


def fill_discards(sites: Sites) -> None:
    """Leaves `bad-2` and `bad-3` waiting."""
    kinesis = k.client(sites.server)
    change(kinesis, "start_stream_encryption", "discards", EncryptionType="KMS", KeyId="alias/aws/kinesis")
    put(kinesis, "discards", "bad-1", "bad-2", "good", "bad-3")

    def letters() -> list[str]:
        return sites.run("pipe", "dead", "discards").stdout.splitlines()

    with sites.pipe("discards"):
        k.eventually(lambda: len(letters()) == 3, what="three discarded records")
        sites.output("pipe", "discard", "discards", text=letters()[0])
    assert sum(key.startswith("discarded/discards/") for key in sites.state()) == 2


def write(release: str, folder: Path, scratch: Path) -> None:
    """Both servers are killed, so their writes are not flushed."""
    clock = FixedClock(scratch / "clock", START)
    with running(folder, clock) as sites:
        for name in ("mirror", "checked", "failed", "columns", "members-copy", "discards"):
            mirrors.create(k.client(sites.server), name, 1)
        fill_mirror(sites)
        fill_encrypted_pipes(sites)
        fill_applied_stream(sites)
        fill_discards(sites)
        facts = {"state": sites.state(), "applied": yaml.safe_load(sites.output("streams", "get", "members"))}
        for server in (sites.server, sites.source):
            server.kill()
            # With it, a server would take the unpacked directory for a copy, and replace its shards.
            (server.data_dir / "BIRTH").unlink()
    pack(release, "pipes", folder, facts, clock)
