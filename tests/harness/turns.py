"""Divides tests that are too long for one night among several nights. `ANABRANCH_TURN=2/4` selects the second share of four."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass

import pytest

VARIABLE = "ANABRANCH_TURN"


@dataclass(frozen=True)
class Turn:
    #: From 1 to `count`.
    number: int
    count: int

    @classmethod
    def parse(cls, text: str) -> Turn:
        found = re.fullmatch(r"([0-9]+)/([0-9]+)", text)
        if not found or not 1 <= int(found[1]) <= int(found[2]):
            raise pytest.UsageError(f"{VARIABLE} must be K/N with K from 1 to N, for example 2/4, and not {text!r}")
        return cls(int(found[1]), int(found[2]))

    def share_of(self, lengths: dict[str, float]) -> set[str]:
        """The names in this turn. The longest test is dealt first, and each one goes to the turn that is shortest so far."""
        totals = [0.0] * self.count
        share = set()
        for name in sorted(lengths, key=lambda name: (-lengths[name], name)):
            shortest = totals.index(min(totals))
            totals[shortest] += lengths[name]
            if shortest + 1 == self.number:
                share.add(name)
        return share

    def waiting(self, items: Iterable[pytest.Item]) -> list[pytest.Item]:
        """The tests of the other turns. The time-out of a test stands for its length."""
        taking_turns = [it for it in items if it.get_closest_marker("nightly") and not it.get_closest_marker("every_night")]
        lengths = {it.nodeid: it.get_closest_marker("timeout").args[0] for it in taking_turns}
        # An exclusive test keeps all workers waiting, so these tests are dealt apart from the others.
        exclusive = {it.nodeid for it in taking_turns if it.get_closest_marker("exclusive")}
        share = set()
        for group in (exclusive, lengths.keys() - exclusive):
            share |= self.share_of({name: lengths[name] for name in group})
        return [it for it in taking_turns if it.nodeid not in share]
