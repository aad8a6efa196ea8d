"""A single server beside ferrokinesis, in repeated runs: the measurements and their aims.

Each run has a new server process, so that its peak memory is that of one load, and no other stream exists.
"""

from __future__ import annotations

import argparse
import functools
import os
from pathlib import Path

from bench.comparison import runs, shard_aims, workloads
from bench.comparison.aims import Row
from bench.comparison.generator import bench
from bench.comparison.peers import ANABRANCH, FERROKINESIS, Peer
from bench.comparison.runs import ONLY
from bench.comparison.shard_aims import RATE, Aim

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
            loads = {
                (peer.name, name): functools.partial(attempt, peer, scratch, shards, chosen.seconds, *flags)
                for name, flags in loads_of(row, chosen.producers).items()
                for peer in PEERS
                if peer in peers
            }
            for (system, name), reports in runs.take_turns(loads, chosen.repetitions).items():
                result = found.setdefault(system, {}).setdefault(row, {}).setdefault(str(shards), {})
                result |= next((it for it in reports if "failed" in it), {name: reports})
    return found


def loads_of(row: str, producers: list[int]) -> dict[str, tuple[str, ...]]:
    """The arguments of the generator for each load of a row."""
    one_second = ("--warmup", "1s")
    with_consumers = {how: ("put-records", "--consumers", how) for how in ("poll", "subscribe")}
    return {
        "shards": {ONLY: ("put-records", *one_second)},
        "put-record": {str(count): ("put-record", "--producers", str(count), *one_second) for count in producers},
        "get-records": {ONLY: ("get-records", "--fill", "32MiB", *one_second)},
        "subscribe": {ONLY: ("subscribe", *one_second)},
        "consumers": {"alone": ("put-records",), **with_consumers},
    }[row]


def attempt(peer: Peer, scratch: Path, shards: int, seconds: int, *load: str) -> dict:
    what = f"{peer.name}: {' '.join(load)}, {shards} shards"
    return workloads.attempt(what, lambda: on_new_server(peer, scratch, shards, seconds, *load))


def on_new_server(peer: Peer, scratch: Path, shards: int, seconds: int, *load: str) -> dict:
    flags = ("--shards", str(shards), "--duration", f"{seconds}s", "--keep")
    try:
        with peer.start(scratch) as server:
            report = bench(*load, *flags, server=server, seconds_max=seconds + 150)
            used = {"cores": report["server"]["cpuSeconds"] / report["seconds"], "peakMib": server.peak_mib()}
        return report | {"processes": {"server": used}}
    finally:
        workloads.clear(scratch)
        # The next run does not pay for the deletion.
        os.sync()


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
