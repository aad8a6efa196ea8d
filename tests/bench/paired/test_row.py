"""The load that the flags of a comparison choose."""

import argparse

import pytest

from bench.paired.row import Row


def row(flags: str) -> Row:
    parser = argparse.ArgumentParser()
    Row.add_flags(parser)
    return Row.of(parser.parse_args(flags.split()))


@pytest.mark.parametrize("flags", ["--batch 50 --calls-per-second 20", "--flags=--calls-per-second=20"])
def test_calls_at_a_fixed_rate_are_counted(flags: str) -> None:
    assert row(flags).calls_per_second == 20
    assert row(flags).is_counted


def test_a_rate_of_records_fixes_neither_the_calls_nor_their_number() -> None:
    assert row("--rate 2000").calls_per_second is None
    assert not row("--rate 2000").is_counted
