"""The steps of a measurement, which are the same for every system. tests/bench/README.md gives their reasons."""

from __future__ import annotations

import contextlib
import re
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

from botocore.exceptions import BotoCoreError, ClientError

from bench.cold.work import ALL_SHARDS, MIB, ONE_SHARD, PUTS_ALONE, PUTS_BESIDE, SCATTERED_SHARDS, Work
from bench.comparison import runs
from bench.replicated.work import RECORD_BYTES
from harness.limited_disk import LimitedDisk, evict, total_reads

SETTLE_SECONDS_MAX = 600
#: Longer than the time between two jobs that regroup older segments.
QUIET_SECONDS = 10


class System(Protocol):
    """Running servers with one stream. The methods return the reports of a generator."""

    name: str
    disks: list[LimitedDisk]
    #: Contains the data of all servers.
    folder: Path

    def fill(self) -> dict: ...
    def read_all(self) -> dict: ...
    def read_one(self) -> dict: ...
    def put(self) -> dict: ...
    def put_beside_reads(self) -> dict: ...


def measure_all(start: Callable[[Work], contextlib.AbstractContextManager[System]], works: list[Work]) -> dict[str, dict]:
    """By shard count. A measurement that fails is a result too."""
    found = {}
    for work in works:
        try:
            with start(work) as system:
                found[str(work.shards)] = measure(system, work)
        except (AssertionError, RuntimeError, OSError, subprocess.SubprocessError, BotoCoreError, ClientError) as error:
            print(f"bench: failed: {error}", file=sys.stderr)
            found[str(work.shards)] = {"failed": str(error).partition("\n")[0]}
    return found


def measure(system: System, work: Work) -> dict:
    print(f"bench: {system.name}, cold backlog, {work.shards} shards", file=sys.stderr)
    if errors := system.fill()["errors"]:
        raise RuntimeError(f"the backlog is incomplete: {errors}")
    result = {"name": system.name, "bytes": work.records * RECORD_BYTES, "batch": work.batch, "settleSeconds": settle(system)}
    system.read_all()
    for disk in system.disks:
        disk.throttle()

    result[ALL_SHARDS] = [cold(system, system.read_all) for _ in range(work.repetitions)]
    if any(report["records"] < work.records for report in result[ALL_SHARDS]):
        raise RuntimeError(f"the consumers missed records{runs.troubles(result[ALL_SHARDS])}")
    for report in result[ALL_SHARDS]:
        if report["diskBytes"] < result["bytes"] / 2:
            report["errors"]["run mostly from memory"] = 1
    if work.shards >= SCATTERED_SHARDS:
        result[ONE_SHARD] = [cold(system, system.read_one) for _ in range(work.repetitions)]
        system.put()
        loads = {PUTS_ALONE: system.put, PUTS_BESIDE: lambda: cold(system, system.put_beside_reads)}
        result |= runs.take_turns(loads, work.repetitions)
    return result


def settle(system: System) -> float:
    """Waits until the servers have stopped writing, and returns the seconds."""

    def written() -> int:
        texts = (Path(f"/proc/{pid}/io").read_text() for disk in system.disks for pid in disk.pids())
        return sum(int(count) for text in texts for count in re.findall(r"^write_bytes: (\d+)", text, re.MULTILINE))

    begun = time.monotonic()
    while (seconds := time.monotonic() - begun) < SETTLE_SECONDS_MAX:
        before = written()
        time.sleep(QUIET_SECONDS)
        if written() - before < 4 * MIB:
            break
    print(f"bench: the servers wrote for {seconds:.0f} s after the fill", file=sys.stderr)
    return seconds


def cold(system: System, load: Callable[[], dict]) -> dict:
    evict(system.folder)
    before = total_reads(system.disks)
    report = load()
    after = total_reads(system.disks)
    report |= {"diskReads": after.count - before.count, "diskBytes": after.bytes - before.bytes}
    disk = f"{report['diskReads']:,} disk reads of {report['diskBytes'] / MIB:,.0f} MiB"
    print(f"bench: {load.__name__}: {report['records']:,} records, {runs.rate(report):,.0f} a second, {disk}", file=sys.stderr)
    return report
