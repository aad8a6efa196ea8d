"""A day of a web server's access log becomes documents in OpenSearch, which finds the pages with errors.

The log is generated: the shop cannot take payments for half an hour. The table is the answer to one search.
"""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from pipes.programs import OpenSearch
from random import Random

from examples.application import on_this_machine, put
from harness.kinesis import eventually

LINES = 10_000
#: How often a page is requested, and which share of its requests fails.
PAGES = {"/": (40, 0), "/products": (30, 0.001), "/search": (15, 0.01), "/cart": (10, 0.002), "/pay": (5, 0)}
OUTAGE = range(14 * 60 + 5, 14 * 60 + 35)
SEARCH = {
    "size": 0,
    "query": {"range": {"status": {"gte": 500}}},
    "aggs": {
        "pages": {
            "terms": {"field": "path.keyword"},
            "aggs": {
                "first": {"min": {"field": "@timestamp", "format": "HH:mm"}},
                "last": {"max": {"field": "@timestamp", "format": "HH:mm"}},
            },
        }
    },
}


def lines() -> list[str]:
    """The same in each run."""
    random, start = Random(1), datetime(2026, 3, 12, tzinfo=timezone.utc)
    found = []
    for second in sorted(random.triangular(0, 86_399, 60_000) for _ in range(LINES)):
        page = random.choices(list(PAGES), [weight for weight, _ in PAGES.values()])[0]
        fails = random.random() < PAGES[page][1] or (page == "/pay" and second // 60 in OUTAGE)
        time = (start + timedelta(seconds=second)).strftime("%d/%b/%Y:%H:%M:%S %z")
        status, size = (503, 190) if fails else (200, random.randrange(2_000, 90_000))
        found.append(f'198.51.100.{random.randrange(256)} - - [{time}] "GET {page} HTTP/1.1" {status} {size}')
    # What a scanner sends is in every log, and is no request.
    return [*found, r'203.0.113.9 - - [12/Mar/2026:23:59:59 +0000] "\x16\x03\x01" 400 157']


def run(serve=on_this_machine) -> tuple[list[str], list[tuple]]:
    with OpenSearch() as opensearch:
        # The pipe would create it too, but only with the first line, and a search fails until then.
        opensearch.request("logs", "PUT")
        with serve("logs", {"http://opensearch:9200": opensearch.url}) as kinesis:
            total = put(kinesis, "logs", [(line.split()[0], {"log": line}) for line in lines()])
            eventually(lambda: opensearch.request("logs/_count")["count"] == total, seconds=240, what="all lines")
        pages = opensearch.request("logs/_search", "POST", SEARCH)["aggregations"]["pages"]["buckets"]
    rows = [(page["key"], page["doc_count"], page["first"]["value_as_string"], page["last"]["value_as_string"]) for page in pages]
    return ["page", "errors", "first", "last"], rows
