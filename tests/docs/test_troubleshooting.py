"""The server answers with the errors that the troubleshooting page lists."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
from botocore.exceptions import ClientError

from api.python.test_manage_commands import run
from harness import credentials
from harness import kinesis as k
from harness.clock import Clock, needs_faketime
from harness.server import Server, binary

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/operate/troubleshooting.md"
STREAM = "orders"


class Error(NamedTuple):
    code: str
    message: str


def listed() -> list[Error]:
    """A heading is an error code, and each item below it begins with a part of a message."""
    sections = re.findall(r"(?ms)^## (\w+)\n(.*?)(?=^## |\Z)", PAGE.read_text())
    return [Error(code, message) for code, text in sections for message in re.findall(r"(?m)^\* `([^`]+)`", text)]


def error_of(call: Callable[..., object], **arguments: object) -> Error:
    with pytest.raises(ClientError) as caught:
        call(**arguments)
    error = caught.value.response["Error"]
    return Error(error["Code"], error["Message"])


def throttling_of(call: Callable[..., object], **arguments: object) -> Error:
    return error_of(lambda: [call(**arguments) for _ in range(200)])


def client(server: Server, key: credentials.Key = credentials.OWNER, **config: str):
    return k.client(server, **{"access_key": key.access_key, "secret_key": key.secret_key, **config})


def create(kinesis) -> None:
    kinesis.create_stream(StreamName=STREAM, ShardCount=1)
    k.wait_active(kinesis, STREAM)


def put(kinesis, data: bytes = b"order", stream: str = STREAM) -> str:
    return kinesis.put_record(StreamName=stream, PartitionKey="a", Data=data)["SequenceNumber"]


def resume(kinesis, checkpoint: str) -> None:
    k.iterator(kinesis, STREAM, kind="AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=checkpoint)


def server_with_keys(folder: Path, env: dict[str, str] | None = None) -> Server:
    keys = credentials.write(folder / "credentials.yaml")
    return Server("--credentials", str(keys), anonymous=False, limits=True, env=env)


def wrong_requests(folder: Path) -> Iterator[Error]:
    with server_with_keys(folder) as server:
        kinesis = client(server)
        create(kinesis)
        yield error_of(client(server, access_key="AKIAUNKNOWN").list_streams)
        yield error_of(client(server, secret_key="another secret").list_streams)
        yield error_of(client(server, region_name="eu-west-1").list_streams)
        yield error_of(put, kinesis=client(server, credentials.READER))
        yield error_of(put, kinesis=kinesis, stream="missing")
        yield error_of(create, kinesis=kinesis)
        yield error_of(kinesis.create_stream, StreamName="huge", ShardCount=30_000)
        yield error_of(put, kinesis=kinesis, data=bytes(2 * 1024 * 1024))
        yield throttling_of(kinesis.get_records, ShardIterator=k.iterator(kinesis, STREAM))
        yield throttling_of(put, kinesis=kinesis, data=bytes(1_000_000))


def wrong_clocks(folder: Path) -> Iterator[Error]:
    clock = Clock(folder / "clock")
    with server_with_keys(folder, clock.environment()) as server:
        kinesis = client(server)
        create(kinesis)
        iterator = k.iterator(kinesis, STREAM)
        clock.set("+6m")
        yield error_of(kinesis.get_records, ShardIterator=iterator)
        for offset in ("+20m", "-20m"):
            clock.set(offset)
            yield error_of(kinesis.list_streams)


def lost_checkpoints(folder: Path) -> Iterator[Error]:
    with Server() as server:
        kinesis = client(server)
        create(kinesis)
        assert server.stop() == 0
        shutil.copytree(server.data_dir, folder / "backup")
        server.start()
        checkpoint = put(kinesis)
    restore = [binary(), "restore", folder / "backup", "--data-dir", folder / "restored"]
    subprocess.run(restore, check=True, capture_output=True, timeout=60)
    with Server(data_dir=folder / "restored") as server:
        kinesis = client(server)
        yield error_of(resume, kinesis=kinesis, checkpoint=checkpoint)
        yield error_of(k.iterator, kinesis=kinesis, name=STREAM, shard_id="shardId-000000000001")
        kinesis.delete_stream(StreamName=STREAM)
        k.wait_gone(kinesis, STREAM)
        create(kinesis)
        yield error_of(resume, kinesis=kinesis, checkpoint=checkpoint)


def full_disk() -> Error:
    with Server() as server:
        kinesis = client(server)
        create(kinesis)
        assert server.stop() == 0
        server.extra_args = ["--reserve-bytes", str(2 * shutil.disk_usage(server.data_dir).total)]
        server.start()
        [record] = kinesis.put_records(StreamName=STREAM, Records=[{"PartitionKey": "a", "Data": b"order"}])["Records"]
        return Error(record["ErrorCode"], record["ErrorMessage"])


def full_stream() -> Error:
    with Server() as server:
        kinesis = client(server)
        run(server, "streams", "create", STREAM, "--max-size=1MiB")
        for _ in range(3):
            [record] = kinesis.put_records(StreamName=STREAM, Records=[{"PartitionKey": "a", "Data": bytes(600_000)}])["Records"]
        return Error(record["ErrorCode"], record["ErrorMessage"])


# These need a saturated machine or a cluster, so they are only compared with the sources.
NOT_PROVOKED = [
    Error("ResourceNotFoundException", "has lost all its records"),
    Error("ProvisionedThroughputExceededException", "Rate exceeded: the server is overloaded"),
    Error("ServiceUnavailable", "The stream catalog is temporarily unavailable"),
]


def describes(entry: Error, error: Error) -> bool:
    pattern = ".+".join(map(re.escape, entry.message.split("…")))
    return entry.code == error.code and re.search(pattern, error.message) is not None


@needs_faketime
def test_the_page_lists_the_errors_of_a_real_server(tmp_path: Path) -> None:
    errors = [*wrong_requests(tmp_path), *wrong_clocks(tmp_path), *lost_checkpoints(tmp_path), full_disk(), full_stream()]
    entries = listed()
    assert [error for error in errors if not any(describes(entry, error) for entry in entries)] == []
    assert [entry for entry in entries if not any(describes(entry, error) for error in errors)] == NOT_PROVOKED


@pytest.mark.parametrize("entry", NOT_PROVOKED, ids=lambda it: it.code)
def test_the_other_messages_are_in_the_sources(entry: Error) -> None:
    sources = (path for path in (ROOT / "dataplane").rglob("*.rs") if not path.stem.endswith("_test"))
    assert any(entry.message in path.read_text() for path in sources)
