"""The rule that ends a warm-up."""

from types import SimpleNamespace

from bench.comparison import runs, warm_up
from bench.comparison.warm_up import STEP, Speed, Step, Timing, WarmLoad, is_warm


def test_a_rising_rate_is_not_warm_despite_one_slow_step():
    assert not is_warm([Step(Speed(rate)) for rate in (20, 22, 25, 30, 35, 21)])


def test_a_level_rate_is_warm_after_two_windows():
    steps = [Step(Speed(rate)) for rate in (100, 98, 101, 102)]
    assert is_warm(steps)
    assert not is_warm(steps[:-1])


def test_a_fixed_rate_is_not_warm_while_its_latency_falls():
    assert not is_warm([Step(Speed(20_000, latency)) for latency in (500, 200, 50, 10)])


def test_a_level_rate_is_not_warm_while_a_jvm_compiles():
    compiling = [Step(Speed(100), jvm_ticks=400, compiler_ticks=100)] * 20
    assert not is_warm(compiling)
    assert is_warm(compiling + [Step(Speed(100), jvm_ticks=400, compiler_ticks=4)] * 5)


def test_only_runs_after_the_warm_up_are_reported():
    timings = []

    def load(timing):
        timings.append(timing)
        return {"recordsPerSecond": min(10 * len(timings), 60), "latencyMs": {"p50": 1}}

    reports = runs.take_turns({"load": WarmLoad(load, 7)}, 2)["load"]
    assert [runs.rate(it) for it in reports] == [60, 60]
    assert timings[-3:] == [STEP, Timing(7), Timing(7)]
    assert runs.troubles(reports) == ""


def test_a_report_says_that_the_time_ran_out(monkeypatch):
    monkeypatch.setattr(warm_up, "SECONDS_MAX", 0)
    assert runs.troubles([WarmLoad(lambda _: {"recordsPerSecond": 1}, 1)()]) == "; 1 × run before it was warm"


def test_the_installation_of_a_server_is_no_warm_up(monkeypatch):
    durations = []
    monkeypatch.setattr(warm_up, "time", SimpleNamespace(monotonic=lambda: sum(durations)))

    def load(timing):
        durations.append(timing.seconds if durations else 2 * warm_up.SECONDS_MAX)
        return {"recordsPerSecond": 1, "latencyMs": {"p50": 1}}

    report = WarmLoad(load, 1)()
    assert report["isWarm"]
    assert report["warmUpSeconds"] == 2 * warm_up.WINDOW_STEPS_MIN * STEP.seconds
