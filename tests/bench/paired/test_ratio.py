"""The order of the turns, and what a comparison concludes."""

import random

import pytest

from bench.paired.ratio import ROUNDS_MIN, Ratio, order, ranks_outside, verdict


def test_a_steady_drift_of_the_machine_cancels_out():
    costs = {"old": 0, "new": 0}
    for moment, side in enumerate(order("old", "new")):
        costs[side] += 50 + moment
    assert costs["new"] == costs["old"]


@pytest.mark.parametrize(("count", "outside"), [(ROUNDS_MIN, 0), (9, 1), (12, 2), (20, 5), (50, 17)])
def test_the_ranks_are_those_of_the_tables(count, outside):
    assert ranks_outside(count) == outside


def test_noise_that_both_sides_of_a_round_share_does_not_hide_a_gain():
    old = [50, 100, 70, 60, 40, 80]
    assert verdict(Ratio.of([0.95 * cost for cost in old], old)).startswith("faster: 5.0 % less")


def test_two_disturbed_rounds_do_not_hide_a_gain():
    assert verdict(Ratio.of([95] * 10 + [150, 290], [100] * 12)).startswith("faster: 5.0 % less")


def test_the_interval_contains_the_true_ratio_in_at_least_19_of_20_comparisons():
    noise = random.Random(1)

    def costs(mean: float) -> list[float]:
        return [mean * noise.lognormvariate(0, 0.05) for _ in range(12)]

    ratios = [Ratio.of(costs(95), costs(100)) for _ in range(2000)]
    assert 1900 <= sum(ratio.low < 0.95 < ratio.high for ratio in ratios) < 1960


def test_a_difference_needs_the_whole_interval_on_one_side():
    assert verdict(Ratio(1.05, 1.01, 1.09)) == "slower: 5.0 % more CPU time for a record (+1.0 % to +9.0 %)"
    assert verdict(Ratio(1.05, 0.99, 1.11)).startswith("no difference shown")
    assert verdict(Ratio(0.95, 0.89, 1.01)).startswith("no difference shown")
