"""The content of a record reaches neither the log, nor the metrics, nor a page of another site."""

from __future__ import annotations

import http.client
import json
from collections.abc import Iterator
from pipes.stand_ins import StandIn, manifests, put
from pipes.test_catalog import apply, create
from pipes.test_control import anabranch
from pipes.test_formats import listed
from pipes.test_functions import function_pipe

import pytest

from harness.console import Console
from harness.kinesis import unique_name
from harness.server import Server
from harness.waiting import eventually

CARD = "card-4111111111111111"


@pytest.fixture
def own_server() -> Iterator[Server]:
    """A server with the card in a record of `orders`, and as its partition key. Its log and metrics must lack the card."""
    with Server("--runtime-api", "127.0.0.1:0", env={"ANABRANCH_LOG": "debug"}) as server:
        put(create(server, "orders"), "orders", {"card": CARD}, key=CARD)
        yield server
        assert [line for line in (server.log() + server.metrics()).splitlines() if CARD in line] == []


@pytest.mark.parametrize(
    ("status", "settings", "logged"),
    [
        (400, {}, "is blocked at record"),
        (400, {"retry": {"attempts": 0}}, "records dead-lettered or discarded"),
        (503, {}, "waiting for the target"),
    ],
    ids=["blocked", "discarded", "unavailable"],
)
def test_only_the_status_has_the_error_of_a_target(own_server, status, settings, logged):
    with StandIn(lambda request: (status, {}, request.body)) as target:
        apply(own_server, manifests({"orders": {"from": "TrimHorizon", "to": {"webhook": {"url": target.url}}, **settings}}))
        eventually(lambda: logged in own_server.log(), what=logged, details=own_server.log_tail)
        eventually(lambda: CARD in json.dumps(listed(own_server, "orders")), what="the error in the status")
        assert CARD in anabranch(own_server, "status", "orders")


def test_the_notice_of_a_trigger_is_not_logged(own_server, postgres):
    name = unique_name("t").replace("-", "_")
    postgres.query(f"CREATE TABLE {name} (card text)")
    notice = "BEGIN RAISE NOTICE USING MESSAGE = NEW.card; RETURN NEW; END"
    postgres.query(f"CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS '{notice}'")
    postgres.query(f"CREATE TRIGGER {name} BEFORE INSERT ON {name} FOR EACH ROW EXECUTE FUNCTION {name}()")
    apply(own_server, manifests({"orders": {"from": "TrimHorizon", "to": {"postgresql": {"url": postgres.url, "table": name}}}}))
    eventually(lambda: postgres.query(f"SELECT card FROM {name}") == [(CARD,)], what="the row")


def test_the_audit_log_has_a_search_without_its_terms(own_server):
    Console(own_server).call("SearchRecords", StreamName="orders", PartitionKey=CARD)
    eventually(lambda: "anabranch:SearchRecords" in own_server.log(), what="the audit line")


def test_a_page_of_another_site_gets_no_event_of_a_function(own_server):
    apply(own_server, function_pipe("orders"))
    address = eventually(lambda: own_server.log().partition("AWS_LAMBDA_RUNTIME_API=")[2].split(), what="the Runtime API")[0]
    connection = http.client.HTTPConnection(address, timeout=10)
    connection.request("GET", "/2018-06-01/runtime/invocation/next", headers={"Host": "shop.example", "Accept-Language": "en"})
    assert connection.getresponse().status == 403
    connection.close()
