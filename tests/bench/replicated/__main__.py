"""Three copies of every record beside one, and beside NATS JetStream and Kafka: `make bench-replicated`.

All servers share one disk and the processors of this machine, with the load that asks them: this says what replication costs,
and not what three machines give. Ours run as pods of a real cluster, signatures verified, with TLS between pods; the others as
processes on loopback, without authentication.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from botocore.exceptions import ClientError

from bench.cold import pods
from bench.cold import work as cold
from bench.cold.kafka import brokers
from bench.cold.method import measure_all
from bench.comparison import selection
from bench.replicated import (
    aims,
    anabranch,
    batches,
    growth,
    kafka,
    many_shards,
    nats,
    ordinary_day,
    resharding,
    single,
    testbed,
    zones,
)
from bench.replicated.work import BATCHES, KAFKA, KAFKA_TLS, LONG_ROWS, NATS, ORDINARY_DAY, ROWS, SINGLE, Figure, Plan, table
from e2e.installation import CHART, target_dir

SUBJECTS = (*anabranch.SUBJECTS, "single", "nats", "kafka")
#: The row with four shards, which all systems have.
BASIC = "basic"
ALL_ROWS = (BASIC, *ROWS, cold.ROW)
CACHE = Path(os.environ.get("ANABRANCH_CACHE", Path.home() / ".cache/anabranch"))
MEASUREMENTS: dict[str, Callable[[testbed.Testbed, int, Plan], dict]] = {
    "put-record": many_shards.put_record,
    "overload": many_shards.overload,
    "create": many_shards.create,
    "paced": many_shards.paced,
    "fan-out": many_shards.fan_out,
    "backlog": many_shards.backlog,
    "consumers": many_shards.consumers,
    "zones": zones.measure,
    "reshard": resharding.reshard,
    "burst": resharding.burst,
    "burst-node-off": resharding.burst_with_node_off,
    "memory": many_shards.memory,
    "failover": many_shards.failover,
    "growth": growth.without_bucket,
    "growth-bucket": growth.with_bucket,
}


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    selection.add_flags(parser, SUBJECTS, ALL_ROWS)
    parser.add_argument("--full", action="store_true", help="30 minutes for the row memory")
    parser.add_argument("--idle-shards", type=int, default=0, help="of ours at rest, with three copies; 0: none")
    parser.add_argument("--out", type=Path, default=CHART.parents[1] / "target" / "bench", help="folder of the report")
    parser.add_argument("--chart", type=Path, default=CHART, help="the chart that fits the binaries")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a value of the chart")
    parser.add_argument("--keep", action="store_true", help="keep the cluster and its last stream for the next run with --keep")
    parser.add_argument("--down", action="store_true", help="only remove the cluster of --keep")
    parser.set_defaults(seconds=10)
    chosen = parser.parse_args()
    if unknown := set(chosen.only) - {*SUBJECTS, *ALL_ROWS}:
        parser.error(f"no system or row is called {', '.join(sorted(unknown))}")
    if ORDINARY_DAY in chosen.only and set(chosen.only) & set(SUBJECTS) and "anabranch" not in chosen.only:
        parser.error(f"in the row {ORDINARY_DAY}, Kafka takes turns with Anabranch: add anabranch to --only")
    return chosen


def main() -> int:
    # A stop from outside ends as ^C does, through every `with`.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    chosen = parse()
    if chosen.down:
        testbed.remove_kept()
        return 0
    selection.allow_many_connections()
    systems = [it for it in SUBJECTS if it in chosen.only] or SUBJECTS
    rows = [it for it in ALL_ROWS if it in chosen.only] or [it for it in (BASIC, *ROWS) if it not in LONG_ROWS]
    plan = Plan.of(rows, chosen)
    print(f"bench: load of the machine before: {os.getloadavg()[0]:.2f}", file=sys.stderr)
    report = Report(chosen.out)
    if chosen.keep and set(systems) - set(anabranch.SUBJECTS):
        testbed.delete_kept_streams()
    elif not chosen.keep and testbed.KEPT.exists:
        print("bench: the cluster of --keep runs beside this measurement; --down removes it", file=sys.stderr)
    measure_peers(report, systems, rows, plan)
    if "kafka" in systems and "anabranch" not in systems:
        measure_batches(report, None, systems, plan)
    if cold.ROW in rows and "kafka" in systems:
        with scratch_folder() as scratch:
            report.cold[KAFKA] = measure_all(functools.partial(brokers, 3, CACHE, scratch), cold.Work.all(chosen))
        report.write()
    has_cold_row = cold.ROW in rows and "anabranch" in systems
    titles = {title for name in systems for title in anabranch.SUBJECTS.get(name, ())} if BASIC in rows else set()
    steps = plan.steps if "anabranch" in systems else []
    if titles or steps or has_cold_row:
        with testbed.testbed(chosen.chart, chosen.set, chosen.keep) as bed:
            if titles:
                bed.delete(*bed.streams())
                ours, report.at_rest = anabranch.measure(bed.installation, titles, chosen.seconds, chosen.idle_shards)
                report.basic = ours | report.basic
            if "anabranch" in systems:
                measure_batches(report, bed, systems, plan)
            for row, shards in steps:
                if row == ORDINARY_DAY:
                    measure_ordinary_day(report, bed, systems, shards, plan)
                elif row != BATCHES:
                    result = attempt(f"{row}, {shards} shards", MEASUREMENTS[row], bed, shards, plan)
                    report.add("anabranch", row, shards, result)
            if has_cold_row:
                report.cold["anabranch"] = pods.measure(bed, cold.Work.all(chosen))
                report.write()
    print(report.write())
    print(f"written: {chosen.out}/replicated.md, replicated.json", file=sys.stderr)
    return 0


class Report:
    """Written after each step, so that an interrupted run keeps its results."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.basic: dict[str, dict[str, Figure]] = {}
        self.at_rest = ""
        #: By system, row and shard count.
        self.many: dict[str, dict] = {}
        #: By system and shard count.
        self.cold: dict[str, dict] = {}

    def add(self, system: str, row: str, shards: int, result: dict) -> None:
        self.many.setdefault(system, {}).setdefault(row, {})[str(shards)] = result
        self.write()

    def write(self) -> str:
        parts = [table(self.basic, anabranch.THREE_COPIES) if self.basic else "", self.at_rest, aims.markdown(self.many)]
        parts.append(cold.markdown(self.cold))
        text = "\n\n".join(part for part in parts if part) + "\n"
        self._folder.mkdir(parents=True, exist_ok=True)
        (self._folder / "replicated.md").write_text(text)
        versions = {NATS: f"NATS JetStream {nats.VERSION[1:]}", KAFKA: f"Kafka {kafka.VERSION}"}
        versions[KAFKA_TLS] = f"{versions[KAFKA]} with TLS"
        results = {"title": "Three replicas", "versions": versions, "manyShards": self.many, cold.KEY: self.cold}
        (self._folder / "replicated.json").write_text(json.dumps(results, indent=2) + "\n")
        return text


def measure_peers(report: Report, systems: list[str], rows: list[str], plan: Plan) -> None:
    for name, peer in (("nats", nats), ("kafka", kafka)):
        if name in systems and BASIC in rows:
            with scratch_folder() as scratch:
                report.basic[peer.TITLE] = peer.measure(CACHE, scratch, plan.seconds)
    if "kafka" in systems and (steps := [step for step in plan.steps if step[0] in kafka.ROWS]):
        with scratch_folder() as scratch, contextlib.closing(kafka.Client(CACHE, scratch)) as client:
            for row, shards in steps:
                report.add(KAFKA, row, shards, attempt(f"Kafka, {row}, {shards} partitions", client.measure, row, shards, plan))
    # These come last, because the cluster begins with their row.
    nats_put_record = functools.partial(nats.put_record, CACHE)
    for word, system, measure in (("single", SINGLE, single.put_record), ("nats", NATS, nats_put_record)):
        for shards in plan.shard_counts("put-record") if word in systems else ():
            with scratch_folder() as scratch:
                report.add(system, "put-record", shards, attempt(f"{system}, put-record", measure, scratch, shards, plan))
    report.write()


def measure_batches(report: Report, bed: testbed.Testbed | None, systems: Sequence[str], plan: Plan) -> None:
    with contextlib.ExitStack() as running:
        peers = {}
        for name in (KAFKA, KAFKA_TLS) if "kafka" in systems else ():
            client = kafka.Client(CACHE, running.enter_context(scratch_folder()), has_tls=name == KAFKA_TLS)
            peers[name] = running.enter_context(contextlib.closing(client))
        for shards in plan.shard_counts(BATCHES):
            found = attempt(f"{BATCHES}, {shards} shards", batches.measure, bed, peers, shards, plan)
            for system, result in ({"anabranch" if bed else KAFKA: found} if "failed" in found else found).items():
                report.add(system, BATCHES, shards, result)


def measure_ordinary_day(report: Report, bed: testbed.Testbed, systems: Sequence[str], shards: int, plan: Plan) -> None:
    with scratch_folder() as scratch, contextlib.closing(kafka.Client(CACHE, scratch)) as client:
        peer = client if "kafka" in systems else None
        found = attempt(f"{ORDINARY_DAY}, {shards} shards", ordinary_day.measure, bed, peer, shards, plan)
        for system, result in ({"anabranch": found} if "failed" in found else found).items():
            report.add(system, ORDINARY_DAY, shards, result)


@contextlib.contextmanager
def scratch_folder() -> Iterator[Path]:
    """On the disk that a build is on, and not in memory. The next system does not pay for writes that this one left."""
    target_dir().mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target_dir(), prefix="bench-replicated-") as scratch:
        yield Path(scratch)
    os.sync()


def attempt(what: str, measure: Callable[..., dict], *arguments: object) -> dict:
    """A measurement that fails is a result too, and the next one runs."""
    print(f"bench: {what}", file=sys.stderr)
    begun = time.monotonic()
    try:
        return measure(*arguments)
    except (AssertionError, RuntimeError, OSError, subprocess.SubprocessError, ClientError) as error:
        print(f"bench: failed: {error}", file=sys.stderr)
        return {"failed": str(error).partition("\n")[0]}
    finally:
        print(f"bench: {what}: {time.monotonic() - begun:.0f} s", file=sys.stderr)


if __name__ == "__main__":
    sys.exit(main())
