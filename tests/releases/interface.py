"""What a build offers to scripts and manifests, in a form that can be stored and compared.

`interfaces/` has this for the last release. Of each earlier one, it has the CRDs, the accepted manifests and their streams,
because its objects can still be stored in Kubernetes. To add a release, in `tests/`:

    PYTHONPATH=../tools python -m releases.interface COMMIT BINARIES

BINARIES is the `bin` folder of `tools/setup/release.sh COMMIT`.
"""

from __future__ import annotations

import argparse
import io
import itertools
import json
import lzma
import os
import re
import subprocess
import tarfile
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from pipes.stand_ins import manifests
from pipes.test_catalog import apply
from pipes.test_formats import listed
from typing import Any

import yaml

from api.python.queue_client import Queue
from harness import kinesis as k
from harness.server import Server, binary
from reference import help_text, metrics
from releases import archive

ROOT = Path(__file__).resolve().parents[2]
FOLDER = Path(__file__).resolve().parent / "interfaces"
#: The chart has a copy of the CRDs.
ARCHIVED = ("charts/anabranch", "crds/rules.yaml", "tests/chart/cases")
BINARIES = ("anabranch", "anabranch-operator", "anabranch-bench")
BRIEFLY = "--duration 200ms --warmup 0s --shards 1"
#: Run in this order against one server, with `--output json`.
SCRIPT = (
    "streams create orders --shards 2",
    "streams list",
    "streams describe orders",
    "put orders hello --key a",
    "put orders",
    "get orders shardId-000000000000",
    "tail orders --from trim-horizon --no-follow",
    "reshard orders --to 4",
    "shards orders",
    "records orders",
    "consumers",
    "status",
    "status orders",
    "streams delete orders",
    "queue list",
    "queue receive work --wait 20s --limit 1",
    "pipe list",
    "status jobs",
    f"bench put-records {BRIEFLY}",
    f"bench put-record {BRIEFLY}",
    f"bench get-records --fill 1MiB {BRIEFLY}",
    f"bench subscribe --consumers 1 {BRIEFLY}",
    f"bench idle --streams 2 {BRIEFLY}",
    "bench disk --duration 50ms --size 1MiB",
)
#: Parts of DescribeStreamSummary that depend on the time.
VOLATILE = ("StreamCreationTimestamp", "StreamStatus", "StreamId")
#: A key file that knows every key ID. The key is 32 zero bytes.
KEYS = f"default: {'A' * 43}=\n"


@dataclass(frozen=True)
class Release:
    name: str

    def recorded(self, part: str) -> Any:
        return json.loads((FOLDER / self.name / f"{part}.json").read_text())

    def unpack(self, folder: Path) -> Path:
        """The files of ARCHIVED. An earlier release may have only its CRDs and `crds/rules.yaml`."""
        subprocess.run(["tar", "-xf", FOLDER / self.name / "kubernetes.tar.xz", "-C", folder], check=True, timeout=60)
        return folder


RELEASES = [Release(name) for name in archive.RELEASES]
LAST = Release(archive.LAST)


def run(*words: str | Path, cwd: Path | None = None, **env: str) -> subprocess.CompletedProcess[str]:
    """Without the caller's endpoint and credentials."""
    return subprocess.run(words, env=env, cwd=cwd, input="one\ntwo\n", capture_output=True, encoding="utf-8", timeout=120)


def command_line(folder: Path) -> dict[str, dict[str, list[str]]]:
    """For each command, its arguments and what a script can rely on. Positional arguments are named by their position."""
    found: dict[str, dict[str, list[str]]] = {}
    for name in BINARIES:
        for command in help_text.commands(folder / name):
            arguments = found.setdefault(" ".join([name, *command.words]), {})
            positions = itertools.count()
            for argument in command.arguments:
                # A default with a space is a description.
                default = "" if " " in argument.default else argument.default
                facts = {"short": argument.short, "env": argument.env, "default": default}
                listed = [f"{key} {value}" for key, value in facts.items() if value]
                listed += [f"value {choice}" for choice, _ in argument.choices]
                listed += ["optional"] if argument.name.startswith("[") else []
                arguments[argument.name if argument.name.startswith("--") else f"#{next(positions)}"] = listed
    return found


def json_outputs(commands: list[str]) -> dict[str, list[str]]:
    """The paths and types in the output of each command."""
    shapes = {}
    with Server() as server:
        for command in commands:
            words = command.split()
            if command == "queue list":
                _create_queue(k.client(server))
            if command == "pipe list":
                _create_pipe(server)
            done = run(binary(), *words, "--output", "json", cwd=server.scratch, ANABRANCH_ENDPOINT=server.endpoint)
            # A busy machine may finish no request of a short benchmark. It then reports a partial success, in the same shape.
            assert done.returncode in ((0, 3) if words[0] == "bench" else (0,)), f"{command}: {done.stderr}"
            shapes[command] = sorted({path for document in _documents(done.stdout) for path in _shape("", document)})
    return shapes


def _create_queue(kinesis: Any) -> None:
    """The queue `work` with one record."""
    kinesis.create_stream(StreamName="jobs", StreamModeDetails={"StreamMode": "ON_DEMAND"})
    k.wait_active(kinesis, "jobs")
    Queue.create(kinesis, "jobs", QueueName="work").put(b"job")


def _create_pipe(server: Server) -> None:
    """It is paused, so that its status does not depend on the time."""
    apply(server, manifests({"jobs": {"paused": True, "to": {"stream": {"name": "copy"}}}}))
    k.eventually(lambda: listed(server, "jobs").get("Phase") == "Paused", what="the pipe")


def _documents(text: str) -> Iterator[object]:
    while text := text.lstrip():
        document, end = json.JSONDecoder().raw_decode(text)
        yield document
        text = text[end:]


def _shape(path: str, value: object) -> Iterator[str]:
    # The keys of `errors` are data. A curve is null until the server has taken samples, which only a slow run sees.
    if isinstance(value, dict) and path != ".errors" and not path.endswith(".Curve"):
        for key, member in value.items():
            yield f"{path}.{key}"
            yield from _shape(f"{path}.{key}", member)
    elif isinstance(value, list):
        for element in value:
            yield from _shape(f"{path}[]", element)
    elif isinstance(value, str | int | float):
        yield f"{path}: {'boolean' if isinstance(value, bool) else 'string' if isinstance(value, str) else 'number'}"


def accepted_manifests(source: Path) -> list[dict[str, Any]]:
    """The objects that the release's own table of rules accepts."""
    rows = yaml.safe_load((source / "crds" / "rules.yaml").read_text())
    return [
        {
            "apiVersion": "anabranch.dev/v1alpha1",
            "kind": row["kind"],
            "metadata": {"name": row.get("name", f"row-{number}")},
            "spec": row["spec"],
        }
        for number, row in enumerate(rows)
        if "refused" not in row
    ]


def streams_of_manifests(source: Path) -> dict[str, dict[str, Any]]:
    """What the Kinesis API says about each stream that a single server makes from the release's manifests."""
    manifests = {}
    for manifest in accepted_manifests(source):
        # Ten thousand shards would only take time.
        if manifest["kind"] == "DataStream" and manifest["spec"].get("shards", 1) <= 100:
            manifests[manifest["spec"].get("streamName", manifest["metadata"]["name"])] = manifest
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "manifests").mkdir()
        (folder / "manifests" / "streams.yaml").write_text("\n---\n".join(map(json.dumps, manifests.values())))
        (folder / "keys.yaml").write_text(KEYS)
        flags = ("--manifests", str(folder / "manifests"), "--encryption-keys", str(folder / "keys.yaml"), "--no-autoscaling")
        with Server(*flags) as server:
            kinesis = k.client(server)
            k.eventually(lambda: set(manifests) <= set(kinesis.list_streams()["StreamNames"]), what="a stream for each manifest")
            return {stream: _described(kinesis, stream) for stream in manifests}


def _described(kinesis: Any, stream: str) -> dict[str, Any]:
    k.wait_active(kinesis, stream)
    summary = kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]
    summary["Tags"] = kinesis.list_tags_for_stream(StreamName=stream)["Tags"]
    return {key: value for key, value in summary.items() if key not in VOLATILE}


def metric_families(source: Path) -> dict[str, dict[str, Any]]:
    return {metric.name: {"type": metric.type, "labels": list(metric.labels)} for metric in metrics.find(source)}


def scrape() -> str:
    """The metrics of a single server after a put and a get."""
    with Server() as server:
        kinesis = k.client(server)
        kinesis.create_stream(StreamName="orders", ShardCount=1)
        k.wait_active(kinesis, "orders")
        shard = kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"hello")["ShardId"]
        iterator = kinesis.get_shard_iterator(StreamName="orders", ShardId=shard, ShardIteratorType="TRIM_HORIZON")
        assert kinesis.get_records(ShardIterator=iterator["ShardIterator"])["Records"]
        return server.metrics()


def series(text: str) -> list[str]:
    """Names with labels and label values, without the samples and the random UIDs of shards."""
    text = re.sub(r'shard_uid="\w+"', 'shard_uid="UID"', text)
    return sorted(line.rpartition(" ")[0] for line in text.splitlines() if not line.startswith("#"))


def record(commit: str, binaries: Path) -> None:
    os.environ["ANABRANCH_BIN"] = str(binaries / "anabranch")
    folder = FOLDER / commit
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "kubernetes.tar.xz").write_bytes(lzma.compress(_archive(commit, *ARCHIVED)))
    with tempfile.TemporaryDirectory() as name, tarfile.open(fileobj=io.BytesIO(_archive(commit))) as sources:
        sources.extractall(name)
        parts = {
            "commands": command_line(binaries),
            "outputs": json_outputs(list(SCRIPT)),
            "streams": streams_of_manifests(Path(name)),
            "metrics": metric_families(Path(name)),
            "series": {"standalone": series(scrape())},
        }
    for part, content in parts.items():
        lines = (f"{json.dumps(key)}: {json.dumps(value)}" for key, value in content.items())
        (folder / f"{part}.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


def _archive(commit: str, *paths: str) -> bytes:
    return subprocess.run(["git", "-C", ROOT, "archive", commit, *paths], check=True, capture_output=True, timeout=60).stdout


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Record the interface of a release.")
    parser.add_argument("commit")
    parser.add_argument("binaries", type=Path)
    options = parser.parse_args()
    record(options.commit, options.binaries.resolve())
