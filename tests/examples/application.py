"""What the examples share: data sets, and a server that runs the manifests of an example."""

from __future__ import annotations

import runpy
import subprocess
import tarfile
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from pipes.programs import TESTS, Function
from pipes.stand_ins import as_bytes

from harness import kinesis as k
from harness.ports import free_port
from harness.server import Server

#: The largest `PutRecords` call.
BATCH = 500
EXAMPLES = TESTS.parent / "examples"


def load(name: str, file: str) -> dict:
    """What a Python file of an example defines."""
    return runpy.run_path(str(EXAMPLES / name / file))


def manifests_of(name: str, replacements: dict[str, str]) -> str:
    manifests = (EXAMPLES / name / "manifests.yaml").read_text()
    for address, here in replacements.items():
        assert address in manifests, address
        manifests = manifests.replace(address, here)
    return manifests


def dataset(package: str) -> tarfile.TarFile:
    """The source package of a Python library that carries a data set."""
    command = [TESTS / "../tools/setup/dataset.sh", package]
    return tarfile.open(subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip())


@contextmanager
def on_this_machine(name: str, replacements: dict[str, str], files: dict[str, str] | None = None) -> Iterator[object]:
    """A server with the manifests of an example, and its function `app.py`. Gives a client of the Kinesis API.

    In a cluster, `kubectl apply` takes the same manifests. `replacements` are the addresses of this machine. `files` are beside
    `app.py`, as in the image of a function.
    """
    manifests = manifests_of(name, replacements)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="anabranch-example-")))
        (directory / "manifests").mkdir()
        (directory / "manifests/all.yaml").write_text(manifests)
        runtime_api = f"127.0.0.1:{free_port()}"
        server = stack.enter_context(Server("--manifests", str(directory / "manifests"), "--runtime-api", runtime_api))
        function = Function((EXAMPLES / name / "app.py").read_text(), runtime_api, directory / "function", files)
        stack.callback(function.kill)
        yield k.client(server)


def put(kinesis, stream: str, records: Iterable[tuple[str, dict | bytes]]) -> int:
    """Put JSON documents, or bytes, with their partition keys. Returns their number."""
    entries = [{"PartitionKey": key, "Data": as_bytes(document)} for key, document in records]

    def is_accepted(left: list[dict]) -> bool:
        """A cluster throttles puts beyond the capacity of a shard."""
        results = kinesis.put_records(StreamName=stream, Records=left)["Records"]
        left[:] = [entry for entry, result in zip(left, results, strict=True) if "ErrorCode" in result]
        return not left

    for start in range(0, len(entries), BATCH):
        k.eventually(partial(is_accepted, entries[start : start + BATCH]), what="the batch is accepted", pause=0.2)
    return len(entries)
