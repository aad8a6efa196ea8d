"""What two single servers store when they mirror each other, after the second has taken the consumers of the first.

The stream `orders` has the application `billing`, the pipe `audit` and the queue `jobs`. Both mirrors are paused.
From 0.6.0 on, both sites had the queue before the failover, which has therefore moved that of the second site.

| Records | Where they are |
|---|---|
| `early` | At both sites. The pipe of the first site has delivered them, and from 0.6.0 on its queue too |
| `marked` | At both sites. The opposite mirror has yet to pass the copies, so only their marks keep it from copying them back |
| `only-first`, `only-second` | At one site |
"""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from pipes import mirrors
from pipes.stand_ins import manifests
from pipes.test_formats import listed
from pipes.workers import call
from typing import Any

from api.python.queue_client import Queue, data
from harness import kinesis as k
from harness.server import Server, binary
from releases.archive import START, FixedClock, pack
from releases.stored_server import change, data_of

KEYS = {"AWS_ACCESS_KEY_ID": "any", "AWS_SECRET_ACCESS_KEY": "any"}


def batches(*labels: str) -> list[bytes]:
    return sorted(f"{label}-{n}".encode() for label in labels for n in range(6))


class Site:
    def __init__(self, data_dir: Path, clock: FixedClock):
        self.server = Server("--no-autoscaling", data_dir=data_dir, env=clock.environment())
        self.kinesis = k.client(self.server)

    def mirror(self, source: Site) -> None:
        """The mirror comes from a file, because each run has other ports."""
        folder = self.server.scratch / "manifests"
        folder.mkdir()
        secret, pipe = mirrors.manifest("mirror", {"arn": k.stream_arn("orders"), "endpoint": source.server.endpoint}).split(
            "---"
        )
        pipe_with_target = json.loads(pipe)
        pipe_with_target["spec"]["to"] = {"stream": {"name": "orders", "create": False}}
        (folder / "mirror.yaml").write_text(f"{secret}---\n{json.dumps(pipe_with_target)}")
        self.server.extra_args += ["--manifests", str(folder)]

    def run(self, *words: str, text: str = "") -> str:
        command = [binary(), *words, "--endpoint-url", self.server.endpoint]
        env = self.server.env | KEYS | {"ANABRANCH_DATA_DIR": str(self.server.data_dir)}
        done = subprocess.run(command, input=text, env=env, capture_output=True, text=True, timeout=200)
        assert done.returncode == 0, done
        return done.stdout

    def put(self, label: str) -> None:
        records = [{"PartitionKey": it.decode(), "Data": it} for it in batches(label)]
        assert self.kinesis.put_records(StreamName="orders", Records=records)["FailedRecordCount"] == 0

    def records(self, stream: str = "orders") -> list[bytes]:
        return sorted(data_of(self.kinesis, stream))

    def finish_jobs(self, count: int) -> list[bytes]:
        """Receives and acknowledges `count` records of the queue, which must be all that it has."""
        (summary,) = self.kinesis.list_queues()["QueueSummaries"]
        queue = Queue(self.kinesis, "orders", "jobs", summary["QueueARN"])
        queue.wait_active()
        records = queue.take(count)
        assert all(queue.acknowledge([record]) == (1, []) for record in records)
        assert queue.receive() == []
        return data(records)

    def starts(self) -> dict[str, int]:
        """The time in milliseconds at which each consumer of the other site would continue here."""
        positions = listed(self.server, "mirror").get("Mirror", {}).get("Positions") or {"Consumers": []}
        return {it["Name"]: it["Start"] for it in positions["Consumers"]}

    def wait_for_standby(self) -> None:
        k.eventually(lambda: listed(self.server, "audit").get("IsStandby"), seconds=90, what="the standby")

    def pause_mirror(self) -> None:
        self.run("pipe", "pause", "mirror")
        k.eventually(lambda: listed(self.server, "mirror")["Phase"] == "Paused", what="the pause")

    def plan(self) -> dict[str, str]:
        """What a failover would do with each consumer."""
        printed = json.loads(self.run("failover", "--dry-run", "--watch", "1s", "-o", "json"))
        plans = printed["Plans"] if isinstance(printed, dict) else printed
        return {step["Name"]: step["Action"] for plan in plans for step in plan["Steps"]}

    def state(self) -> dict[str, Any]:
        """What the site knows without the other one."""
        k.eventually(lambda: listed(self.server, "audit").get("Phase") in ("Running", "Paused"), seconds=90, what="the pipe")
        leases = k.client(self.server, "dynamodb").scan(TableName="billing")["Items"]
        return {
            "records": [it.decode() for it in self.records()],
            "isStandby": listed(self.server, "audit")["IsStandby"],
            "roles": call(self.server, "ListPipeState", Prefixes=["role/", "pipe-role/"])["Entries"],
            "otherConsumers": sorted(self.starts()),
            "leases": sorted(lease["leaseKey"]["S"] for lease in leases),
            "queues": [queue["QueueName"] for queue in self.kinesis.list_queues()["QueueSummaries"]],
        }


@contextlib.contextmanager
def two_sites(folder: Path, clock: FixedClock) -> Iterator[tuple[Site, Site]]:
    """Their servers are not yet started."""
    first = Site(folder / "first", clock)
    second = Site(folder / "second", clock)
    try:
        first.mirror(second)
        second.mirror(first)
        yield first, second
    finally:
        for site in (first, second):
            print(site.server.log_tail(40))
            site.server.discard()


def fail_over(first: Site, second: Site, clock: FixedClock) -> None:
    for site in (first, second):
        change(site.kinesis, "create_stream", "orders", StreamModeDetails={"StreamMode": "ON_DEMAND"})
        change(site.kinesis, "create_stream", "audited", ShardCount=1)
        audit = {"stream": "orders", "from": "TrimHorizon", "standby": site is second, "to": {"stream": {"name": "audited"}}}
        site.run("apply", "-f", "-", text=manifests({"audit": audit}))
    first.run("consumers", "reset", "billing", "--stream", "orders", "--to", "trim-horizon", "--create")
    for site in (second, first):
        site.run("queue", "create", "jobs", "--stream", "orders")
        site.run("pipe", "wait", "mirror")
    first.put("early")
    after_the_put = (clock.now() + 1) * 1000
    assert first.finish_jobs(6) == batches("early")

    def has_positions() -> bool:
        starts = second.starts()
        return len(starts) == 3 and min(starts["audit"], starts["jobs"]) > after_the_put

    k.eventually(has_positions, seconds=120, what="the positions")
    second.run("failover", "--yes", "--watch", "1s")
    first.wait_for_standby()


def write(release: str, folder: Path, scratch: Path) -> None:
    """Both servers are killed, so their writes are not flushed."""
    clock = FixedClock(scratch / "clock", START)
    with two_sites(folder, clock) as (first, second):
        first.server.start()
        second.server.start()
        fail_over(first, second, clock)
        first.pause_mirror()
        first.put("marked")
        second.put("only-second")
        k.eventually(lambda: second.records("audited") == batches("marked", "only-second"), what="the deliveries")
        # These commands return when the positions are stored.
        second.run("pipe", "wait", "mirror")
        second.run("pipe", "wait", "audit")
        second.pause_mirror()
        first.put("only-first")
        facts = {"first": first.state(), "second": second.state(), "plan": second.plan()}
        assert facts["first"]["roles"]["pipe-role/audit"]["StandbySince"]
        assert facts["second"]["roles"]["pipe-role/audit"]["PlacedAt"]
        for site in (first, second):
            site.server.kill()
            # With it, a server would take the unpacked directory for a copy, and replace its shards.
            (site.server.data_dir / "BIRTH").unlink()
    pack(release, "sites", folder, facts, clock)
