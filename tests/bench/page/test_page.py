"""The pages and the aims, from a small report."""

import re

import pytest

from bench.cold import work
from bench.comparison import shard_aims
from bench.page import cold, cost, pages, quotes, sizing
from bench.page.run import IncompleteRunError, Run
from bench.replicated import aims, day_costs, growth
from bench.replicated.work import ORDINARY_DAY, PLAIN, ROWS
from docs.test_style import PAGE_WORDS_MAX

RATE = 20_000


def runs(rate=RATE, latency=2.0, **more):
    """Three runs whose median is the last one. At 20,000 records/s, a record takes 30 µs in the pods and 5 µs in the gateway."""
    processes = {"gateway": 0.1, "puts-shards-0": 0.3, "puts-shards-1": 0.3, "client": 1.0}
    return [
        {
            "seconds": 3.0,
            "recordsPerSecond": rate * share,
            "latencyMs": {"p50": latency * share, "p99": 5 * latency * share},
            "processes": {name: {"cores": cores, "peakMib": 100} for name, cores in processes.items()},
            "consumers": 4,
            "warnings": 0,
            **more,
        }
        for share in (2, 0.9, 1)
    ]


def rows(rate, latency):
    steps = [("shards", "4"), ("shards", "80"), ("shards", "800"), ("get-records", "4"), ("subscribe", "1"), ("backlog", "80")]
    found = {"put-record": {"4": {count: runs(rate, latency) for count in ("1", "32", "256")}}}
    for row, shards in steps:
        found.setdefault(row, {})[shards] = {"runs": runs(rate, latency)}
    return found | {row: {str(shards): {"runs": runs(RATE, latency)} for shards in ROWS[row]} for row in ("paced", "fan-out")}


def ordinary_day(micros: int) -> dict:
    def of(calls: day_costs.Calls, pods: int) -> list[dict]:
        costs = {
            "cpuMicros": micros * pods,
            "podMicros": (micros - 1) * pods,
            "gatewayMicros": pods,
            "packets": 0.25,
            "switches": 1.5,
        }
        return runs(calls.records_per_second, plannedSeconds=4, **{day_costs.COSTS: costs})

    loads = {calls.title(pods): of(calls, pods) for calls in day_costs.LOADS for pods in day_costs.POD_COUNTS}
    loads |= {reads.title(120): of(day_costs.LARGE_CALLS, 30) for reads in day_costs.READS}
    return {ORDINARY_DAY: {"120": loads}}


@pytest.fixture
def single():
    synced = {"megabytesPerSecond": 204.8, "p50Ms": 0.1}
    return {
        "title": "Single server",
        "machine": {"processors": 2, "processor": "a CPU", "memoryGib": 8, "hasShaInstructions": False},
        "versions": {"ferrokinesis": "ferrokinesis 1"},
        "manyShards": {"anabranch": rows(100_000, 0.5), "ferrokinesis": rows(50_000, 0.25)},
        "disk": {"synced": {f"{size} KiB over {it} blocks": synced for size in (4, 512) for it in ("new", "existing")}},
        "cold": {"read": {"megabytesPerSecond": 300}, "writeAmplification": 1.03},
        "idle": {case: {"residentMib": 30} for case in ("empty", "1000 shards", "10000 streams")},
    }


@pytest.fixture
def replicated():
    read = {"recordsPerSecond": 10_000, "lagMs": {"max": 1200}, "errors": {}}
    ours = rows(RATE, 2.0) | {
        "consumers": {"800": {"alone": runs(), "poll": runs(16_000, consumers=read), "subscribe": runs(10_000, consumers=read)}},
        "backlog": {"80": {"runs": runs(), PLAIN: runs(30_000)}},
        "failover": {"1000": {"seconds": 2.54, "healthySeconds": 0.1, "led": 334, "load": runs()[0]}},
    }
    return {
        "title": "Three replicas",
        "versions": {"NATS": "NATS 2", "Kafka": "Kafka 4", "Kafka with TLS": "Kafka 4 with TLS"},
        "manyShards": {
            "Kafka with TLS": {"shards": rows(7_000, 8.0)["shards"]},
            "anabranch": ours | ordinary_day(10),
            "NATS": rows(5_000, 1.0),
            "Kafka": rows(10_000, 8.0) | ordinary_day(20),
            "single server": rows(40_000, 1.0),
        },
    }


def test_the_page_has_medians_and_no_aims(single, replicated):
    page = pages.texts(Run.of([single, replicated]))[pages.PERFORMANCE]
    assert "| `PutRecord`, 32 producers | 20,000 records/s | 5,000 records/s |" in page
    assert "| `PutRecords`, 800 shards: CPU time for a record | 35 µs |" in page
    assert "| `PutRecords`, 80 shards | 20,000 records/s | 10,000 records/s | 7,000 records/s |" in page
    assert "| `SubscribeToShard` | 10,000 records/s | 50 % | 1.2 s |" in page
    assert "CBOR without TLS | 30,000 records/s | 10,000 records/s |" in page
    assert "median of 3 runs of 3 s" in page
    assert "after 2.5 s" in " ".join(page.split())
    assert not re.search(r"\baims?\b|missed", page)


def test_an_ordinary_day_has_the_lower_figure_of_kafka(single: dict, replicated: dict) -> None:
    page = pages.texts(Run.of([single, replicated]))[pages.PERFORMANCE]
    assert "| A record in a call of 50 | 27 µs | 3.0 µs | 60 µs |\n| The same on 12 pods | 110 µs | 12 µs | – |" in page
    assert "| A single put | 27 µs | 3.0 µs | 60 µs |\n| A poll | 270 µs | 30 µs | – |" in page
    del replicated["manyShards"]["Kafka"][ORDINARY_DAY]
    with pytest.raises(IncompleteRunError, match="Kafka/ordinary-day/120"):
        pages.texts(Run.of([single, replicated]))


def test_each_headline_is_a_row_of_the_page(single, replicated):
    texts = pages.texts(Run.of([single, replicated]))
    assert "`PutRecords`, 800 shards | 20,000 records/s | Kafka, without fsync | 10,000 records/s |" in texts[pages.README]
    figures = re.compile(r"[\d,.]+ records/s").findall
    page_rows = [figures(line)[:2] for line in texts[pages.PERFORMANCE].splitlines()]
    headlines = [figures(line) for line in texts[pages.README].splitlines() if line.startswith(("| Single", "| Three"))]
    assert len(headlines) == 4
    assert [headline for headline in headlines if headline not in page_rows] == []


def test_sizing_plans_twice_the_cpu_time_of_the_load_of_its_example(single, replicated):
    run = Run.of([single, replicated])
    text = pages.texts(run)[pages.SIZING]
    words = " ".join(text.split())
    assert "With 32 polls and 20,000 records read in a second, the shard pods use 0.88 cores" in words
    assert "plan 1.8 cores across the shard pods and 0.27 across" in words
    assert cost.planned_cores(text) == pytest.approx(0.1024 * 2.07)
    assert sizing.page(text, run) == text
    with pytest.raises(quotes.ChangedPageError):
        sizing.page("# Another page", run)


def test_a_missed_rate_writes_no_page(single, replicated):
    replicated["manyShards"]["Kafka"]["fan-out"]["800"]["runs"] = runs(1_500)
    with pytest.raises(IncompleteRunError, match="Kafka, fan-out, 800 shards reached only 1,500 of 2,000 records/s"):
        pages.texts(Run.of([single, replicated]))


def test_a_peer_that_was_not_warm_writes_no_page(single, replicated):
    replicated["manyShards"]["Kafka"]["shards"]["4"]["runs"] = runs(isWarm=False)
    with pytest.raises(IncompleteRunError, match="Kafka, shards, 4 shards had problems; 3 × run before it was warm"):
        pages.texts(Run.of([single, replicated]))


def test_the_next_pages_are_short_enough_and_have_one_value_in_a_cell(single, replicated):
    texts = pages.texts(Run.of([single, replicated]))
    assert all(len(texts[name].split()) <= PAGE_WORDS_MAX for name in (pages.PERFORMANCE, pages.SIZING))
    rows = [line.split("|")[2:-1] for line in texts[pages.PERFORMANCE].splitlines() if re.search(r"\| [\d,.]+ \S+ \|", line)]
    assert rows and [cell for row in rows for cell in row if len(re.findall(r"\d[\d,.]*", cell)) > 1] == []


def test_a_failed_row_writes_no_page_until_it_is_repeated(single, replicated):
    replicated["manyShards"]["Kafka"]["backlog"]["80"] = {"failed": "the client ended"}
    with pytest.raises(IncompleteRunError, match="Kafka/backlog/80/runs failed: the client ended"):
        pages.texts(Run.of([single, replicated]))
    repeated = {"title": "Three replicas", "manyShards": {"Kafka": {"backlog": {"80": {"runs": runs(777)}}}}}
    assert "780 records/s" in pages.texts(Run.of([single, replicated, repeated]))[pages.README]
    with pytest.raises(IncompleteRunError, match="is not in the report"):
        pages.texts(Run.of([single]))


@pytest.fixture
def cold_backlog(single: dict) -> dict:
    def results(name: str, rate: int) -> dict:
        loads = {
            work.ALL_SHARDS: runs(rate),
            work.ONE_SHARD: runs(records=10_240, diskReads=150),
            work.PUTS_ALONE: runs(),
            work.PUTS_BESIDE: runs(latency=5.0),
        }
        return {"200": {"name": name, "bytes": 2 << 30, "batch": 100, **loads}}

    both = {"anabranch": results("Anabranch", 110_000), "Kafka": results("Kafka 4", 120_000)}
    return {"title": single["title"], "machine": single["machine"], "manyShards": {}, work.KEY: both}


def test_a_cold_backlog_alone_changes_only_its_figures_and_other_runs_keep_them(cold_backlog: dict, single: dict) -> None:
    texts = pages.texts(Run.of([cold_backlog]))
    assert "| 200 shards, calls of 100 | 110 MB/s | 120 MB/s |" in texts[pages.PERFORMANCE]
    assert "disk reads/MiB | 15 | 15 |" in texts[pages.PERFORMANCE]
    assert texts[pages.README] == (pages.ROOT / pages.README).read_text()
    rest = cold.SECTION.sub("", texts[pages.PERFORMANCE])
    assert rest == cold.SECTION.sub("", (pages.ROOT / pages.PERFORMANCE).read_text())
    assert cold.page(rest, texts[pages.PERFORMANCE], Run.of([single])) == texts[pages.PERFORMANCE]
    assert cold.page(rest, rest, Run.of([single])) == rest


def test_a_cold_backlog_with_errors_writes_no_page(cold_backlog: dict) -> None:
    cold_backlog[work.KEY]["anabranch"]["200"][work.ALL_SHARDS][0]["errors"] = {"Throttled": 9}
    with pytest.raises(IncompleteRunError, match="200 shards had problems; 9 × Throttled"):
        pages.texts(Run.of([cold_backlog]))


def test_a_cold_backlog_is_judged_and_needs_its_peer(cold_backlog: dict) -> None:
    assert [row.met for row in work.rows(cold_backlog[work.KEY])] == [True, False, True, None, False, None]
    cold_backlog[work.KEY]["Kafka"]["200"] = {"failed": "no root"}
    with pytest.raises(IncompleteRunError, match="no root"):
        pages.texts(Run.of([cold_backlog]))


def verdicts(replicated, work):
    return [row.met for row in shard_aims.rows(replicated["manyShards"], aims.JUDGES) if row.work.startswith(work)]


def test_the_aims_compare_medians(replicated):
    assert verdicts(replicated, "PutRecord, 32 producers") == [True, True]
    assert verdicts(replicated, "PutRecord, 1 producer") == [False, None]
    assert verdicts(replicated, "PutRecords") == [None, True, None, True, None, False]
    assert verdicts(replicated, "Read a backlog") == [True, None]
    assert verdicts(replicated, "From put to consumer") == [None, True, None, None, True]
    assert verdicts(replicated, "800 shards, each") == [True, False]


def test_a_latency_is_not_judged_beside_a_peer_that_missed_the_rate(replicated):
    results = replicated["manyShards"]
    results["Kafka"]["fan-out"]["80"]["runs"] = runs(3_000, latency=900)
    assert verdicts(replicated, "From put to consumer, 5,000") == [None, None]


def test_growth_is_judged_after_two_minutes(replicated):
    shares = ((110.1, 0.1, 0.3), (120.1, 0.3, 0.4), (130.1, 0.5, 0.5))
    samples = [{"seconds": seconds, "led": led, "stored": stored} for seconds, led, stored in shares]
    result = {"retainedBytes": 1 << 30, "samples": samples, "load": runs(latencyMs={"max": 2100})[0]}
    replicated["manyShards"]["anabranch"]["growth"] = {"24": result}
    assert verdicts(replicated, "3 pods become 6, 1.00 GiB") == [False, True, False]
    assert "| 30%; reached after 130 s |" in aims.markdown(replicated["manyShards"])


def test_the_share_of_new_pods_counts_only_records_between_two_scrapes():
    before = {"old": {"kept": 1000, "moved": 5000}}
    assert growth.led_share(before, {"old": {"kept": 1060}, "new": {"moved": 40}}, {"old"}) == 0.4
    with pytest.raises(RuntimeError, match="old is not ready"):
        growth.led_share(before, {"new": {"moved": 40}}, {"old"})


def test_no_aim_is_met_with_errors_on_either_side(replicated):
    results = replicated["manyShards"]
    results["anabranch"]["backlog"]["80"][PLAIN][0]["errors"] = {"InternalFailure": 1}
    results["NATS"]["put-record"]["4"]["32"][0]["errors"] = {"failed": 1}
    results["anabranch"]["fan-out"]["80"]["runs"] = runs(3_000)
    assert verdicts(replicated, "Read a backlog") == [False, None]
    assert verdicts(replicated, "PutRecord, 32 producers") == [None, True]
    assert verdicts(replicated, "From put to consumer, 5,000") == [False, False]
