"""Writes the section of the performance page on the cold backlog, and its headline in the README. Pure.

The row can be measured alone, so the section names its own machine. A run without the row keeps what the pages have.
"""

from __future__ import annotations

import re

from bench.cold import work
from bench.comparison import runs
from bench.comparison.shard_aims import OURS, P99, Quantity
from bench.page.performance import paragraph, shortfall, table
from bench.page.quotes import HEADLINES, replace
from bench.page.run import IncompleteRunError, Report, Run
from bench.replicated.work import KAFKA
from harness.limited_disk import BYTES_PER_SECOND, READS_PER_SECOND

SECTION = re.compile(r"^## A cold backlog\n.*?(?=^## )", re.MULTILINE | re.DOTALL)
NEXT_HEADING = "## The disk's limit"
HEADLINE = re.compile(r"\n\| A cold backlog.*")
SCATTERED = str(work.SCATTERED_SHARDS)


def reports(run: Run) -> list[Report]:
    return [report for report in (run.single, run.replicated) if report.content.get(work.KEY)]


def page(text: str, before: str, run: Run) -> str:
    new = section(run) if reports(run) else "".join(SECTION.findall(before))
    return replace(SECTION.sub("", text), f"^{NEXT_HEADING}", new + NEXT_HEADING)


def readme(text: str, before: str, run: Run) -> str:
    new = "".join(map(headline, reports(run)) if reports(run) else HEADLINE.findall(before))
    return re.sub(HEADLINES, lambda found: found[0] + new, HEADLINE.sub("", text), flags=re.MULTILINE)


def figure(report: Report, system: str, shards: str, load: str, quantity: Quantity) -> str:
    found = list(report.at(work.KEY, system, shards, load))
    text = runs.number(runs.median(found, quantity.metric))
    if load == work.ALL_SHARDS:
        text += f" {quantity.unit}"
    if load in (work.PUTS_ALONE, work.PUTS_BESIDE):
        text += shortfall(found, work.PUTS_PER_SECOND)
    return text + runs.troubles(found)


def headline(report: Report) -> str:
    ours, theirs = (figure(report, system, SCATTERED, work.ALL_SHARDS, work.READ_RATE) for system in (OURS, KAFKA))
    title = f"A cold backlog in {SCATTERED} shards, {report.content['title'].lower()}, limited disks"
    return f"\n| {title} | {ours} | Kafka: {theirs} |"


def section(run: Run) -> str:
    columns = [(report, system) for report in reports(run) for system in (OURS, KAFKA)]
    results = [report.at(work.KEY, system, shards) for report, system in columns for shards in report.at(work.KEY, OURS)]
    sizes = {f"{result['bytes'] / 2**30:.1f}" for result in results}
    if len(sizes) > 1:
        raise IncompleteRunError("the cold backlogs differ in size: measure all with the same --scale")

    def line(title: str, shards: str, load: str, quantity: Quantity) -> list[str]:
        return [
            title,
            *(
                figure(report, system, shards, load, quantity) if shards in report.at(work.KEY, OURS) else "–"
                for report, system in columns
            ),
        ]

    counts = sorted(run.single.at(work.KEY, OURS).items(), key=lambda item: int(item[0]))
    body = [
        line(f"{shards} shards, calls of {result['batch']}", shards, work.ALL_SHARDS, work.READ_RATE) for shards, result in counts
    ]
    body += [
        line(f"One shard of {SCATTERED}: disk reads/MiB", SCATTERED, work.ONE_SHARD, work.DISK_READS),
        line("Puts alone: p99, ms", SCATTERED, work.PUTS_ALONE, P99),
        line("Puts beside the consumers: p99, ms", SCATTERED, work.PUTS_BESIDE, P99),
    ]
    header = [
        report.content["title"] if system == OURS else report.at(work.KEY, system, SCATTERED)["name"]
        for report, system in columns
    ]
    machine = run.single.at("machine")
    count = min(len(result[work.ALL_SHARDS]) for result in results)
    text = (
        f"Consumers read {sizes.pop()} GiB of old records from disks that are limited to {READS_PER_SECOND:,} reads and "
        f"{BYTES_PER_SECOND / 1e6:.0f} MB a second. Each server has {work.MEMORY_BYTES // work.MIB} MiB of memory, and Kafka its "
        "heap in addition. Neither has TLS or zones. Reading begins when Anabranch has sorted the records by shard, which "
        "[lags on a saturated volume](../deploy/sizing.md#size-the-pods). "
        f"Puts are due at {work.PUTS_PER_SECOND:,} records/s. "
        f"The figures are {'from one run' if count == 1 else f'medians of {count} runs'} of "
        f"the row `{work.ROW}`, on {machine['processors']} cores of {machine['processor']}."
    )
    return f"## A cold backlog\n\n{paragraph(text)}\n\n{table(['Workload', *header], body)}\n\n"
