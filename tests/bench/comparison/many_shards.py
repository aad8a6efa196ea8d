"""A single server with many shards beside ferrokinesis: the measurements and their aims.

Each measurement has a new server process, so that its peak memory is that of one shard count.
"""

from __future__ import annotations

from pathlib import Path

from comparison import shard_aims, workloads
from comparison.aims import Row
from comparison.generator import bench
from comparison.peers import ANABRANCH, FERROKINESIS, Peer

PEERS = (ANABRANCH, FERROKINESIS)
#: The rows, and the shard counts that their aims name.
ROWS = {"shards": (4, 80, 800, 8000), "put-record": (4,), "consumers": (800,)}
#: Times the rate of ferrokinesis, by shard count.
FACTORS = {4: 3, 80: 4, 800: 2, 8000: 1}


def measure(peers: list[Peer], rows: list[str], counts: list[int] | None, seconds: int, scratch: Path) -> dict:
    """By system, row and shard count. The systems take turns, so that a slow minute of the machine affects both."""
    found: dict = {}
    for row in (it for it in ROWS if it in rows):
        for shards in counts or ROWS[row]:
            for peer in (it for it in PEERS if it in peers):
                result = of_row(row, peer, shards, seconds, scratch)
                found.setdefault(peer.name, {}).setdefault(row, {})[str(shards)] = result
    return found


def of_row(row: str, peer: Peer, shards: int, seconds: int, scratch: Path) -> dict:
    def run(*load: str) -> dict:
        what = f"{peer.name}: {' '.join(load)}, {shards} shards"
        return workloads.attempt(what, lambda: on_new_server(peer, scratch, shards, seconds, *load))

    if row == "put-record":
        return run("put-record", "--producers", "32")
    if row == "consumers":
        return {"alone": run("put-records"), **{how: run("put-records", "--consumers", how) for how in ("poll", "subscribe")}}
    return run("put-records")


def on_new_server(peer: Peer, scratch: Path, shards: int, seconds: int, *load: str) -> dict:
    flags = ("--shards", str(shards), "--duration", f"{seconds}s", "--keep")
    try:
        with peer.start(scratch) as server:
            report = bench(*load, *flags, server=server, seconds_max=seconds + 150)
            used = {"cores": report["server"]["cpuSeconds"] / report["seconds"], "peakMib": server.peak_mib()}
        return report | {"processes": {"server": used}}
    finally:
        workloads.clear(scratch)


def markdown(results: dict) -> str:
    judges = {"shards": put_records, "put-record": put_record, "consumers": shard_aims.consumers}
    return shard_aims.markdown(results, shard_aims.rows(results, FERROKINESIS.name, judges))


def put_records(shards: int, ours: dict, theirs: dict | None) -> list[Row]:
    return [shard_aims.beside(f"PutRecords, {shards:,} shards", FERROKINESIS.name, FACTORS.get(shards), ours, theirs)]


def put_record(shards: int, ours: dict, theirs: dict | None) -> list[Row]:
    return [shard_aims.beside(f"PutRecord, 32 producers, {shards:,} shards", FERROKINESIS.name, 1, ours, theirs)]
