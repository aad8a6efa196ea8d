"""The results of one run of `make bench` and `make bench-replicated`. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from bench.cold.work import KEY
from bench.comparison.runs import ONLY, Runs, holds, median, rate, troubles
from bench.comparison.shard_aims import OURS

FERROKINESIS = "ferrokinesis"
SHARD_COUNTS = (4, 80, 800)


class IncompleteRunError(Exception):
    """A measurement that the pages show failed, or is not in the report."""


def require_rate(reports: Runs, records_per_second: int, what: str) -> None:
    """A figure at a rate that the system did not hold is no result."""
    if not holds(reports, records_per_second):
        raise IncompleteRunError(f"{what} reached only {median(reports, rate):,.0f} of {records_per_second:,} records/s")


def require_clean(reports: Runs, what: str) -> None:
    """Neither is a figure from runs with errors or restarts, or of a system that was not warm."""
    if problems := troubles(reports):
        raise IncompleteRunError(f"{what} had problems{problems}")


@dataclass(frozen=True)
class Report:
    """The JSON report of one benchmark."""

    content: dict

    def at(self, *path: str) -> dict:
        found = self.content
        for name in path:
            if name not in found:
                raise IncompleteRunError(f"{self.content['title']}: {'/'.join(path)} is not in the report")
            found = found[name]
            if isinstance(found, dict) and "failed" in found:
                raise IncompleteRunError(f"{self.content['title']}: {'/'.join(path)} failed: {found['failed']}")
        return found

    def result(self, row: str, shards: int, system: str = OURS) -> dict:
        return self.at("manyShards", system, row, str(shards))

    def runs(self, row: str, shards: int, load: str = ONLY, system: str = OURS) -> Runs:
        return list(self.at("manyShards", system, row, str(shards), load))


@dataclass(frozen=True)
class Run:
    single: Report
    replicated: Report

    @property
    def rows(self) -> set[str]:
        contents = (self.single.content, self.replicated.content)
        found = {row for it in contents for by_row in it.get("manyShards", {}).values() for row in by_row}
        return found | {KEY for it in contents if it.get(KEY)}

    @property
    def has_only_separate_rows(self) -> bool:
        """The figures of the cold backlog and of the zones can be replaced without the others."""
        return bool(self.rows) and self.rows <= {KEY, "zones"}

    @classmethod
    def of(cls, reports: list[dict]) -> Run:
        """A later report replaces the rows of an earlier one, so that a failed row can be repeated alone."""
        by_title: dict[str, dict] = {title: {"title": title} for title in ("Single server", "Three replicas")}
        for report in reports:
            merged = by_title[report["title"]]
            rows = merged.get("manyShards", {})
            for system, by_row in report["manyShards"].items():
                for row, by_shards in by_row.items():
                    rows.setdefault(system, {}).setdefault(row, {}).update(by_shards)
            cold = merged.get(KEY, {})
            for system, by_shards in report.get(KEY, {}).items():
                cold.setdefault(system, {}).update(by_shards)
            merged |= report | {"manyShards": rows, KEY: cold}
        return cls(*map(Report, by_title.values()))
