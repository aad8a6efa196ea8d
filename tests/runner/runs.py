"""The runs that the runner offers, and their budgets."""

from __future__ import annotations

from dataclasses import dataclass

from runner.part import Stage


@dataclass(frozen=True)
class Run:
    #: `tests/run --NAME` starts it.
    name: str
    stages: tuple[Stage, ...]
    #: On two cores, without the suites whose subject is unchanged. The budgets of its parts must fit into it.
    budget_minutes: int | None
    #: It runs the tests at full length, and continues after an interruption.
    is_long: bool = False


TEST = Run("test", (Stage.TEST,), 12)
CI = Run("ci", (Stage.TEST, Stage.CI), 20)
NIGHTLY_RUNS = (
    Run("nightly-data", (Stage.DATA,), 60, is_long=True),
    Run("nightly-cluster", (Stage.CLUSTER,), 60, is_long=True),
    Run("nightly-compatibility", (Stage.COMPATIBILITY,), 60, is_long=True),
)
NIGHTLY = Run("nightly", (Stage.DATA, Stage.CLUSTER, Stage.COMPATIBILITY), 180, is_long=True)
RELEASE_CHECK = Run("release-check", (Stage.RELEASE,), None, is_long=True)
RUNS = (TEST, CI, *NIGHTLY_RUNS, NIGHTLY, RELEASE_CHECK)
