"""The order of the turns, and what a comparison concludes."""

import random

import pytest

from bench.paired.ratio import Ratio, order, student_t, verdict


def test_each_side_goes_first_in_every_other_pair():
    assert "".join(side for pair in order("A", "B", 4) for side in pair) == "ABBAABBA"


def test_a_steady_drift_of_the_machine_cancels_out():
    costs = {"old": [], "new": []}
    for moment, side in enumerate(side for pair in order("old", "new", 12) for side in pair):
        costs[side].append(50 * 1.02**moment)
    assert Ratio.of(costs["new"], costs["old"]).mean == pytest.approx(1)


@pytest.mark.parametrize(("degrees", "quantile"), [(3, 3.182), (5, 2.571), (11, 2.201), (60, 2.000)])
def test_the_quantile_is_that_of_the_tables(degrees, quantile):
    assert student_t(degrees) == pytest.approx(quantile, abs=0.01)


def test_noise_that_both_turns_of_a_pair_share_does_not_hide_a_gain():
    assert verdict(Ratio.of([47.4, 95.2, 66.4, 57.1], [50, 100, 70, 60])).startswith("faster: 5.0 % less")


def test_the_interval_contains_the_true_ratio_in_19_of_20_comparisons():
    noise = random.Random(1)

    def costs(mean: float) -> list[float]:
        return [mean * noise.lognormvariate(0, 0.05) for _ in range(6)]

    ratios = [Ratio.of(costs(95), costs(100)) for _ in range(2000)]
    assert sum(ratio.low < 0.95 < ratio.high for ratio in ratios) == pytest.approx(1900, abs=30)


def test_a_difference_needs_the_whole_interval_on_one_side():
    assert verdict(Ratio(1.05, 1.01, 1.09)) == "slower: 5.0 % more CPU time for a record (+1.0 % to +9.0 %)"
    assert verdict(Ratio(1.05, 0.99, 1.11)).startswith("no difference shown")
    assert verdict(Ratio(0.95, 0.89, 1.01)).startswith("no difference shown")
