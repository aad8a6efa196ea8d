"""For every Python test: a failure shows the end of the log of each server that the test used, and keeps a cluster's."""

from __future__ import annotations

import os

import pytest

from harness.cluster import Cluster
from harness.nightly import NIGHTLY
from harness.server import Server

pytest_plugins = ("harness.buckets", "harness.cluster_fixtures")

# An AWS SDK that misses a region or a key asks the EC2 metadata address. Every process of a test inherits this.
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """A test that is marked `nightly` runs where it is asked for."""
    if NIGHTLY or config.option.keyword:
        return
    left_out = [item for item in items if item.get_closest_marker("nightly")]
    config.hook.pytest_deselected(items=left_out)
    items[:] = [item for item in items if item not in left_out]


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    """A failed test shows the end of the log of every server it used."""
    outcome = yield
    report = outcome.get_result()
    if report.failed:
        # Collecting the logs can take minutes, and a time-out within this hook would end the whole run.
        item.config.hook.pytest_timeout_cancel_timer(item=item)
        arguments = getattr(item, "funcargs", {})
        for cluster in {value for value in arguments.values() if isinstance(value, Cluster)}:
            kept = cluster.keep(item.name)
            report.sections.append(("cluster", f"logs, events and objects are in {kept}\n{cluster.troubles(kept)}"))
        for name, value in arguments.items():
            running = value if isinstance(value, Server) else getattr(value, "server", None)
            if isinstance(running, Server):
                report.sections.append((f"log of {name}", running.log_tail(40)))
