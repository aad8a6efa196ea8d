"""The comparison of conditions with what producers saw finds both kinds of lies."""

from harness.conditions import Sample, disagreements

#: Puts fail from second 20 to second 60.
PRODUCER = [tenth / 10 for tenth in range(1_000) if not 200 < tenth < 600]


def not_ready(began, ended):
    return [Sample(at, not began <= at < ended, f"{began <= at < ended}") for at in range(100)]


def test_a_condition_may_follow_late():
    assert disagreements(not_ready(34, 74), [PRODUCER]) == []


def test_ready_may_come_shortly_before_a_waiting_put_ends():
    assert disagreements(not_ready(25, 58), [PRODUCER]) == []
    (found,) = disagreements(not_ready(25, 55), [PRODUCER])
    assert found.startswith("after 55.0 s: Ready, although")


def test_ready_during_an_outage_is_found():
    (found,) = disagreements(not_ready(40, 60), [PRODUCER])
    assert found.startswith("after 35.0 s: Ready, although")


def test_not_ready_without_an_outage_is_found():
    (found,) = disagreements(not_ready(25, 80), [PRODUCER])
    assert found.startswith("after 76.0 s: not Ready, although")


def test_an_outage_that_does_not_end_is_found():
    assert disagreements(not_ready(0, 0), [[it for it in PRODUCER if it <= 20]])
