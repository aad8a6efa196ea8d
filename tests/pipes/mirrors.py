"""What the tests of mirrors share: a second site, and a mirror with the records that it must copy."""

from __future__ import annotations

import json
import math
import time
from dataclasses import dataclass, field
from pipes import kpl
from pipes.sources import Kinesalite
from pipes.test_formats import listed
from typing import Any

from harness import kinesis as k
from harness.credentials import OWNER, Key
from harness.server import Server
from harness.service import Service
from harness.waiting import eventually

READ_ACTIONS = ("DescribeStreamSummary", "ListShards", "GetShardIterator", "GetRecords", "SubscribeToShard")
#: All that a mirror may do at its source.
MIRROR = Key("AKIAMIRROR0000000000", "mirrorSecret", "mirror", rules=((tuple(f"kinesis:{it}" for it in READ_ACTIONS), ("*",)),))


class OtherSite(Server):
    """A second Anabranch, with the limits of AWS. It verifies signatures."""

    def __init__(self, *arguments: str, env: dict[str, str] | None = None):
        super().__init__(*arguments, anonymous=False, limits=True, env=env)
        keys = self.scratch / "credentials.yaml"
        keys.write_text(f"{OWNER.yaml()}\n{MIRROR.yaml()}\n")
        keys.chmod(0o600)
        self.extra_args += ["--credentials", str(keys)]


def owner(server: Service, service: str = "kinesis"):
    return k.client(server, service, access_key=OWNER.access_key, secret_key=OWNER.secret_key)


def create(kinesis, stream: str, shards: int) -> str:
    """Returns the ARN."""
    k.patiently(kinesis.create_stream, StreamName=stream, ShardCount=shards)
    k.wait_active(kinesis, stream)
    return kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamARN"]


def register(kinesis, arn: str) -> str:
    """Returns the ARN of an active consumer."""
    consumer = kinesis.register_stream_consumer(StreamARN=arn, ConsumerName="mirror")["Consumer"]["ConsumerARN"]
    status = lambda: kinesis.describe_stream_consumer(ConsumerARN=consumer)["ConsumerDescription"]["ConsumerStatus"]  # noqa: E731
    eventually(lambda: status() == "ACTIVE", what="the consumer")
    return consumer


def split(kinesis, stream: str) -> None:
    """Halves the open shard with the lowest hash keys."""
    shard = by_range(kinesis, stream)[0]
    middle = int(shard["HashKeyRange"]["EndingHashKey"]) // 2 + 1
    kinesis.split_shard(StreamName=stream, ShardToSplit=shard["ShardId"], NewStartingHashKey=str(middle))
    k.wait_active(kinesis, stream)


def merge(kinesis, stream: str) -> None:
    """Merges the two open shards with the highest hash keys."""
    left, right = by_range(kinesis, stream)[-2:]
    kinesis.merge_shards(StreamName=stream, ShardToMerge=left["ShardId"], AdjacentShardToMerge=right["ShardId"])
    k.wait_active(kinesis, stream)


def by_range(kinesis, stream: str) -> list[dict]:
    return sorted(k.open_shards(kinesis, stream), key=lambda shard: int(shard["HashKeyRange"]["StartingHashKey"]))


def first_copies(found: list[kpl.Member]) -> list[kpl.Member]:
    return kpl.by_key(list(dict.fromkeys(found)))


def manifest(name: str, source: dict, target: str | None = None, key: Key = MIRROR) -> str:
    keys = {"AWS_ACCESS_KEY_ID": key.access_key, "AWS_SECRET_ACCESS_KEY": key.secret_key}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": keys}
    spec = {"source": {"credentials": name, **source}, "to": {"stream": {"name": target or name}}}
    pipe = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": {"name": name}, "spec": spec}
    return f"{json.dumps(secret)}\n---\n{json.dumps(pipe)}\n"


@dataclass
class Mirror:
    """A stream at `source`, a stream at `server`, and the manifest of a pipe between them, which has the name of the first."""

    source: Service
    server: Server
    shards: int = 2
    is_fan_out: bool = False
    name: str = field(default_factory=lambda: k.unique_name("mirror"))
    #: The latest time at which each record has arrived at the source, in the order of the puts.
    written: dict[kpl.Member, float] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.there, self.here = owner(self.source), k.client(self.server)
        self.target = f"{self.name}-copy"
        self.spec: dict[str, Any] = {"arn": create(self.there, self.name, self.shards), "endpoint": self.source.endpoint}
        create(self.here, self.target, 3)
        if self.is_fan_out:
            self.spec["consumerArn"] = register(self.there, self.spec["arn"])

    def manifest(self, **source: object) -> str:
        return manifest(self.name, self.spec | source, self.target)

    def write(self, keys: int = 40) -> None:
        """One record of each key, so that the order of the calls is that of each key."""
        batch = [(f"key-{key}", b"\xff\x00%d" % (len(self.written) + key)) for key in range(keys)]
        records = [{"PartitionKey": key, "Data": data} for key, data in batch]
        assert not self.there.put_records(StreamName=self.name, Records=records).get("FailedRecordCount")
        # kinesalite dates a new shard, and the first records in it, at the next full second.
        arrival = math.floor(time.time()) + 1 if isinstance(self.source, Kinesalite) else time.time()
        self.written |= dict.fromkeys(batch, arrival)

    def copies(self) -> list[kpl.Member]:
        return kpl.read_as_kcl(self.here, self.target)

    def listed(self) -> dict:
        return listed(self.server, self.name)

    def copied_until(self) -> float:
        """Fails if the mirror claims a time before which a record is missing: its lag would be too low."""
        until = (self.listed().get("Mirror", {}).get("CopiedUntil") or 0) / 1000
        missing = {record for record, at in self.written.items() if at < until} - set(self.copies())
        assert not missing, f"{len(missing)} records from before CopiedUntil are missing"
        return until

    def wait_for_copies(self) -> None:
        def has_all() -> bool:
            self.copied_until()
            return set(self.copies()) >= self.written.keys()

        eventually(has_all, what="a copy of each record", details=self.listed)
        assert first_copies(self.copies()) == kpl.by_key(list(self.written))

    def wait_for(self, text: str, member: str = "State") -> None:
        eventually(lambda: text in (self.listed().get(member) or ""), what=f"{text!r} in {member}", details=self.listed)
