"""Anabranch on the cluster, installed as a user installs it: the image, then the chart.

Each worker has one installation for all of its stories, in a namespace of its own.

A story without the mark `nightly` runs for each submission, so it must be short and show what only a cluster can show. The
`nightly` stories take turns (`harness.turns`), except those that are also marked `every_night`.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from xdist.scheduler import LoadScopeScheduling

from e2e.installation import Installation, install
from harness import turns
from harness.cluster import Cluster, locked
from harness.cluster_fixtures import is_exclusive

HERE = Path(__file__).parent


@pytest.fixture(scope="session")
def installation(cluster: Cluster) -> Installation:
    worker = os.environ.get("PYTEST_XDIST_WORKER")
    shared = install(cluster, f"anabranch-{worker}" if worker else "anabranch")
    return shared


@pytest.fixture(autouse=True)
def repaired_cluster(request: pytest.FixtureRequest, cluster: Cluster) -> Iterator[None]:
    """Repairs what the story before has broken. That can take a minute, for which the last story of a run need not wait."""
    if os.environ.get("KUBECONFIG"):
        yield
        return
    broken = cluster.state.directory / "broken"
    with locked(broken.with_suffix(".lock")):
        if broken.exists():
            cluster.make_whole()
            broken.unlink()
    yield
    if is_exclusive(request.node):
        broken.touch()


@pytest.fixture(autouse=True)
def whole_again(
    request: pytest.FixtureRequest, cluster: Cluster, repaired_cluster: None, installation: Installation
) -> Iterator[None]:
    """After each story, also a failed one: delete the story's objects."""
    yield
    if is_exclusive(request.node) and os.environ.get("KUBECONFIG") is None:
        cluster.start_api()
    installation.remove_objects()


class OneByOne(LoadScopeScheduling):
    """Gives a worker one story at a time, and all stories of autoscaling to one worker: they share a Prometheus."""

    def _split_scope(self, nodeid: str) -> str:
        file = nodeid.partition("::")[0]
        return file if file.endswith("/test_autoscaling.py") else nodeid


def pytest_xdist_make_scheduler(config: pytest.Config, log: object) -> OneByOne:
    return OneByOne(config, log)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Runs before other hooks leave stories out, so that the turn of a story does not depend on `-m` or on a resumed run."""
    stories = [item for item in items if item.path.is_relative_to(HERE)]
    # A story bounds each of its own waits; the whole of it is only kept from hanging.
    for story in stories:
        if story.get_closest_marker("timeout") is None:
            story.add_marker(pytest.mark.timeout(400))
    if (turn := os.environ.get(turns.VARIABLE)) and not config.option.keyword:
        waiting = turns.Turn.parse(turn).waiting(stories)
        config.hook.pytest_deselected(items=waiting)
        items[:] = [item for item in items if item not in waiting]
