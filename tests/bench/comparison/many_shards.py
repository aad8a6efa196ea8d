"""A single server beside ferrokinesis, in repeated runs: the measurements and their aims.

Each load has a server process of its own, so that its peak memory is that of one load, and no other stream exists.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import os
import tempfile
from pathlib import Path

from bench.comparison import runs, shard_aims, workloads
from bench.comparison.aims import Row
from bench.comparison.generator import bench
from bench.comparison.peers import ANABRANCH, FERROKINESIS, Peer
from bench.comparison.processes import Process
from bench.comparison.runs import ONLY
from bench.comparison.shard_aims import RATE, Aim
from bench.comparison.warm_up import Timing, WarmLoad

PEERS = (ANABRANCH, FERROKINESIS)
#: The rows, and the shard counts that their aims name.
ROWS = {"shards": (4, 80, 800), "put-record": (4,), "get-records": (4,), "subscribe": (1,), "consumers": (800,)}
#: Times the rate of ferrokinesis: for PutRecords by shard count, and for PutRecord by the number of producers.
FACTORS = {4: 3, 80: 4, 800: 2, 8000: 1}
PUT_RECORD_FACTORS = {"32": 1.2, "256": 1}


def measure(peers: list[Peer], rows: list[str], chosen: argparse.Namespace, scratch: Path) -> dict:
    """By system, row and shard count. `chosen` has the flags of `selection.py`."""
    found: dict = {}
    for row in (it for it in ROWS if it in rows):
        for shards in chosen.shards or ROWS[row]:
            with contextlib.ExitStack() as running:
                loads = {}
                for name, flags in loads_of(row, chosen.producers).items():
                    for peer in (it for it in PEERS if it in peers):
                        load = WarmLoad(OwnServer(peer, scratch, running, shards, flags), chosen.seconds)
                        what = f"{peer.name}: {' '.join(flags)}, {shards} shards"
                        loads[peer.name, name] = functools.partial(workloads.attempt, what, load)
                results = runs.take_turns(loads, chosen.repetitions)
            for (system, name), reports in results.items():
                result = found.setdefault(system, {}).setdefault(row, {}).setdefault(str(shards), {})
                result |= next((it for it in reports if "failed" in it), {name: reports})
    return found


def loads_of(row: str, producers: list[int]) -> dict[str, tuple[str, ...]]:
    """The arguments of the generator for each load of a row. Each run of reads has a new stream, with the same records."""
    one_stream = ("--stream", "puts", "--keep")
    with_consumers = {how: ("put-records", "--consumers", how, *one_stream) for how in ("poll", "subscribe")}
    return {
        "shards": {ONLY: ("put-records", *one_stream)},
        "put-record": {str(count): ("put-record", "--producers", str(count), *one_stream) for count in producers},
        "get-records": {ONLY: ("get-records", "--fill", "32MiB")},
        "subscribe": {ONLY: ("subscribe",)},
        "consumers": {"alone": ("put-records", *one_stream), **with_consumers},
    }[row]


class OwnServer:
    """A load whose server starts with its first run, and ends with the stack."""

    def __init__(self, peer: Peer, scratch: Path, running: contextlib.ExitStack, shards: int, flags: tuple[str, ...]) -> None:
        self._peer = peer
        self._scratch = scratch
        self._running = running
        self._flags = (*flags, "--shards", str(shards))

    @functools.cached_property
    def _server(self) -> Process:
        # The next row does not pay for the deletion.
        self._running.callback(os.sync)
        self._scratch.mkdir(parents=True, exist_ok=True)
        folder = self._running.enter_context(tempfile.TemporaryDirectory(dir=self._scratch))
        return self._running.enter_context(self._peer.start(Path(folder)))

    def __call__(self, timing: Timing) -> dict:
        report = bench(*self._flags, *timing.flags(), server=self._server, seconds_max=timing.seconds + 150)
        used = {"cores": report["server"]["cpuSeconds"] / report["seconds"], "peakMib": self._server.peak_mib()}
        return report | {"processes": {"server": used}}


def markdown(results: dict) -> str:
    judges = {"shards": put_records, "put-record": put_record, "get-records": get_records, "consumers": shard_aims.consumers}
    return shard_aims.markdown(results, judges | {"subscribe": subscribe})


def beside_peer(work: str, quantity: shard_aims.Quantity, factor: float | None, ours: dict, others: dict, load: str) -> Row:
    return Aim(quantity, factor, FERROKINESIS.name).judge(work, ours[load], others.get(FERROKINESIS.name, {}).get(load))


def put_records(shards: int, ours: dict, others: dict[str, dict]) -> list[Row]:
    return [beside_peer(f"PutRecords, {shards:,} shards", RATE, FACTORS.get(shards), ours, others, ONLY)]


def put_record(shards: int, ours: dict, others: dict[str, dict]) -> list[Row]:
    titles = {count: f"PutRecord, {shard_aims.producers(count)}, {shards:,} shards" for count in ours}
    return [beside_peer(work, RATE, PUT_RECORD_FACTORS.get(count), ours, others, count) for count, work in titles.items()]


def get_records(shards: int, ours: dict, others: dict[str, dict]) -> list[Row]:
    return [beside_peer(f"GetRecords, 4 consumers, {shards:,} shards", RATE, 3, ours, others, ONLY)]


def subscribe(_: int, ours: dict, others: dict[str, dict]) -> list[Row]:
    return [beside_peer("SubscribeToShard, put to delivery, 20 consumers", shard_aims.P99, None, ours, others, ONLY)]
