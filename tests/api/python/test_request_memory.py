"""No request makes the server use much memory, whatever its operation, and however often a key without permissions sends it."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from botocore.credentials import Credentials

from api.python.access_calls import form, operations
from api.python.access_teams import Client
from harness import credentials
from harness.console import Console
from harness.credentials import ONE_STREAM
from harness.server import Server

#: Half of the memory of a gateway in the chart.
GROWTH_MIB_MAX = 256
#: JSON that takes the most memory for its size, beyond the limits of a request and just within them.
BEYOND = [{"": {"": {"": {"": 0}}}}] * 130_000
WITHIN = [{"a": 0}] * 24_900 + ["a"] * 80_000


@pytest.fixture
def capped(tmp_path: Path) -> Iterator[Server]:
    """Fails the test if the memory of the server has grown too much at any moment."""
    keys = credentials.write(tmp_path / "credentials.yaml")
    with Server("--credentials", str(keys), "--memory-limit", "512MiB", anonymous=False) as server:
        before = server.resident_mib()
        yield server
        assert server.peak_mib() - before < GROWTH_MIB_MAX


def client(server: Server) -> Client:
    return Client(server.endpoint, Credentials(ONE_STREAM.access_key, ONE_STREAM.secret_key))


def apply(server: Server, rules: list) -> str | None:
    spec = {"podTemplate": {"affinity": {"rules": rules}}}
    manifest = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": {"name": "other"}, "spec": spec}
    return client(server).send_once("anabranch:ApplyManifests", {"Manifests": [manifest]}).error


def test_every_own_operation_counts_values_before_it_decodes_them(capped: Server) -> None:
    sender = client(capped)
    own = [it for it in operations() if it.startswith("anabranch:")]
    assert len(own) > 20
    for operation in own:
        response = sender.send_once(operation, {"Entries": {"a": [[]] * 25_000}})
        # The state of pipes has wider limits, behind its permission.
        assert ("AccessDenied" if operation.endswith("PipeState") else "JSON values") in response.text, operation
    assert apply(capped, BEYOND) == "ValidationException"


def test_the_editor_counts_values_with_aliases_expanded(capped: Server) -> None:
    console = Console(capped)
    console.call("session", AccessKeyId=ONE_STREAM.access_key, SecretAccessKey=ONE_STREAM.secret_key)
    status, error = console.request("POST", "yaml", f"a: &a [{'{a: 0},' * 400}]\nb: [{'*a,' * 400}]")
    assert status == 400 and "100000 values" in error["message"]


@pytest.mark.nightly
def test_the_largest_manifests_are_decoded_one_after_the_other(capped: Server) -> None:
    with ThreadPoolExecutor(8) as pool:
        errors = set(pool.map(lambda _: apply(capped, WITHIN), range(8)))
    assert errors - {"ThrottlingException"} == {"AccessDeniedException"}


@pytest.mark.nightly
def test_no_member_of_any_operation_takes_much_memory(capped: Server) -> None:
    sender = client(capped)
    for operation in operations():
        members, least = form(sender, operation)
        # A decoder of own operations stops at the first wrong member. The others read the whole request.
        groups = [{it} for it in members] if operation.startswith("anabranch:") else [members]
        for group in groups:
            for values in (BEYOND, WITHIN):
                body = {member: values[: len(values) // len(group)] for member in group}
                assert sender.send_once(operation, least | body).status < 500, (operation, group)
