"""Evaluates the rules of the chart with promtool on real scrapes, so that no test waits for the `for` of an alert.

Two scrapes show a state of an installation. The replay lets that state last, with one sample a minute. A counter keeps its
measured rate. A gauge alternates between its two values, so a condition that only one scrape shows does not outlast a `for`.
"""

from __future__ import annotations

import functools
import json
import re
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

import yaml

from dashboards.prometheus import RULES, setup

GROUPS = yaml.safe_load(RULES.read_text())["groups"]
ALERTS = {rule["alert"]: rule for group in GROUPS for rule in group["rules"] if "alert" in rule}
METRICS = set(re.findall(r"anabranch_\w+", RULES.read_text()))
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')

#: The values of the label `cluster`. The two sites have all other labels in common.
FAULTY = "faulty"
HEALTHY = "healthy"
MINUTES_BEFORE_FAULT = 5
#: How much later than its `for` an alert may fire, because its ranges must first forget the healthy samples.
DELAY_MINUTES = 5


@dataclass(frozen=True)
class Series:
    metric: str
    pod: str
    #: Those that the process exports, as text.
    labels: str

    def selector(self, target_labels: dict[str, str]) -> str:
        """The labels of the process take precedence, as in the PodMonitor of the chart."""
        labels = {"namespace": "default", "pod": self.pod, "instance": self.pod} | target_labels
        labels.update(LABEL.findall(self.labels))
        return self.metric + "{" + ",".join(f'{name}="{value}"' for name, value in labels.items()) + "}"


@dataclass(frozen=True)
class Scrape:
    #: In seconds since 1970.
    at: float
    values: dict[Series, float]

    @classmethod
    def parse(cls, at: float, pages: dict[str, str]) -> Scrape:
        """`pages` has the metrics of each pod. Those that no rule reads are left out."""
        values = {}
        for pod, page in pages.items():
            for metric, labels, value in re.findall(r"^(\w+)(\{.*\})? (\S+)$", page, re.MULTILINE):
                if metric in METRICS:
                    values[Series(metric, pod, labels)] = float(value)
        return cls(at, values)


@dataclass(frozen=True)
class State:
    first: Scrape
    last: Scrape

    def samples(self, series: Series, minutes: range) -> list[float | None]:
        first = self.first.values.get(series)
        last = self.last.values.get(series)
        if first is None or last is None:
            return [None for _ in minutes]
        if is_counter(series):
            per_minute = 60 * max(last - first, 0) / (self.last.at - self.first.at)
            return [last + per_minute * (minute - minutes.start) for minute in minutes]
        if series.metric.endswith("_timestamp_seconds"):
            # The clock of promtool begins at 0. A time that advances keeps its age, and any other one grows older.
            age = self.last.at - last
            return [60 * (minute if last > first else minutes.start) - age for minute in minutes]
        return [last if minute % 2 else first for minute in minutes]


def is_counter(series: Series) -> bool:
    return series.metric.endswith(("_total", "_bucket"))


def due_minute(alert: str) -> int:
    wait = ALERTS[alert].get("for", "0m")
    return MINUTES_BEFORE_FAULT + int(wait[:-1]) * {"m": 1, "h": 60}[wait[-1]] + DELAY_MINUTES


def input_series(before: State, after: State, minutes: int, target_labels: dict[str, str]) -> list[dict]:
    found = []
    for series in before.last.values | after.last.values:
        samples = before.samples(series, range(MINUTES_BEFORE_FAULT))
        later = after.samples(series, range(MINUTES_BEFORE_FAULT, minutes))
        if is_counter(series) and None not in (samples[0], later[0]) and later[0] >= samples[0]:
            # Without what the replay has added so far, the counter would seem to restart.
            later = [value + samples[-1] - samples[0] for value in later]
        # Each scrape is half a minute after an evaluation, as Prometheus does not align the two.
        values = " ".join("_ stale" if value is None else f"_ {value:f}" for value in samples + later)
        found.append({"series": series.selector(target_labels), "values": values})
    return found


@functools.cache
def promtool() -> str:
    return f"{setup('prometheus.sh')}/promtool"


def firing(alerts: Iterable[str], inputs: list[dict], file: Path) -> list[dict[str, str]]:
    """The labels and annotations of those of `alerts` that fire when they are due. `promtool test rules FILE` repeats it."""
    # promtool prints only alerts that it does not expect.
    cases = [{"alertname": alert, "eval_time": f"{due_minute(alert)}m", "exp_alerts": []} for alert in alerts]
    document = {
        "rule_files": [str(RULES)],
        "evaluation_interval": "1m",
        "group_eval_order": [group["name"] for group in GROUPS],
        "tests": [{"interval": "30s", "input_series": inputs, "alert_rule_test": cases}],
    }
    file.write_text(json.dumps(document, indent=1))
    done = subprocess.run([promtool(), "test", "rules", file], capture_output=True, text=True, timeout=120)
    output = done.stdout + done.stderr
    found = [dict(LABEL.findall(text)) for text in re.findall(r"Labels:.*\s+Annotations:.*", output)]
    assert bool(found) == bool(done.returncode), output
    return found
