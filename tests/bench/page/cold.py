"""Writes the section of the performance page on the cold backlog. Pure.

The row can be measured alone, so the section names its own machine. A run without the row keeps what the page has.
"""

from __future__ import annotations

import dataclasses
import re

from bench.cold import work
from bench.comparison.shard_aims import OURS, Quantity
from bench.page.quotes import replace
from bench.page.run import IncompleteRunError, Report, Run, require_clean
from bench.page.tables import figure, paragraph, table
from bench.replicated.work import KAFKA
from harness.limited_disk import BYTES_PER_SECOND, READS_PER_SECOND

SECTION = re.compile(r"^## A cold backlog\n.*?(?=^## )", re.MULTILINE | re.DOTALL)
NEXT_HEADING = "## More figures"
SCATTERED = str(work.SCATTERED_SHARDS)


def reports(run: Run) -> list[Report]:
    return [report for report in (run.single, run.replicated) if report.content.get(work.KEY)]


def page(text: str, before: str, run: Run) -> str:
    new = section(run) if reports(run) else "".join(SECTION.findall(before))
    return replace(SECTION.sub("", text), f"^{NEXT_HEADING}", new + NEXT_HEADING)


def section(run: Run) -> str:
    columns = [(report, system) for report in reports(run) for system in (OURS, KAFKA)]
    results = [report.at(work.KEY, system, shards) for report, system in columns for shards in report.at(work.KEY, OURS)]
    sizes = {f"{result['bytes'] / 2**30:.1f}" for result in results}
    if len(sizes) > 1:
        raise IncompleteRunError("the cold backlogs differ in size: measure all with the same --scale")

    def cell(report: Report, system: str, shards: str, load: str, quantity: Quantity) -> str:
        if shards not in report.at(work.KEY, OURS):
            return "–"
        measured = list(report.at(work.KEY, system, shards, load))
        require_clean(measured, f"{system}, {work.ROW}, {shards} shards")
        return figure(measured, quantity)

    def row(title: str, shards: str, load: str, quantity: Quantity) -> list[str]:
        return [title, *(cell(report, system, shards, load, quantity) for report, system in columns)]

    counts = sorted(run.single.at(work.KEY, OURS).items(), key=lambda item: int(item[0]))
    rows = [
        row(f"{shards} shards, calls of {result['batch']}", shards, work.ALL_SHARDS, work.READ_RATE) for shards, result in counts
    ]
    disk_reads = dataclasses.replace(work.DISK_READS, unit="")
    rows.append(row(f"One shard of {SCATTERED}: disk reads/MiB", SCATTERED, work.ONE_SHARD, disk_reads))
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
        f"The figures are {'from one run' if count == 1 else f'medians of {count} runs'} of "
        f"the row `{work.ROW}`, on {machine['processors']} cores of {machine['processor']}."
    )
    return f"## A cold backlog\n\n{paragraph(text)}\n\n{table(['Workload', *header], rows)}\n\n"
