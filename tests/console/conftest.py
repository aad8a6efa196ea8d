"""Fixtures of the console's tests: one shop for all of them, and a new page for each."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from console.browser import chromium
from console.shop import Producer, Refuser
from harness import kinesis as k
from harness.server import Server

# Only against a page that never comes: nothing here measures time.
TIMEOUT_MS = 20_000

PIPE = """
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: score-payments}}
spec: {{stream: payments, to: {{http: {{url: "{url}"}}}}}}
"""


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    expect.set_options(timeout=TIMEOUT_MS)
    with chromium() as running:
        yield running


@pytest.fixture
def new_page(browser: Browser) -> Iterator[Callable[..., Page]]:
    """A page of a new visitor. The test fails if a script fails."""
    contexts, failures = [], []

    def new(**settings) -> Page:
        context = browser.new_context(viewport={"width": 1280, "height": 900}, **settings)
        context.set_default_timeout(TIMEOUT_MS)
        contexts.append(context)
        page = context.new_page()
        page.on("pageerror", lambda error: failures.append(error))
        return page

    yield new
    for context in contexts:
        context.close()
    assert failures == []


@pytest.fixture
def page(new_page) -> Page:
    return new_page()


@pytest.fixture(scope="session")
def refuser() -> Refuser:
    return Refuser("NaN")


@pytest.fixture(scope="session")
def server(tmp_path_factory: pytest.TempPathFactory, refuser: Refuser) -> Iterator[Server]:
    """A shop with two streams and a pipe."""
    manifests: Path = tmp_path_factory.mktemp("manifests")
    (manifests / "pipe.yaml").write_text(PIPE.format(url=refuser.url))
    with Server("--manifests", str(manifests), limits=True) as running:
        kinesis = k.client(running)
        for name in ("clicks", "payments"):
            kinesis.create_stream(StreamName=name, ShardCount=1)
        for name in ("clicks", "payments"):
            k.wait_active(kinesis, name)
        yield running


@pytest.fixture(scope="session")
def kinesis(server: Server):
    return k.client(server)


@pytest.fixture(scope="session")
def console(server: Server) -> str:
    return f"{server.admin}/console"


@pytest.fixture(scope="session")
def clicks(server: Server) -> Iterator[Producer]:
    """Half of what one shard accepts."""
    producer = Producer(server, "clicks", lambda: 500_000)
    producer.start()
    yield producer
    producer.stop()
