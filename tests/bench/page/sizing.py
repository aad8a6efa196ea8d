"""Writes the section of the page on sizing that has the CPU time, from the loads of an ordinary day. Pure."""

from __future__ import annotations

import math

from bench.page import day
from bench.page.quotes import replace
from bench.page.run import Report, Run
from bench.page.tables import paragraph, two_digits
from bench.replicated.day_costs import LARGE_CALLS

SECTION = r"^## Size the CPU\n(?s:.*?)(?=^## )"
HEAD = "## Size the CPU\n\n<!-- `make bench-page` writes this section. Its text is in tests/bench/page/sizing.py. -->"
HEADROOM = 2
#: The example, which the page on cost scales to its rates. The shards are those that the autoscaler keeps for this rate.
RECORDS_PER_SECOND = 10_000
SHARDS = 16
PODS = 3
CONSUMERS = 2


def page(text: str, run: Run) -> str:
    rule = (
        "[An ordinary day](../reference/performance.md#an-ordinary-day) has the CPU time of each kind of work. Multiply it by "
        "how often the work occurs in a second, and plan twice the sum."
    )
    return replace(text, SECTION, "\n\n".join((HEAD, paragraph(rule), paragraph(example(run.replicated)))) + "\n\n")


def example(report: Report) -> str:
    work = (
        (RECORDS_PER_SECOND, day.of_put(report, LARGE_CALLS, PODS)),
        (CONSUMERS * SHARDS, day.of_poll(report)),
        (CONSUMERS * RECORDS_PER_SECOND, day.of_read_record(report)),
    )
    puts, polls, reads = (f"{count:,}" for count, _ in work)
    pod_cores = sum(count * micros.pods for count, micros in work) / 1e6
    gateway_cores = sum(count * micros.gateways for count, micros in work) / 1e6
    return (
        f"For example, producers put {puts} records/s in calls of {LARGE_CALLS.records} into {SHARDS} shards on {PODS} pods, and "
        f"{CONSUMERS} applications poll each shard once a second. With {polls} polls and {reads} records read in a second, the "
        f"shard pods use {two_digits(pod_cores)} cores. So for {puts} records/s, plan {rounded_up(HEADROOM * pod_cores)} cores "
        f"across the shard pods and {rounded_up(HEADROOM * gateway_cores)} across the gateways."
    )


def rounded_up(value: float) -> str:
    """To two significant digits."""
    exponent = math.floor(math.log10(value)) - 1
    return f"{math.ceil(round(value / 10**exponent, 6)) * 10**exponent:,.{max(0, -exponent)}f}"
