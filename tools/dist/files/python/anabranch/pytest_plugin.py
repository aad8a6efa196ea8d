"""Fixtures for pytest, which finds them when this package is installed."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from anabranch import Server


@pytest.fixture(scope="session")
def anabranch() -> Iterator[Server]:
    """A server for all tests of the session."""
    with Server() as server:
        yield server


@pytest.fixture
def anabranch_environment(anabranch: Server, monkeypatch: pytest.MonkeyPatch) -> Server:
    """The same server. During the test, every AWS SDK uses it for Kinesis."""
    for name, value in anabranch.environment.items():
        monkeypatch.setenv(name, value)
    return anabranch
