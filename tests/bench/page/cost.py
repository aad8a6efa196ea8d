"""The page on cost, from the row `zones`, list prices and the rules of the page on sizing. Pure."""

from __future__ import annotations

import math
import re
from dataclasses import dataclass

from bench.comparison import runs
from bench.page.quotes import ChangedPageError
from bench.page.run import IncompleteRunError
from bench.page.tables import two_digits
from bench.replicated import zone_aims

SHARDS = 80
#: In MiB/s, with records of 1 KiB.
RATES = (1, 10, 100)
CONSUMERS = 2
HOURS = 730
#: The GiB in a month for each MiB/s.
MONTH_GIB = HOURS * 3600 / 1024
DAY_GIB = 24 * 3600 / 1024
#: For each MiB/s: 24 hours, three replicas, and the margin of the page on sizing.
VOLUME_GIB = DAY_GIB * 3 * 1.5
#: Three nodes with two cores.
CORES_MIN = 6
SHARD_LOAD = 0.65
RECORDS_PER_AGGREGATE = 25
ADVANTAGE_RATE_MIN = 25
#: A chunk is uploaded once, and verified by the leader and by each of three replicas.
BUCKET_TRANSFERS = 5
#: What the table leaves out, such as requests to the bucket, can reverse a smaller difference between two bills.
UNCERTAINTY = 0.1


@dataclass(frozen=True)
class Prices:
    """In dollars. The template has their units and their date."""

    between_zones: float = 0.02
    nat: float = 0.045
    core_hour: float = 0.048
    volume: float = 0.08
    bucket: float = 0.023
    shard_hour: float = 0.015
    million_puts: float = 0.014
    on_demand_in: float = 0.08
    on_demand_out: float = 0.04
    stream_hour: float = 0.04
    advantage_in: float = 0.032
    advantage_out: float = 0.016


PRICES = Prices()


def kinesis(rate: float) -> dict[str, float]:
    shards = math.ceil(rate * 1.024 / SHARD_LOAD) * PRICES.shard_hour * HOURS
    puts = rate * 1024 * HOURS * 3600 / 1e6 * PRICES.million_puts
    read = CONSUMERS * rate
    on_demand = rate * PRICES.on_demand_in + read * PRICES.on_demand_out
    advantage = max(rate, ADVANTAGE_RATE_MIN) * PRICES.advantage_in + max(read, ADVANTAGE_RATE_MIN) * PRICES.advantage_out
    return {
        "provisioned with KPL aggregation": shards + puts / RECORDS_PER_AGGREGATE,
        "provisioned": shards + puts,
        "On-demand Advantage": advantage * MONTH_GIB,
        "on-demand": on_demand * MONTH_GIB + PRICES.stream_hour * HOURS,
    }


def anabranch(rate: float, crossings: float, cores_per_mib: float) -> float:
    return sum(items(rate, crossings, cores_per_mib).values())


def items(rate: float, crossings: float, cores_per_mib: float) -> dict[str, float]:
    cores = max(CORES_MIN, rate * cores_per_mib)
    return {
        f"{cores:.0f} cores": cores * PRICES.core_hour * HOURS,
        "volumes": rate * VOLUME_GIB * PRICES.volume,
        "traffic": rate * MONTH_GIB * crossings * PRICES.between_zones,
    }


def example(crossings: float, cores_per_mib: float) -> str:
    bill = items(RATES[-1], crossings, cores_per_mib)
    nodes, volumes, traffic = (f"${dollars(amount)} for {name}" for name, amount in bill.items())
    return f"For example, {RATES[-1]} MiB/s of JSON costs {nodes}, {volumes} and {traffic}."


def planned_cores(sizing: str) -> float:
    """For each MiB/s."""
    found = re.search(r"10,000 records/s, plan ([\d.]+) cores across the shard pods and ([\d.]+)", " ".join(sizing.split()))
    if not found:
        raise ChangedPageError("the page on sizing no longer has the cores for 10,000 records/s")
    return sum(map(float, found.groups())) * 1024 / 10_000


def with_bucket(rate: float, bill: float) -> float:
    """The volumes keep one hour, and the bucket all 24, counted without compression."""
    return bill - rate * VOLUME_GIB * PRICES.volume * 23 / 24 + rate * DAY_GIB * PRICES.bucket


def with_nat(rate: float, bill: float) -> float:
    return bill + rate * MONTH_GIB * BUCKET_TRANSFERS * PRICES.nat


def row(title: str, bills: list[float]) -> str:
    return f"| {title} | {' | '.join(map(dollars, bills))} |"


def dollars(amount: float) -> str:
    """To two significant digits."""
    return f"{float(f'{amount:.2g}'):,.0f}"


def factor(value: float) -> str:
    """The noise of the packet counters hides thousandths."""
    return two_digits(value) if value >= 1 else f"{value:.2f}"


def verdict(case: str, bill: float) -> str:
    theirs = kinesis(RATES[-1])
    shares = " and ".join(f"{float(f'{100 * bill / theirs[mode]:.2g}'):.0f} % of {mode}" for mode in ("provisioned", "on-demand"))
    share = bill / theirs["provisioned"]
    relation = "cheaper than" if share < 1 else "more expensive than"
    if abs(share - 1) < UNCERTAINTY:
        relation = "about as expensive as"
    return f"* **With {case}, Anabranch is {relation} provisioned Kinesis.** It costs {shares}."


def page(template: str, result: dict, sizing: str) -> str:
    if problems := "".join(zone_aims.troubles(result[load]) for load in (*zone_aims.AIMS, zone_aims.TINY)):
        raise IncompleteRunError(f"the row zones had problems{problems}")
    traffic = {load: max(0, zone_aims.traffic(result, load).median) for load in zone_aims.AIMS}
    reads = CONSUMERS * traffic[zone_aims.POLL]
    cases = {"free traffic": 0, "JSON": traffic[zone_aims.JSON] + reads, "random bytes": traffic[zone_aims.RANDOM] + reads}
    ours = {case: [anabranch(rate, crossings, planned_cores(sizing)) for rate in RATES] for case, crossings in cases.items()}
    ours["JSON and a bucket"] = list(map(with_bucket, RATES, ours["JSON"]))
    extremes = {
        "free traffic and a bucket": list(map(with_bucket, RATES, ours["free traffic"])),
        "random bytes and a bucket behind NAT": list(map(with_nat, RATES, map(with_bucket, RATES, ours["random bytes"]))),
    }
    by_price = sorted((ours | extremes).items(), key=lambda case: case[1][-1])

    table = [f"| | {' | '.join(f'{rate} MiB/s' for rate in RATES)} |", "|---" + "|--:" * len(RATES) + "|"]
    table += [row(f"Anabranch, {case}", bills) for case, bills in by_price]
    table += [row(f"Kinesis, {mode}", [kinesis(rate)[mode] for rate in RATES]) for mode in kinesis(1)]
    return template.format(
        traffic="\n".join(f"| {aim.title} | {factor(traffic[load])} |" for load, aim in zone_aims.AIMS.items()),
        tiny_record=zone_aims.TINY_RECORD_BYTES,
        tiny_traffic=two_digits(runs.median(result[zone_aims.TINY], zone_aims.per_record)),
        shards=SHARDS,
        shard_rate=two_digits(runs.median(result[zone_aims.POLL], runs.rate) / SHARDS),
        record_bytes=two_digits(result[zone_aims.JSON][0]["generators"][0]["recordBytes"]),
        bills="\n".join(table),
        example=example(cases["JSON"], planned_cores(sizing)),
        verdict=f"At {RATES[-1]} MiB/s:\n\n" + "\n".join(verdict(case, bills[-1]) for case, bills in ours.items()),
        prices=PRICES,
    )
