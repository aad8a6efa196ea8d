"""What a single server with a bucket stores for an archive: tiered records, restore points, a queue and a channel."""

from __future__ import annotations

import base64
import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from pipes.stand_ins import Answer, Request, StandIn, manifests
from typing import Any

from api.python.queue_client import Queue, dead_after
from harness import kinesis as k
from harness.server import ACCOUNT_ID, Server, binary
from releases.archive import HOUR, START, FixedClock, pack
from releases.stored_server import (
    answers,
    change,
    create_streams,
    fill_brief_stream,
    fill_for_purge,
    fill_tables_and_pipe,
    plain,
    purge,
    put,
    reshard,
)

#: A data directory stores the URL of its bucket, so the URL must not name the temporary folder.
BUCKET = "file:///proc/self/cwd/bucket"
#: A channel stores its endpoint, so the endpoint cannot name a free port. The channel reaches it through `HTTP_PROXY`.
ROLE = {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_ENDPOINT_URL": "http://lake.invalid"}
STREAM = "jobs"


class Lake(StandIn):
    """The destination of the channel. A real store would reject signatures with the time of the archive."""

    def __init__(self) -> None:
        self.objects: dict[str, bytes] = {}
        super().__init__(self.respond)

    def respond(self, request: Request) -> Answer:
        if request.method == "PUT":
            self.objects[request.path] = request.body
            return 200, {"etag": '"1"'}, ""
        if "list-type=2" in request.path:
            return 200, {}, "<ListBucketResult/>"
        return 404, {}, "<Error><Code>NoSuchKey</Code></Error>"

    def lines(self) -> list[str]:
        return sorted(line for content in list(self.objects.values()) for line in content.decode().splitlines())


@contextlib.contextmanager
def site(folder: Path, clock: FixedClock) -> Iterator[tuple[Server, Lake]]:
    """A server on the bucket and the data directory in `folder`, not yet started, and an empty destination for its channel."""
    flags = ["--no-autoscaling", "--retention-interval=1s", "--manifests=manifests", "--channel-freshness-min=1"]
    flags += [f"--object-store={BUCKET}", "--local-retention=1h", "--recovery-key=recovery-key", "--runtime-api=127.0.0.1:0"]
    with contextlib.closing(Lake()) as lake:
        env = clock.environment() | {"HTTP_PROXY": lake.url, "NO_PROXY": "127.0.0.1"}
        server = Server(*flags, data_dir=folder / "data", env=env, wrapper=("env", f"--chdir={folder}"))
        try:
            yield server, lake
        finally:
            print(server.log_tail())
            server.discard()


def run(folder: Path, clock: FixedClock, *words: str) -> None:
    """Runs a command that uses the bucket in `folder`."""
    subprocess.run([binary(), *words], cwd=folder, env=os.environ | clock.environment(), check=True, timeout=120)


def set_freshness(kinesis: Any, arn: str, seconds: int) -> None:
    kinesis.update_channel(ChannelARN=arn, S3DestinationConfiguration={"DataFreshnessInSeconds": seconds})
    wait_for_channel(kinesis, arn)


def wait_for_channel(kinesis: Any, arn: str) -> None:
    def is_active() -> bool:
        return kinesis.describe_channel(ChannelARN=arn)["ChannelDescription"]["ChannelStatus"] == "ACTIVE"

    k.eventually(is_active, what="an active channel")


def create_channel(kinesis: Any) -> str:
    source = {"StreamARN": k.stream_arn(STREAM), "RecordConfiguration": {"RecordFormatType": "STRING"}}
    storage = {"BucketARN": "arn:aws:s3:::lake", "ExpectedBucketOwner": ACCOUNT_ID, "CompressionType": "NONE"}
    created = kinesis.create_channel(
        ChannelName="lake",
        ServiceExecutionRoleARN=f"arn:aws:iam::{ACCOUNT_ID}:role/delivery",
        StreamConfigurationList=[source],
        S3DestinationConfiguration={"StorageConfiguration": storage, "DataFreshnessInSeconds": 1},
    )
    arn: str = created["ChannelDescription"]["ChannelARN"]
    wait_for_channel(kinesis, arn)
    return arn


def fill_queue_and_channel(kinesis: Any, lake: Lake) -> dict[str, Any]:
    """Leaves one record of the queue in each state. The channel has delivered all but `waiting`."""
    change(kinesis, "create_stream", STREAM, StreamModeDetails={"StreamMode": "ON_DEMAND"})
    channel = create_channel(kinesis)
    queue = Queue.create(kinesis, STREAM, QueueName="work", QueueAttributes=dead_after(2))
    queue.put(b"dead")
    for _ in range(2):
        queue.take(1, VisibilityTimeoutSeconds=0)
    queue.put(b"in flight")
    (in_flight,) = queue.take(1, VisibilityTimeoutSeconds=6 * HOUR)
    queue.put(b"acknowledged")
    assert queue.acknowledge(queue.take(1)) == (1, [])
    k.eventually(lambda: lake.lines() == ["acknowledged", "dead", "in flight"], what="the objects of the channel")
    set_freshness(kinesis, channel, 900)
    queue.put(b"waiting")
    return {"queue": queue.arn, "receiptHandle": in_flight["ReceiptHandle"], "channel": channel}


def descriptions(kinesis: Any, facts: dict[str, Any]) -> dict[str, Any]:
    found = {
        "queue": kinesis.describe_queue(QueueARN=facts["queue"])["QueueDescription"],
        "channel": kinesis.describe_channel(ChannelARN=facts["channel"])["ChannelDescription"],
    }
    return plain(found)


def write(release: str, folder: Path, scratch: Path) -> None:
    """Runs the binary of `release` twice. The records of the first run are only in the bucket, and the second run is killed."""
    for name in ("bucket", "manifests"):
        (folder / name).mkdir()
    (folder / "manifests/role.yaml").write_text(manifests({}, **{"channel-role-delivery": ROLE}))
    (folder / "recovery-key").write_bytes(base64.b64encode(bytes(range(32))))
    clock = FixedClock(scratch / "clock", START)
    with site(folder, clock) as (server, lake):
        server.env |= {"ANABRANCH_TRUST_CLOCK": "true"}
        kinesis = k.client(server.start())
        create_streams(kinesis)
        reshard(kinesis)
        fill_for_purge(kinesis)
        assert server.stop() == 0
        clock.move_to(START + 10 * HOUR)
        server.start()
        k.eventually(lambda: offloaded_bytes(server) > 0, seconds=120, what="records that are only in the bucket")
        kinesis.delete_stream(StreamName="deleted")
        k.wait_gone(kinesis, "deleted")
        for name in ("orders", "secret"):
            put(kinesis, name, "tail")
        fill_tables_and_pipe(server)
        fill_brief_stream(server)
        purge(server)
        facts = fill_queue_and_channel(kinesis, lake)
        facts |= {"descriptions": descriptions(kinesis, facts), "answers": answers(server, has_tables=True)}
        run(folder, clock, "backup", "now", BUCKET)
        server.kill()
    # With it, a server would take the unpacked directory for a copy, and replace its shards.
    (server.data_dir / "BIRTH").unlink()
    pack(release, "bucket", folder, facts, clock)


def offloaded_bytes(server: Server) -> float:
    lines = (line for line in server.metrics().splitlines() if line.startswith("anabranch_tier_offloaded_bytes_total"))
    return sum(float(line.split()[-1]) for line in lines)
