"""Half a year of clicks in an online shop passes in 20 seconds, and a page shows them live from PostgreSQL.

The makers of Retentioneering have generated the clicks. The table shows how far the visits came.
"""

from __future__ import annotations

import csv
import gzip
import io
import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from pipes.programs import Postgres
from threading import Thread

import fastavro
import yaml

from examples.application import BATCH, EXAMPLES, dataset, load, manifests_of, on_this_machine, put
from harness.kinesis import eventually

TABLE = (EXAMPLES / "clicks/schema.sql").read_text()
PLATFORMS = ("desktop", "mobile", "tablet")
SUMMARY = f"""
SELECT name, {", ".join(f"count(*) FILTER (WHERE platform = '{platform}')" for platform in PLATFORMS)}
FROM (VALUES (0, 'all'), (1, 'saw a product'), (2, 'filled the cart'), (3, 'went to pay'), (4, 'bought')) AS steps (step, name)
JOIN (SELECT platform, max(step) AS furthest FROM clicks GROUP BY session_id, platform) AS visits ON furthest >= step
GROUP BY step, name ORDER BY step
"""


def clicks() -> list[tuple[str, dict]]:
    """In the source package of Retentioneering (Apache licence)."""
    with dataset("retentioneering") as package:
        file = package.extractfile("retentioneering-5.2.4/src/retentioneering/datasets/ecom.csv.gz")
        rows = csv.DictReader(gzip.decompress(file.read()).decode().splitlines())
    return [(row["session_id"], row) for row in sorted(rows, key=lambda row: row["timestamp"])]


def as_avro(rows: list[tuple[str, dict]]) -> Iterator[tuple[str, bytes]]:
    """What a producer makes of the clicks, with the schema in the manifests."""
    config_map = next(yaml.safe_load_all(manifests_of("clicks", {})))
    schema = fastavro.parse_schema(json.loads(config_map["data"]["click.avsc"]))
    for key, row in rows:
        fastavro.schemaless_writer(data := io.BytesIO(), schema, row | {"timestamp": datetime.fromisoformat(row["timestamp"])})
        yield key, data.getvalue()


@contextmanager
def dashboard(database: Postgres) -> Iterator[str]:
    """Gives the address of the page."""
    with load("clicks", "dashboard.py")["dashboard"](database.url, port=0) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def run(serve=on_this_machine, seconds: float = 20) -> tuple[list[str], list[tuple]]:
    with Postgres() as database:
        database.query(TABLE)
        with serve("clicks", {"postgresql://app@database/app": database.url}) as kinesis, dashboard(database) as url:
            print(f"Open {url}\n", flush=True)
            data, start = list(as_avro(clicks())), time.monotonic()
            for first in range(0, len(data), BATCH):
                time.sleep(max(0, start + seconds * first / len(data) - time.monotonic()))
                put(kinesis, "clicks", data[first : first + BATCH])
            eventually(lambda: database.query("SELECT count(*) FROM clicks") == [(len(data),)], seconds=120, what="all clicks")
            # The page asks every second, and shows the last clicks too.
            time.sleep(min(seconds, 2))
        return ["visits", *PLATFORMS], database.query(SUMMARY)
