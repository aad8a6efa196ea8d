"""The arithmetic from packet counters to the page on cost."""

from __future__ import annotations

import pytest

from bench.page import cost, pages
from bench.page.run import IncompleteRunError

SIZING = "for 10,000 records/s, plan 2 cores across the shard pods and 0.5 across the gateways"


def runs(crossed: int, *read_rates: int) -> list[dict]:
    """Three generators put 3,000 bytes in all, at 30 records/s."""
    generators: list[dict] = [{"bytes": 1000, "records": 10, "recordsPerSecond": 10, "recordBytes": 100} for _ in range(3)]
    for generator, rate in zip(generators, read_rates, strict=False):
        generator["consumers"] = {"recordsPerSecond": rate, "errors": {}}
    return [{"recordsPerSecond": 30, "bytesBetweenZones": crossed, "generators": generators}]


def page(both: list[dict]) -> str:
    result = {"random": runs(9000), "json": runs(2400), "poll": runs(3300, 30, 30, 30), "subscribe": runs(2940, 27), "both": both}
    result["tiny"] = runs(3700)
    return cost.page(pages.COST_TEMPLATE.read_text(), result, SIZING)


def test_the_bill_follows_from_the_counters() -> None:
    text = page(runs(3300, 30, 30))
    assert "polling consumer | 0.10 |" in text and "each subscriber | 0.20 |" in text
    assert "sends 120 bytes between zones" in text
    # At 100 MiB/s: $897 for nodes, $3,038 for volumes, and $5,133 for one crossing of each byte.
    assert "| Anabranch, JSON | 290 | 1,000 | 9,100 |" in text
    assert "100 MiB/s of JSON costs $900 for 26 cores, $3,000 for volumes and $5,100 for traffic." in text
    assert "| Kinesis, provisioned | 60 | 550 | 5,500 |" in text
    assert "free traffic, Anabranch is cheaper" in text and "JSON, Anabranch is more expensive" in text


def test_a_small_difference_is_no_verdict() -> None:
    assert "about as expensive as provisioned Kinesis.** It costs 96 %" in cost.verdict("JSON", 5300)


def test_a_consumer_that_fell_behind_gives_no_page() -> None:
    with pytest.raises(IncompleteRunError, match="read only 50%"):
        page(runs(3300, 30, 15))


def test_the_page_on_sizing_has_the_cores() -> None:
    assert cost.planned_cores((pages.ROOT / pages.SIZING).read_text()) > 0
