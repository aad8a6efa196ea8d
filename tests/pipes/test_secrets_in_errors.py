"""The error of a target has its reason, but neither the headers of a response nor a credential."""

from __future__ import annotations

import json
from pipes.stand_ins import StandIn, dead_letters_to, manifests, put, reasons
from pipes.test_catalog import apply, create
from pipes.test_control import anabranch
from pipes.test_formats import listed

import pytest

from harness.server import Server
from harness.waiting import eventually

MARK = "private-0123456789"
KEYS = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"}
S3_ERROR = f"<Error><Code>AccessDenied</Code><Message>No</Message><CanonicalRequest>{MARK}</CanonicalRequest></Error>"


def iceberg(url: str) -> dict:
    properties = {"s3.access-key-id": "key", "s3.secret-access-key": "secret", "s3.endpoint": url}
    return {"iceberg": {"catalog": url, "table": "shop.orders", "properties": properties}}


def s3(url: str) -> dict:
    return {"s3": {"bucket": "lake", "endpoint": url, "credentials": "keys"}}


def webhook(url: str) -> dict:
    return {"webhook": {"url": f"{url}/{MARK}"}}


@pytest.mark.parametrize(
    ("target", "response", "reason"),
    [
        (iceberg, (401, {"x-session": MARK}, "expired"), "401 Unauthorized: expired"),
        (iceberg, (200, {}, {"unknown": MARK}), "not that of an Iceberg catalog"),
        (s3, (403, {}, S3_ERROR), "AccessDenied: No"),
        (webhook, (404, {}, f"Cannot POST /{MARK}"), "Cannot POST"),
    ],
    ids=["headers", "unparsed", "signed-request", "path"],
)
def test_the_status_has_only_the_reason(target, response, reason):
    with Server() as server, StandIn(lambda _: response) as stand_in:
        put(create(server, "orders"), "orders", {"id": 1})
        spec = {"from": "TrimHorizon", "batch": {"window": "1s"}, "to": target(stand_in.url)}
        apply(server, manifests({"orders": spec}, **({"keys": KEYS} if target is s3 else {})))
        eventually(lambda: reason in json.dumps(listed(server, "orders")), what=reason, details=server.log)
        assert MARK not in json.dumps(listed(server, "orders")) + server.log()


def test_a_rejection_shows_no_part_of_a_secret_and_writes_no_line():
    target = StandIn(lambda request: (400, {}, f"{MARK}\nforged") if b"bad" in request.body else (200, {}, ""))
    with Server() as server, target:
        kinesis = create(server, "orders", "failures")
        put(kinesis, "orders", "good", "bad", "good")
        to = {"webhook": {"urlFrom": {"name": "hook", "key": "url"}}}
        spec = {"from": "TrimHorizon", "to": to, **dead_letters_to("failures")}
        apply(server, manifests({"orders": spec}, hook={"url": f"{target.url}/?v=2&token={MARK}"}))
        letters = eventually(lambda: reasons(kinesis, "failures"), what="the dead letter")
        assert MARK not in str(letters) + server.log()
        eventually(lambda: "(hidden) forged" in anabranch(server, "status", "orders"), what="the error on one line")
