"""The turns of the nightly stories."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from harness.turns import Turn

TURNS = [Turn(number, 4) for number in (1, 2, 3, 4)]
LENGTHS = {"chaos": 3600, "more chaos": 3600} | {f"story {number}": 300 + 100 * (number % 5) for number in range(50)}


@dataclass
class Item:
    nodeid: str
    marks: tuple[str, ...]

    def get_closest_marker(self, name: str) -> pytest.Mark | None:
        if name == "timeout":
            return pytest.mark.timeout(400).mark
        return getattr(pytest.mark, name).mark if name in self.marks else None


def test_each_test_has_one_turn_whatever_the_order_of_the_collection() -> None:
    shares = [turn.share_of(LENGTHS) for turn in TURNS]
    assert sorted(name for share in shares for name in share) == sorted(LENGTHS)
    assert [turn.share_of(dict(reversed(LENGTHS.items()))) for turn in TURNS] == shares


def test_the_turns_are_equally_long_and_none_has_two_of_the_longest_tests() -> None:
    shares = [turn.share_of(LENGTHS) for turn in TURNS]
    totals = [sum(LENGTHS[name] for name in share) for share in shares]
    assert max(totals) - min(totals) <= 300
    assert not any({"chaos", "more chaos"} <= share for share in shares)


def test_only_nightly_tests_wait_and_each_turn_has_an_exclusive_one() -> None:
    items = [Item("always", ()), Item("short", ("nightly", "every_night"))]
    items += [Item(f"{number} alone", ("nightly", "exclusive")) for number in (1, 2)]
    items += [Item(f"{number} shared", ("nightly",)) for number in (1, 2)]
    assert [it.nodeid for it in Turn(1, 2).waiting(items)] == ["2 alone", "2 shared"]
    assert [it.nodeid for it in Turn(2, 2).waiting(items)] == ["1 alone", "1 shared"]
    assert Turn(1, 1).waiting(items) == []


def test_a_turn_is_parsed() -> None:
    assert Turn.parse("2/4") == Turn(2, 4)


@pytest.mark.parametrize("text", ["0/4", "5/4", "2", "1/0", "one/two"])
def test_an_invalid_turn_is_rejected(text: str) -> None:
    with pytest.raises(pytest.UsageError, match="K from 1 to N"):
        Turn.parse(text)
