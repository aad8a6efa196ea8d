"""The console blocks of the pages for developers work as shown. programs.py runs the programs of "Produce and consume"."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from docs.pages import ANY_CREDENTIALS, ROOT, Shell
from docs.programs import check_programs, commands
from harness import kinesis as k
from harness.server import Server

PAGES = ROOT / "docs/develop"
#: Their commands show a reader how to set the region and the keys, so they must work without any.
SELF_CONTAINED = ("clients.md", "produce-and-consume.md")


@pytest.fixture
def server() -> Iterator[Server]:
    with Server(limits=True) as running:
        yield running


def leave_a_stopped_application(server: Server) -> None:
    """The lease of `billing`, which has processed the first of two orders."""
    kinesis = k.client(server)
    kinesis.create_stream(StreamName="orders", ShardCount=1)
    k.wait_active(kinesis, "orders")
    first = kinesis.put_record(StreamName="orders", PartitionKey="1", Data=b"first")
    kinesis.put_record(StreamName="orders", PartitionKey="1", Data=b"second")
    dynamodb = k.client(server, "dynamodb")
    dynamodb.create_table(
        TableName="billing",
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    lease = {"leaseKey": {"S": first["ShardId"]}, "leaseCounter": {"N": "1"}, "checkpoint": {"S": first["SequenceNumber"]}}
    dynamodb.put_item(TableName="billing", Item=lease)


@pytest.mark.parametrize("page", sorted(page.name for page in PAGES.glob("*.md")))
def test_the_commands_work_as_shown(page: str, server: Server, tmp_path: Path) -> None:
    if page == "kcl.md":
        leave_a_stopped_application(server)
    with Shell.for_server(server, tmp_path, env={} if page in SELF_CONTAINED else ANY_CREDENTIALS) as shell:
        shell.run_page(PAGES / page)


def test_the_python_programs(tmp_path: Path) -> None:
    _, produce, consume = commands("consume.py")
    check_programs(tmp_path, produce=produce, consume=consume)
