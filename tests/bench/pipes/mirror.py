"""The case `mirror`: a mirror and an application with the KCL each copy a stream by fan-out, while it is written at its limits.

The lag is measured from outside. Probes go to each shard of the source in turn. They share a partition key, so their copies
arrive in one shard. The lag of a probe is the time from its put to the arrival of its copy.
"""

from __future__ import annotations

import re
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from pipes import kpl
from pipes.mirrors import create, manifest, register
from pipes.programs import PipeProcess, peak_mib

from botocore.exceptions import ClientError

from bench.comparison.warm_up import Speed, until_warm
from bench.pipes.consumers import PIPE_MEMORY, TIMEOUT, Cost, Kcl, processor_seconds
from harness import kinesis
from harness.process import Process
from harness.server import Server, binary
from harness.traffic import THROTTLED
from harness.waiting import eventually

SHARDS = 100
PROBE = "probe"
PROBE_SECONDS = 0.05
WARM_UP_STEP_SECONDS = 5


@dataclass(frozen=True)
class Load:
    #: The limit of a shard at the source, in records per second.
    shard_rate: int
    #: The duration of the measurement.
    seconds: float


@dataclass(frozen=True)
class Copy:
    cost: Cost
    records_per_second: float
    #: In seconds.
    lags: list[float]

    def row(self, title: str) -> str:
        return (
            f"| {title} | {self.records_per_second:,.0f} | {statistics.median(self.lags):.2f} s | {max(self.lags):.2f} s "
            f"| {self.cost.records_per_core_second:,.0f} | {self.cost.peak_mib:,} MiB | {self.cost.warm_up} |"
        )


class Sites:
    """Two servers, with a stream of the same shards at each."""

    def __init__(self, source: Server, target: Server):
        self.source, self.target = source, target
        self.there, self.here = kinesis.client(source), kinesis.client(target)
        self.arn = create(self.there, "orders", SHARDS)
        create(self.here, "copy", SHARDS)
        self.hash_keys = [it["HashKeyRange"]["StartingHashKey"] for it in kinesis.shards(self.there, "orders")]

    def copied(self) -> int:
        counts = re.findall(
            r'(?m)^anabranch_shard_incoming_records_total\{[^}]*stream="copy"[^}]*\} (\d+)', self.target.metrics()
        )
        return sum(map(int, counts))

    def probe(self, number: int) -> float | None:
        """Returns the time of the put, unless it is throttled."""
        now, hash_key = time.time(), self.hash_keys[number % SHARDS]
        try:
            self.there.put_record(StreamName="orders", PartitionKey=PROBE, ExplicitHashKey=hash_key, Data=repr(now))
        except ClientError as error:
            if error.response["Error"]["Code"] != THROTTLED:
                raise
            return None
        return now

    def probe_for(self, seconds: float) -> list[float]:
        end, sent = time.monotonic() + seconds, []
        while time.monotonic() < end:
            sent.append(self.probe(len(sent)))
            time.sleep(PROBE_SECONDS)
        return [it for it in sent if it is not None]

    def arrivals(self) -> dict[float, float]:
        """When the first copy of each probe arrived, by the time of its put."""
        shard = next(it for it in kinesis.shards(self.here, "copy") if kpl.owns(it, kpl.hash_key(PROBE)))
        probes = [it for it in kinesis.read_all(self.here, "copy", shard["ShardId"]) if it["PartitionKey"] == PROBE]
        return {float(it["Data"]): it["ApproximateArrivalTimestamp"].timestamp() for it in reversed(probes)}

    @contextmanager
    def written(self, load: Load) -> Iterator[None]:
        command = [str(Path(binary()).with_name("anabranch-bench")), "put-records", "--endpoint-url", self.source.endpoint]
        command += ["--stream", "orders", "--shards", str(SHARDS), "--keep", "--rate", str(SHARDS * load.shard_rate)]
        command += ["--warmup", "0s", "--duration", "1h", "--until-eof", "--quiet"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as generator:
            yield
            assert generator.poll() is None, "the load generator has ended"


def copies_per_core_second(sites: Sites, pid: int) -> Speed:
    copied_before, used_before = sites.copied(), processor_seconds(pid)
    time.sleep(WARM_UP_STEP_SECONDS)
    return Speed((sites.copied() - copied_before) / max(processor_seconds(pid) - used_before, 0.01))


def measure(load: Load, start: Callable[[Sites], Process]) -> Copy:
    limit = ("--shard-write-records-per-second", str(load.shard_rate))
    with Server(*limit, limits=True) as source, Server() as target:
        sites = Sites(source, target)
        reader = start(sites)

        def until(what: str, condition: Callable[[], object]) -> None:
            eventually(
                lambda: not reader.running() or condition(), seconds=TIMEOUT, what=what, pause=0.5, details=reader.log_tail
            )
            assert reader.running(), reader.log_tail()

        try:
            first = [sites.probe(number) for number in range(SHARDS)]
            until("a copy from each shard", lambda: sites.arrivals().keys() >= set(first))
            pid = reader.process.pid
            with sites.written(load):
                warm_up = until_warm(lambda: copies_per_core_second(sites, pid))
                began, copied_before, used_before = time.monotonic(), sites.copied(), processor_seconds(pid)
                sent = sites.probe_for(load.seconds)
                copied, used = sites.copied() - copied_before, processor_seconds(pid) - used_before
                seconds = time.monotonic() - began
            until("a copy of each probe", lambda: sites.arrivals().keys() >= set(sent))
            arrivals = sites.arrivals()
            return Copy(Cost(copied / used, peak_mib(pid), warm_up), copied / seconds, [arrivals[it] - it for it in sent])
        finally:
            reader.kill()


def by_mirror(load: Load, scratch: Path) -> Copy:
    def start(sites: Sites) -> Process:
        source = {"arn": sites.arn, "endpoint": sites.source.endpoint, "consumerArn": register(sites.there, sites.arn)}
        (scratch / "mirror.yaml").write_text(manifest("mirror", source, "copy"))
        return PipeProcess(sites.target, scratch / "mirror.log", ("--file", str(scratch / "mirror.yaml")), PIPE_MEMORY)

    return measure(load, start)


def by_kcl(load: Load, kcl: Kcl) -> Copy:
    return measure(load, lambda sites: kcl.start(sites.source, "orders", "stream", f"{sites.target.endpoint}/copy"))
