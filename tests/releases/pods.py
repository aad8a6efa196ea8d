"""Three shard pods as processes on loopback addresses, and a client of their gRPC service.

Without the Kubernetes API, pods find each other by DNS names. Each process has a mount namespace with its own /etc/hosts.
"""

from __future__ import annotations

import functools
import hashlib
import http.client
import json
import struct
import subprocess
import tempfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from grpc_tools import protoc

from harness.kinesis import eventually
from harness.server import Server, binary, free_port
from releases.archive import START, FixedClock

NAMESPACE = "kinesis"
NAMES = ("pool-0", "pool-1", "pool-2")
PROTO = Path(__file__).parents[2] / "dataplane/storage/shard-api/proto/shard.proto"
SERVICE = "anabranch.shard.v1.ShardService"
CALL_SECONDS = 30
UNSHARE = ("unshare", "--user", "--map-root-user", "--mount")


def can_unshare() -> bool:
    return subprocess.run([*UNSHARE, "true"], capture_output=True).returncode == 0


@functools.cache
def methods() -> Any:
    with tempfile.NamedTemporaryFile() as file:
        assert protoc.main(["protoc", f"--proto_path={PROTO.parent}", f"--descriptor_set_out={file.name}", str(PROTO)]) == 0
        described = descriptor_pb2.FileDescriptorSet.FromString(file.read())
    pool = descriptor_pool.DescriptorPool()
    pool.Add(described.file[0])
    return pool.FindServiceByName(SERVICE).methods_by_name


def shard(number: int, **more: Any) -> dict[str, Any]:
    """Shard 0 is the only one of the stream `expiring`."""
    return {
        "uid": bytes([number + 1]) * 16,
        "stream": "orders" if number else "expiring",
        "id": number,
        "created_ms": START * 1000,
        "is_child": number in (2, 3),
        "range_start": bytes(16),
        "range_end": b"\xff" * 16,
        **more,
    }


class Pod(Server):
    def __init__(self, name: str, address: str, shard_port: int, folder: Path, env: dict[str, str]):
        self.name, self.address, self.shard_port, self.folder = name, address, shard_port, folder
        hosts = (*UNSHARE, "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', env["HOSTS"])
        super().__init__(data_dir=folder / name, env=env, wrapper=hosts)

    def command(self) -> list[str]:
        command = [*self.wrapper, binary(), "shard", f"--pod-name={self.name}", f"--namespace={NAMESPACE}", "--no-limits"]
        command += [f"--listen={self.address}:{self.shard_port}", f"--shard-port={self.shard_port}"]
        command += [f"--admin-listen=127.0.0.1:{self.admin_port}", f"--data-dir={self.data_dir}"]
        return [*command, f"--encryption-keys={self.folder / 'keys.yaml'}", "--retention-interval=1s"]

    def wait_ready(self, seconds: float) -> None:
        """Without the Kubernetes API, a pod serves but is not ready: it cannot know which replicas it lacks."""

        def serves() -> bool:
            assert self.running(), self.log_tail()
            with closing(http.client.HTTPConnection("127.0.0.1", self.admin_port, timeout=5)) as connection:
                try:
                    connection.request("GET", "/readyz")
                    response = connection.getresponse()
                    return response.status == 200 or b"has not listed the shards" in response.read()
                except OSError:
                    return False

        eventually(serves, seconds=seconds, what=f"{self.name} serves")

    def call(self, name: str, **fields: Any) -> Any:
        method = methods()[name]
        request = message_factory.GetMessageClass(method.input_type)(**fields).SerializeToString()
        with grpc.insecure_channel(f"ipv4:{self.address}:{self.shard_port}", [("grpc.enable_http_proxy", 0)]) as channel:
            response = channel.unary_unary(f"/{SERVICE}/{name}")(request, CALL_SECONDS, wait_for_ready=True)
        return message_factory.GetMessageClass(method.output_type).FromString(response)

    def execute(self, kind: str, **fields: Any) -> Any:
        """Returns the result of one command. Its response is one message, like that of a unary call."""
        (result,) = self.call("Commands", commands=[{kind: fields}]).results
        return result

    def create(self, described: dict[str, Any]) -> None:
        result = self.execute("create", shard=described)
        assert not result.HasField("refused"), result

    def append(self, number: int, label: str, key_id: str = "", seconds: float = CALL_SECONDS / 2) -> Any:
        """Returns the result of an append of two records. The label decides the token, so a repeated append is applied once."""
        records = [{"partition_key": b"key", "data": label.encode() * count} for count in (1, 100)]
        append = {"record_count": len(records)}
        append["uid_high"], append["uid_low"] = struct.unpack(">QQ", shard(number)["uid"])
        append["token_high"], append["token_low"] = struct.unpack_from(">QQ", hashlib.sha256(label.encode()).digest())
        response = self.call("AppendMany", time_limit_ms=round(seconds * 1000), key_id=key_id, appends=[append], records=records)
        assert not response.malformed, response
        return response.results[0]

    def replica(self) -> dict[str, Any]:
        return {"pod": self.name, "node": int.from_bytes(self.call("Describe").disk_uid[8:], "big")}

    def creation_step(self, step: str, ballot: int, described: dict[str, Any]) -> Any:
        """Returns the state of the replica."""
        result = self.execute("creation", shard=described, step=step, ballot=ballot)
        assert not result.HasField("refused"), result
        return result.replica

    def identity(self) -> dict[str, Any]:
        """The ID of the disk, and its shard manifest."""
        described = self.call("Describe")
        manifest = sorted(it.SerializeToString().hex() for it in described.shards)
        return {"disk": described.disk_uid.hex(), "manifest": manifest}

    def state(self, number: int) -> dict[str, Any] | None:
        """What this replica has applied. The records are in their stored form, with the term and the index of their entry."""
        facts = self.call("Facts", shard=shard(number))
        read = self.call("Read", shard=shard(number), records_max=10_000, bytes_max=3 << 20, **{"from": {"trim_horizon": True}})
        if not facts.HasField("facts") or not read.HasField("batch"):
            return None
        return {
            "phase": facts.facts.phase,
            "nextOrdinal": facts.facts.next_ordinal,
            "voters": sorted([it.pod, it.node] for it in facts.facts.voters),
            "entries": [[it.log_index, it.header.hex(), hashlib.sha256(it.payload).hexdigest()] for it in read.batch.slices],
        }


class Pods:
    """The pods of one pool, with their volumes in `folder`. By default, nothing answers at the URL of their Kubernetes API."""

    def __init__(self, folder: Path, scratch: Path, clock: FixedClock, api_port: int | None = None):
        addresses = {name: f"127.0.0.{11 + index}" for index, name in enumerate(NAMES)}
        (scratch / "hosts").write_text("".join(f"{ip} {name}.pool.{NAMESPACE}.svc\n" for name, ip in addresses.items()))
        kubeconfig = {
            "clusters": [{"name": "test", "cluster": {"server": f"http://127.0.0.1:{api_port or free_port()}"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test"}}],
            "current-context": "test",
        }
        (scratch / "kubeconfig").write_text(json.dumps(kubeconfig))
        env = {**clock.environment(), "HOSTS": str(scratch / "hosts"), "KUBECONFIG": str(scratch / "kubeconfig")}
        env |= {"HTTP_PROXY": "", "http_proxy": "", "HTTPS_PROXY": "", "https_proxy": ""}
        port = free_port()
        self.all = [Pod(name, address, port, folder, env) for name, address in addresses.items()]

    def __enter__(self) -> Pods:
        return self

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        for pod in self.all:
            if error is not None:
                print(pod.log_tail(30))
            pod.discard()

    def at_leader(self, call: Callable[[Pod], Any]) -> Any:
        """Calls the running pods until one does not refuse."""

        def attempt() -> list[Any]:
            responses = (call(pod) for pod in self.all if pod.running())
            return next(([response] for response in responses if not response.HasField("refused")), [])

        return eventually(attempt, what="the response of a leader")[0]

    def append(self, number: int, label: str, key_id: str = "") -> int:
        """Returns the ordinal of the first record."""
        return int(self.at_leader(lambda pod: pod.append(number, label, key_id)).appended.first_ordinal)

    def make_all_voters(self, number: int) -> None:
        change = {"shard": shard(number), "desired": [pod.replica() for pod in self.all]}
        eventually(lambda: self.at_leader(lambda pod: pod.call("ChangeReplicas", **change)).is_done, what="three voters")
