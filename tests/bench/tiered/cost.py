"""The price of the requests of slow shards, each of which gets a record every few seconds or minutes.

The requests of rounds are counted in real time, after the first listing of each shard. Those that each shard causes in a day, for
chunks, trims, audits and deletions, are counted with a clock that runs a thousand times as fast, after the first records have
expired and left the restore window. What neither count can show is added at its upper bound.
"""

from __future__ import annotations

import contextlib
import itertools
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from botocore.exceptions import BotoCoreError, ClientError

from bench.tiered.testbed import STREAM, Row, Testbed, create, generator, metric, scaled
from harness import kinesis as k
from harness.bucket_proxy import Request
from harness.clock import LIBRARY
from harness.server import Server

SHARDS = 10_000
DAY = 86_400
#: Dollars for each request to Amazon S3 Standard.
PRICES = {"PUT": 5e-6, "LIST": 5e-6, "GET": 4e-7, "DELETE": 0}
ROUNDS = 6
#: Seconds between rounds, by default.
INTERVAL = 10
SPEED = 1_000
RETENTION_DAYS = 2
#: The difference between two servers leaves out what does not depend on the shards.
FEW, MANY = 1, 21
#: The budget of the checks for each round, from `backup/src/checker.rs`. They use it up once there are hours of tails.
CHECK_LISTINGS, CHECK_READS = 3, 1 / 3
#: For each hour: the points, catalogs, deletions, holds and owners, and a 24th of the tails.
COLLECTION_LISTINGS = 20
#: For each shard and day: four scans for expired chunks, and one before the audit. The listings of few shards stay in memory.
EXPIRY_LISTINGS = 5


def monthly(daily: dict[str, float]) -> float:
    return 30 * sum(daily[kind] * price for kind, price in PRICES.items())


def described(counts: dict[str, float]) -> str:
    return ", ".join(f"{counts[kind]:,.1f} {kind}" for kind in PRICES if counts[kind])


def rounds_of(bed: Testbed) -> list[list[Request]]:
    """The requests from each point to the next."""
    requests = list(bed.proxy.requests)
    points = [at for at, it in enumerate(requests) if it.kind == "PUT" and "/points/" in it.key]
    return [requests[start:end] for start, end in itertools.pairwise([0, *points])]


def steady(rounds: list[list[Request]], shards: int) -> list[list[Request]]:
    """The rounds after each shard has been listed, and after the first one in which no single shard was."""
    listed: set[str] = set()
    for at, requests in enumerate(rounds):
        folders = {it.key for it in requests if it.kind == "LIST" and "/shards/" in it.key and not it.key.endswith("/shards/")}
        listed |= folders
        if len(listed) >= shards and not folders:
            return rounds[at + 1 :]
    return []


def is_of_check(request: Request) -> bool:
    """A round reads nothing, and lists only owners and points."""
    return request.kind == "GET" or (request.kind == "LIST" and (request.key.endswith("/shards/") or "/tails/" in request.key))


def of_rounds(shards: int) -> dict[str, float]:
    """Requests in a day, without the checks."""
    with Testbed.open() as bed, bed.server() as server:
        create(server, shards)
        flags = ("--shards", shards, "--record-size=100", "--rate", max(shards // 2, 10), "--until-eof", "--duration=1h")
        with subprocess.Popen(generator(server, "put-records", *flags), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL):
            rounds = k.eventually(
                lambda: found if len(found := steady(rounds_of(bed), shards)) >= ROUNDS else None,
                seconds=900,
                what="a steady state",
                pause=2,
                details=lambda: f"rounds of {[len(it) for it in rounds_of(bed)]} requests",
            )
    counts = Counter(it.kind for requests in rounds[:ROUNDS] for it in requests if not is_of_check(it))
    return {kind: counts[kind] / ROUNDS * DAY / INTERVAL for kind in PRICES}


def at_most(shards: int) -> dict[str, float]:
    """Requests in a day. The collector takes two reads for the footer of each tail."""
    rounds = DAY / INTERVAL
    listings = rounds * CHECK_LISTINGS + 24 * COLLECTION_LISTINGS + shards * EXPIRY_LISTINGS
    return dict.fromkeys(PRICES, 0.0) | {"LIST": listings, "GET": rounds * (CHECK_READS + 2)}


def of_a_day(shards: int) -> Counter[str]:
    """The bucket is a directory in memory, because timeouts are a thousand times as short."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as bucket, tempfile.TemporaryDirectory(dir="/dev/shm") as data:
        env = {"LD_PRELOAD": LIBRARY, "FAKETIME": f"+0 x{SPEED}", "FAKETIME_DONT_FAKE_MONOTONIC": "0"}
        server = Server("--object-store", f"file://{bucket}", "--backup-interval=5m", data_dir=data)
        with server:
            kinesis = create(server, shards)
            kinesis.increase_stream_retention_period(StreamName=STREAM, RetentionPeriodHours=24 * RETENTION_DAYS)
            k.wait_active(kinesis, STREAM)
            keys = [it["HashKeyRange"]["StartingHashKey"] for it in k.shards(kinesis, STREAM)]
            records = [{"PartitionKey": "a", "ExplicitHashKey": it, "Data": bytes(100)} for it in keys]
            server.env = env
            server.restart()
            started, marks = time.monotonic(), []
            for day in (RETENTION_DAYS + 2, RETENTION_DAYS + 3):
                while time.monotonic() < started + day * DAY / SPEED:
                    with contextlib.suppress(BotoCoreError, ClientError):
                        kinesis.put_records(StreamName=STREAM, Records=records)
                    time.sleep(300 / SPEED)
                counts = {kind: metric(server, "bucket_requests_total", f'{{operation="{kind.lower()}"}}') for kind in PRICES}
                marks.append(Counter(counts | {"failed": metric(server, "bucket_request_failures_total")}))
    counts = marks[1] - marks[0]
    if counts.pop("failed", 0) > counts.total() / 100:
        raise SystemExit(f"too many requests timed out with the fast clock, so these counts are wrong: {dict(counts)}")
    return counts


def measure(scale: float) -> Iterator[Row]:
    shards = scaled(SHARDS, scale)
    rounds = of_rounds(shards)
    yield f"Requests of the rounds of {shards:,} slow shards in a day", described(rounds), ""
    with ThreadPoolExecutor() as pool:
        few, many = pool.map(of_a_day, (FEW, MANY))
    each = {kind: (many[kind] - few[kind]) / (MANY - FEW) for kind in PRICES}
    yield "Requests of each slow shard in a day", described(each), ""
    others = at_most(SHARDS)
    yield "Requests of checks, collections and scans for expired chunks in a day, at most", described(others), ""
    parts = monthly(rounds), SHARDS * monthly(each), monthly(others)
    result = f"${sum(parts):.0f}: ${parts[0]:.0f} for rounds, ${parts[1]:.0f} for shards, at most ${parts[2]:.0f} for the rest"
    yield f"A month of {SHARDS:,} slow shards", result, "below $50"
