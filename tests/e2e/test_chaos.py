"""Rounds of every fault, judged by what the clients saw. `make chaos` runs as many as it is told."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from e2e import chaos
from e2e.installation import Installation


@pytest.fixture(autouse=True)
def kept_pods(installation: Installation) -> Iterator[None]:
    installation.upgrade(chaos.KEEP_PODS)
    yield
    installation.run_helm("rollback").check_returncode()


@pytest.mark.nightly
@pytest.mark.exclusive
@pytest.mark.timeout(3600)
def test_what_clients_see_through_every_fault_could_be_one_log(installation: Installation) -> None:
    assert installation.cluster.state.exists
    report = chaos.run(installation, rounds=1, seed=7)
    print(report)
    assert report["contradictions"] == [] and report["lost"] == [] and report["failures"] == []


@pytest.mark.nightly
@pytest.mark.exclusive
@pytest.mark.timeout(3600)
def test_hundreds_of_busy_shards_lose_nothing_through_every_fault(installation: Installation) -> None:
    assert installation.cluster.state.exists
    report = chaos.run(installation, rounds=1, seed=11, shards=300)
    print(report)
    assert report["shardsWithPuts"] >= 300
    assert report["contradictions"] == [] and report["lost"] == [] and report["failures"] == []
