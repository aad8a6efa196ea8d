"""The console of a gateway in a browser, for users with Kubernetes Roles. It needs root, so `suite.sh --cluster` runs it."""

from __future__ import annotations

import re

from playwright.sync_api import Page, expect

from dashboards.installation import Installation
from health.test_console_permissions import installation, rule, token_with

__all__ = ["installation"]

CHANGES = re.compile("Create|Edit|Delete|Purge|Put|Split|Merge")


def expect_offers(page: Page, installation: Installation, screen: str, content: str, offers: list[str]) -> None:
    page.goto(f"http://127.0.0.1:{installation.admin_ports['gateway']}/console/{screen}", wait_until="networkidle")
    expect(page.get_by_role("main")).to_contain_text(content)
    expect(page.get_by_role("main").get_by_role("button", name=CHANGES)).to_have_text(offers)


def sign_in(page: Page, installation: Installation, *rules: dict) -> None:
    page.goto(f"http://127.0.0.1:{installation.admin_ports['gateway']}/console/")
    page.get_by_role("button", name="Use a Kubernetes token").click()
    page.get_by_label("Kubernetes token").fill(token_with(installation, rule("datastreams", "get"), *rules))
    page.get_by_role("button", name="Sign in").click()
    expect(page.get_by_role("link", name="orders", exact=True)).to_be_visible()


def test_a_viewer_is_offered_no_change(page: Page, installation: Installation) -> None:
    sign_in(page, installation, rule("queues", "get"))
    expect_offers(page, installation, "", "orders-eu", [])
    expect_offers(page, installation, "pipes", "There is no pipe", [])
    expect_offers(page, installation, "streams/orders/queues", "billing", [])
    expect_offers(page, installation, "streams/orders/records", "You may not read the records", [])
    expect_offers(page, installation, "streams/orders/shards/shardId-000000000000", "Hottest keys", [])


def test_a_role_is_offered_its_verbs_on_its_objects(page: Page, installation: Installation) -> None:
    granted = (rule("datastreams", "create"), rule("datastreams", "update", "europe"), rule("queues", "delete", "shipping"))
    sign_in(page, installation, rule("queues", "get"), *granted)
    expect_offers(page, installation, "", "orders-eu", ["Create a stream"])
    expect_offers(page, installation, "streams/orders-eu", "Open shards", ["Edit"])
    expect_offers(page, installation, "streams/orders/queues", "billing", ["Delete"])
    page.get_by_role("button", name="Delete the queue shipping").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("To confirm, type shipping").fill("shipping")
    dialog.get_by_role("button", name="Delete").click()
    expect(page.get_by_text("Deleted the queue shipping.")).to_be_visible()
    expect(page.get_by_role("region", name="shipping")).to_have_count(0)
