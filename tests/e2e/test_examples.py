"""The applications in /examples on the cluster, with their handlers in images. Their targets run on this machine."""

from __future__ import annotations

import contextlib
import functools
import importlib
import re
import socket
import socketserver
import threading
from collections.abc import Iterator

import pytest

from e2e import function_image
from e2e.installation import Installation
from examples import results
from examples.application import EXAMPLES, manifests_of

PACKAGES = {"sentiment": ("vaderSentiment",)}


def copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while chunk := source.recv(1 << 16):
            target.sendall(chunk)
        target.shutdown(socket.SHUT_WR)


@contextlib.contextmanager
def forwarded(host: str, port: int) -> Iterator[str]:
    """Gives the address in the cluster's network of a port on loopback."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection(("127.0.0.1", port)) as service:
                threading.Thread(target=copy, args=(self.request, service), daemon=True).start()
                copy(service, self.request)

    with socketserver.ThreadingTCPServer((host, 0), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"{host}:{server.server_address[1]}"
        finally:
            server.shutdown()


@contextlib.contextmanager
def on_the_cluster(installation: Installation, name: str, replacements: dict[str, str], files: dict[str, str] | None = None):
    image = f"localhost/{name}:1"
    task = {"app.py": (EXAMPLES / name / "app.py").read_bytes()} | {file: text.encode() for file, text in (files or {}).items()}
    installation.cluster.load_image(name, lambda file: function_image.build(file, image, task, PACKAGES.get(name, ())))
    # Pods reach this machine as 10.N.255.1.
    network = re.search(r"//(\d+\.\d+)", installation.access()[0])[1]
    with contextlib.ExitStack() as stack:
        manifests = re.sub(r"registry.example.com/\w+:1", image, manifests_of(name, replacements))
        manifests = re.sub(
            r"127.0.0.1:(\d+)", lambda found: stack.enter_context(forwarded(f"{network}.255.1", int(found[1]))), manifests
        )
        objects = installation.kubectl("apply", "--filename", "-", "--output", "name", stdin=manifests).split()
        stack.callback(installation.kubectl, "delete", "--wait=false", *objects)
        streams = [it for it in objects if it.startswith("datastream")]
        installation.kubectl("wait", "--for=condition=Ready", "--timeout=120s", *streams)
        yield installation.kinesis()


@pytest.mark.nightly
def test_the_cluster_accepts_the_manifests_of_all_examples(installation: Installation) -> None:
    files = sorted(EXAMPLES.glob("*/manifests.yaml"))
    assert files
    for file in files:
        assert "pipe.anabranch.dev/" in installation.kubectl("apply", "--dry-run=server", "--filename", file)


@pytest.mark.nightly
@pytest.mark.parametrize("name", ["sentiment", "weather"])
def test_an_example_has_the_same_result_on_the_cluster(installation: Installation, name: str) -> None:
    """The other examples differ from the first only in their handler and target, which `tests/examples` runs."""
    example = importlib.import_module(f"examples.{name}")
    _, rows = example.run(functools.partial(on_the_cluster, installation))
    getattr(results, f"check_{name}")(rows)
