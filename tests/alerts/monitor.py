"""Scrapes an installation before and during a fault, and checks which alerts the scrapes raise."""

from __future__ import annotations

import contextlib
import re
import shutil
import time
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from alerts.replay import ALERTS, FAULTY, HEALTHY, Scrape, State, due_minute, firing, input_series
from dashboards.prometheus import ROOT
from harness.kinesis import unique_name
from harness.waiting import eventually

FAILURES = ROOT / "target" / "alert-failure"
DEADLINE_SECONDS = 120


@dataclass
class Monitor:
    #: The URL of the admin port of each pod. A single server is one pod.
    pods: dict[str, str]
    namespace: str = "default"
    #: The time between two scrapes, in which every counter that grows must grow.
    pause_seconds: float = 3
    #: What a client does again and again.
    before_scrape: Callable[[], object] = lambda: None

    @contextlib.contextmanager
    def raises(self, *alerts: str) -> Iterator[None]:
        """The alerts are silent before the block, and fire after it, although a second site stays healthy.

        A failure names all alerts that are wrong, and keeps the last replays.
        """
        folder = FAILURES / unique_name(alerts[0])
        folder.mkdir(parents=True)
        healthy = self._until_silent(alerts, folder / "before.json")
        yield
        self._until_fired(alerts, healthy, folder / "during.json")
        shutil.rmtree(folder)

    def _scrape(self) -> Scrape:
        self.before_scrape()
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        pages = {}
        for pod, url in self.pods.items():
            # As in Prometheus, a pod that does not respond has no series.
            with contextlib.suppress(OSError), opener.open(f"{url}/metrics", timeout=10) as response:
                pages[pod] = response.read().decode()
        return Scrape.parse(time.time(), pages)

    def _states(self) -> Iterator[State]:
        last = self._scrape()
        while True:
            first = last
            time.sleep(self.pause_seconds)
            last = self._scrape()
            yield State(first, last)

    def _site(self, alerts: tuple[str, ...], before: State, after: State, **labels: str) -> list[dict]:
        return input_series(before, after, max(map(due_minute, alerts)), {"namespace": self.namespace, **labels})

    def _until_silent(self, alerts: tuple[str, ...], file: Path) -> State:
        states = self._states()
        fired: list[dict[str, str]] = []

        def silent_state() -> State | None:
            state = next(states)
            fired[:] = firing(alerts, self._site(alerts, state, state, cluster=HEALTHY), file)
            responding = {series.pod for series in state.first.values.keys() & state.last.values.keys()}
            return state if responding == self.pods.keys() and not fired else None

        what = "metrics of all pods, and no alert before the fault"
        return eventually(silent_state, seconds=DEADLINE_SECONDS, what=what, details=lambda: f"{fired} fire in {file}")

    def _until_fired(self, alerts: tuple[str, ...], healthy: State, file: Path) -> None:
        states = self._states()
        silent = set(alerts)
        others = self._site(alerts, healthy, healthy, cluster=HEALTHY)
        if len(self.pods) == 1:
            # Two single servers in one scrape job differ only in their address.
            others += self._site(alerts, healthy, healthy, cluster=FAULTY, instance="neighbour")

        def have_fired() -> bool:
            for alert in firing(silent, self._site(alerts, healthy, next(states), cluster=FAULTY) + others, file):
                self._check(alert)
                silent.discard(alert["alertname"])
            return not silent

        eventually(have_fired, seconds=DEADLINE_SECONDS, what="all alerts", details=lambda: f"{silent} are silent in {file}")

    def _check(self, alert: dict[str, str]) -> None:
        print(f"{alert['alertname']}: {alert['summary']}")
        assert (alert.get("cluster"), alert.get("namespace")) == (FAULTY, self.namespace), alert
        templates = str(ALERTS[alert["alertname"]]["annotations"])
        assert set(re.findall(r"\$labels\.(\w+)", templates)) <= alert.keys(), alert
        assert "error expanding template" not in str(alert), alert
