"""What everybody is asked to do, and what came of it: the same records, the same acknowledgement, the same disk.

A record of 1 KiB is acknowledged when two of three servers have it on stable storage.
"""

from __future__ import annotations

import argparse
from dataclasses import dataclass

RECORD_BYTES = 1024
#: Shards of a stream, streams of JetStream, partitions of a topic: as many groups of three replicas.
GROUPS = 4
PACE = 20_000
#: Records of one call.
BATCH = 500
#: More than the pods' own caches hold, and less than the page cache does.
BACKLOG_RECORDS = 500_000
#: The load of the row `backlog` with Kafka's conditions. The other has JSON, and TLS between pods.
PLAIN = "CBOR without TLS"
FULL_MEMORY_SECONDS = 1800

#: The names of the other systems in the results.
SINGLE = "single server"
NATS = "NATS"
KAFKA = "Kafka"
KAFKA_TLS = "Kafka with TLS"
KAFKA_TITLE = "Kafka without fsync"

SATURATED = "as many as are taken: 4 producers, 500 records of each under way"
PACED = f"{PACE:,} records/s from 4 producers"
ONE = "one at a time"
MANY = "32 at a time"
WORK = (SATURATED, PACED, ONE, MANY)


#: The rows in which Anabranch and Kafka take turns.
BATCHES = "shards"
ORDINARY_DAY = "ordinary-day"
#: The rows with many shards, and the shard counts that their aims name. Rows that can share a stream follow each other.
ROWS = {
    "put-record": (4,),
    "create": (800,),
    BATCHES: (4, 80, 800),
    "paced": (80,),
    "fan-out": (80, 800),
    "backlog": (80,),
    "zones": (80,),
    ORDINARY_DAY: (120,),
    "consumers": (800,),
    "reshard": (800,),
    "burst": (100,),
    "burst-node-off": (100,),
    "memory": (1000,),
    "failover": (1000,),
    "overload": (80,),
    "growth": (24,),
    "growth-bucket": (24,),
}
#: They run only if they are named, because they need minutes and up to 50 GiB of disk space.
LONG_ROWS = ("growth", "growth-bucket")
#: The aim for a pool that doubles: the new pods take this share of the writes after this time.
GROWTH_SHARE = 0.4
GROWTH_SECONDS = 120


def steady_rate(shards: int) -> int:
    """The records a second of the rows `paced` and `fan-out`: about half of what the slower system delivers on two cores.

    At a rate that a system does not hold, a latency only measures the length of the run.
    """
    return 5_000 if shards <= 80 else 2_000


@dataclass(frozen=True)
class Plan:
    """The measurements with many shards of one run."""

    #: Each is a row and a shard count.
    steps: list[tuple[str, int]]
    seconds: int
    memory_seconds: int
    repetitions: int
    #: The loads of the row put-record.
    producers: list[int]
    #: Multiplies the retained data of the rows of growth.
    scale: float

    @classmethod
    def of(cls, rows: list[str], chosen: argparse.Namespace) -> Plan:
        steps = [(row, count) for row, usual in ROWS.items() if row in rows for count in chosen.shards or usual]
        # An overload comes last, because it leaves the gateway with more memory than other loads do.
        steps.sort(key=lambda step: (step[0] == "overload", step[1]))
        memory_seconds = FULL_MEMORY_SECONDS if chosen.full else 3 * chosen.seconds
        return cls(steps, chosen.seconds, memory_seconds, chosen.repetitions, chosen.producers, chosen.scale)

    def shard_counts(self, row: str) -> list[int]:
        return [shards for name, shards in self.steps if name == row]


@dataclass(frozen=True)
class Figure:
    """Records a second, and how long one waited, in milliseconds."""

    rate: float
    p50: float
    p99: float
    is_warm: bool

    @classmethod
    def of(cls, report: dict) -> Figure:
        """From the JSON of `anabranch-bench` and of the loads here."""
        return cls(report["recordsPerSecond"], report["latencyMs"]["p50"], report["latencyMs"]["p99"], report["isWarm"])

    def __str__(self) -> str:
        return f"{self.rate:,.0f}/s, p50 {self.p50:.2f} ms, p99 {self.p99:.2f} ms" + ("" if self.is_warm else ", not warm")


def table(found: dict[str, dict[str, Figure]], base: str | None) -> str:
    """One row a subject of measurement, with what it is worth beside `base`, if that was measured."""
    work = [name for name in WORK if any(name in figures for figures in found.values())]
    lines = [f"| | {' | '.join(work)} |", "|---" * (len(work) + 1) + "|"]
    for subject, figures in found.items():
        cells = []
        for name in work:
            figure = figures.get(name)
            cell = str(figure) if figure else "–"
            reference = found.get(base, {}).get(name) if base and subject != base else None
            if figure and reference:
                cell += f" (ours × {reference.rate / figure.rate:.2f} in rate, × {reference.p50 / figure.p50:.2f} in p50)"
            cells.append(cell)
        lines.append(f"| {subject} | {' | '.join(cells)} |")
    return "\n".join(lines)
