"""Replaces the figures that the README takes from a run. Pure."""

from __future__ import annotations

import re

from bench.page.performance import BACKLOG, Line, put_records
from bench.page.run import FERROKINESIS, Report, Run
from bench.page.tables import table
from bench.replicated.work import KAFKA, NATS

PEERS = {FERROKINESIS: "ferrokinesis, in memory", NATS: "NATS JetStream, with fsync", KAFKA: "Kafka, without fsync"}
HEADLINES = r"^\| Workload \| Anabranch \|.*(\n\|.*)+"


class ChangedPageError(Exception):
    """A page no longer has the text that takes the figures."""


def readme(text: str, run: Run) -> str:
    body = [
        headline("Single server", put_records(4), run.single, FERROKINESIS),
        *(headline("Three replicas", line, run.replicated, KAFKA) for line in (put_records(4), put_records(800), BACKLOG)),
    ]
    return replace(text, HEADLINES, table(["Workload", "Anabranch", "Peer", "Peer's rate"], body))


def headline(set_up: str, line: Line, report: Report, peer: str) -> list[str]:
    return [f"{set_up}, {line.title}", line.cell(report), PEERS[peer], line.cell(report, peer)]


def replace(text: str, pattern: str, new: str) -> str:
    changed, count = re.subn(pattern, lambda _: new, text, flags=re.MULTILINE)
    if count != 1:
        raise ChangedPageError(f"expected one place that matches {pattern}, and found {count}")
    return changed
