"""Fixtures for pytest, which finds them when this package is installed."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest

from anabranch import Server


@pytest.fixture(scope="session")
def anabranch() -> Iterator[Server]:
    """A server for all tests of the session."""
    with Server() as server:
        yield server


@pytest.fixture(autouse=True)
def _anabranch_faults(request: pytest.FixtureRequest) -> Iterator[None]:
    """The rules that a test has added end with it. This starts no server."""
    # A server of the function's scope must outlive this fixture.
    if "anabranch" in request.fixturenames:
        request.getfixturevalue("anabranch")
    yield
    # The test may have requested the server only as it ran.
    server = request.getfixturevalue("anabranch") if "anabranch" in request.fixturenames else None
    if isinstance(server, Server) and server._process is not None:
        server.clear_faults()


@pytest.fixture
def anabranch_environment(anabranch: Server, monkeypatch: pytest.MonkeyPatch) -> Server:
    """The same server. During the test, every AWS SDK uses it for Kinesis, DynamoDB, CloudWatch and STS.

    A service that already has another endpoint than Kinesis keeps it, such as a local DynamoDB.
    """
    kinesis = os.environ.get("AWS_ENDPOINT_URL_KINESIS")
    for name, value in anabranch.environment.items():
        is_elsewhere = name.startswith("AWS_ENDPOINT_URL_") and os.environ.get(name) not in (None, "", kinesis)
        if not is_elsewhere:
            monkeypatch.setenv(name, value)
    return anabranch
