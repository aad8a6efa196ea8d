"""An application moves in: the KPL writes at the source, and the KCL begins there and continues here."""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from pipes import kpl
from pipes.mirrors import OtherSite, by_range, create, first_copies, manifest, owner, split
from pipes.programs import TESTS, java_command
from pipes.stand_ins import Authority
from pipes.test_catalog import apply
from pipes.test_control import anabranch

import pytest

from harness import kinesis as k
from harness.clock import Clock, needs_faketime
from harness.credentials import OWNER
from harness.ports import free_port
from harness.process import Process
from harness.server import REGION, Server
from harness.waiting import eventually

STREAM = "orders"
APPLICATION = "billing"


def program(name: str, scratch: Path) -> list[str]:
    return java_command(TESTS / "pipes/libraries" / name, scratch, TESTS / "api/java")


def environment(server: Server) -> dict[str, str]:
    keys = {"AWS_ACCESS_KEY_ID": OWNER.access_key, "AWS_SECRET_ACCESS_KEY": OWNER.secret_key}
    return {"AWS_ENDPOINT_URL": server.endpoint, "AWS_REGION": REGION, **keys}


class Kpl:
    def __init__(self, process: subprocess.Popen[bytes], keys: list[str]):
        self.process, self.keys = process, keys

    def write(self, turn: str) -> list[kpl.Member]:
        """One record of each key: the KPL keeps no order within a flush."""
        self.process.stdin.write("".join(f"{key} {turn}\n" for key in self.keys).encode() + b"\n")
        self.process.stdin.flush()
        assert b"acknowledged\n" in self.process.stdout, "the KPL has ended"
        return [(key, turn.encode()) for key in self.keys]


@contextmanager
def producer(site: Server, tls_port: int, keys: list[str], scratch: Path) -> Iterator[Kpl]:
    """The end of its input stops the KPL with its native process."""
    command = [*program("Producer.java", scratch), STREAM, str(tls_port), str(scratch / "ca.crt")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=os.environ | environment(site)) as process:
        yield Kpl(process, keys)


class Kcl(Process):
    def __init__(self, server: Server, scratch: Path):
        command = [*program("Consumer.java", scratch), STREAM, APPLICATION]
        super().__init__(command, scratch / f"kcl-{server.port}.log", env=environment(server))

    def seen(self) -> list[kpl.Member]:
        return [(key, data.encode()) for key, data in re.findall(r"(?m)^record (\S+) (\S+)\n", self.log())]

    def wait_for_records(self, expected: list[kpl.Member]) -> None:
        def has_all() -> bool:
            assert self.running(), self.log_tail()
            return set(self.seen()) >= set(expected)

        eventually(has_all, seconds=180, what="the records at the KCL", details=self.log_tail)

    def __enter__(self) -> Kcl:
        return self.spawn()

    def __exit__(self, *_: object) -> None:
        self.kill()


def lease_scan(site: Server) -> str:
    """What `aws dynamodb scan` prints."""
    scan = owner(site, "dynamodb").scan(TableName=APPLICATION, ConsistentRead=True)
    return json.dumps({name: value for name, value in scan.items() if name != "ResponseMetadata"})


@needs_faketime
@pytest.mark.nightly
def test_an_imported_application_skips_no_record_and_repeats_only_recent_ones(tmp_path):
    """The clock of both servers jumps, so that the old records, the checkpoints and the import are five minutes apart."""
    clock, tls_port = Clock(tmp_path / "clock"), free_port()
    Authority(tmp_path)
    tls = ("--tls-listen", f"127.0.0.1:{tls_port}", "--tls-cert", f"{tmp_path}/server.crt", "--tls-key", f"{tmp_path}/server.key")
    with OtherSite(*tls, env=clock.environment()) as site, Server(env=clock.environment()) as server:
        there, here = owner(site), k.client(server)
        create(here, STREAM, 4)
        source = {"arn": create(there, STREAM, 4), "endpoint": f"https://127.0.0.1:{tls_port}"}
        authority = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "ca"}}
        authority["stringData"] = {"ca.crt": (tmp_path / "ca.crt").read_text()}
        text = f"{json.dumps(authority)}\n---\n" + manifest(STREAM, source | {"tls": {"ca": {"name": "ca", "key": "ca.crt"}}})
        (tmp_path / "mirror.yaml").write_text(text)
        apply(server, text)
        idle = by_range(there, STREAM)[-1]
        keys = [key for key, _ in kpl.members(400) if not kpl.owns(idle, kpl.hash_key(key))]

        def wait_for_copies(expected: list[kpl.Member]) -> None:
            eventually(lambda: set(kpl.read_as_kcl(here, STREAM)) >= set(expected), what="the copies")

        with producer(site, tls_port, keys, tmp_path) as application:
            with Kcl(site, tmp_path) as before:
                old = application.write("old-1") + application.write("old-2")
                wait_for_copies(old)
                before.wait_for_records(old)
                clock.set("+5m")
                processed = application.write("processed")
                before.wait_for_records(processed)
            unprocessed = application.write("before-the-split")
            split(there, STREAM)
            here.update_shard_count(StreamName=STREAM, TargetShardCount=8, ScalingType="UNIFORM_SCALING")
            k.wait_active(here, STREAM)
            unprocessed += application.write("after-the-split")
            wait_for_copies(unprocessed)
            clock.set("+10m")

            (tmp_path / "leases.json").write_text(lease_scan(site))
            files = ("--leases", f"{tmp_path}/leases.json", "-f", f"{tmp_path}/mirror.yaml")
            imported = json.loads(anabranch(server, "consumers", "import", APPLICATION, *files, "--watch", "0s", "-o", "json"))
            with Kcl(server, tmp_path) as after:
                unprocessed += application.write("after-the-import")
                after.wait_for_records(unprocessed)

        first_shard = k.read_all(there, STREAM, "shardId-000000000001")
        assert any(it["Data"].startswith(kpl.MAGIC) for it in first_shard), "the KPL has not aggregated"
        repeated = set(after.seen()) & set(processed)
        assert [it for it in first_copies(after.seen()) if it not in repeated] == kpl.by_key(unprocessed)
        assert len(repeated) <= imported["RepeatedRecordsMax"]
        assert first_copies(kpl.read_as_kcl(here, STREAM)) == kpl.by_key(old + processed + unprocessed)
