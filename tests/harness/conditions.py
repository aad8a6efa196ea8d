"""Compares what the condition `Ready` of a stream said with what its producers saw."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Self

#: A condition may be this much older than the truth.
DELAY_SECONDS = 15
#: A condition may be this much ahead of a producer, whose waiting put ends only with its next retry.
LEAD_SECONDS = 4
#: A producer that gets no acknowledgement for this time has seen a problem.
STALL_SECONDS = 1


@dataclass(frozen=True)
class Sample:
    #: Of `time.monotonic`.
    at: float
    is_ready: bool
    message: str


class ReadyWatch:
    """Reads the condition twice a second. `read` may fail, because the API server may be away."""

    def __init__(self, read: Callable[[], dict[str, Any]]) -> None:
        self.samples: list[Sample] = []
        self._read = read
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._stop.wait(0.5):
            at = time.monotonic()
            try:
                condition = self._read()
            except RuntimeError:
                continue
            self.samples.append(Sample(at, condition.get("status") == "True", condition.get("message", "")))


def disagreements(samples: list[Sample], producers: Iterable[Iterable[float]]) -> list[str]:
    """Each producer puts without a pause, and is given by the times of its acknowledgements. Each message is reported once."""
    if not samples:
        return ["the condition was never read"]
    first, last = samples[0].at, samples[-1].at
    spans = [[first, *sorted(it for it in times if first < it < last), last] for times in producers]
    stalls = [(began, ended) for span in spans for began, ended in itertools.pairwise(span) if ended - began >= STALL_SECONDS]
    found: dict[str, str] = {}
    for sample in samples:
        since, after = sample.at - DELAY_SECONDS, f"after {sample.at - first:.1f} s"
        if sample.is_ready and any(began <= since and sample.at + LEAD_SECONDS <= ended for began, ended in stalls):
            found.setdefault(sample.message, f"{after}: Ready, although puts keep failing: {sample.message}")
        if not sample.is_ready and not any(began <= sample.at and since <= ended for began, ended in stalls):
            found.setdefault(sample.message, f"{after}: not Ready, although puts work: {sample.message}")
    return list(found.values())
