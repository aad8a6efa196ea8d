"""A list of dead letters that stays open in a browser."""

from __future__ import annotations

import re

from playwright.sync_api import expect

from console.test_dead_letters import button, queue_with_dead_letters
from harness import kinesis as k
from harness.server import Server


def test_an_open_list_follows_the_server(page):
    with Server() as server:
        queue = queue_with_dead_letters(k.client(server), [b"first"])
        page.goto(f"{server.admin}/console/streams/{queue.stream}/queues")
        card = page.get_by_role("region", name=queue.name)
        dialog = page.get_by_role("dialog")
        button(card, "Show 1 dead letter").click()
        expect(card.get_by_text("1 dead letter.", exact=True)).to_be_visible()
        expect(card.locator(".record")).to_contain_text("Not acknowledged within the limit of receives")

        # The server does not answer until the read after the replay has failed too.
        page.route("**/ReceiveDeadLetterQueueRecords", lambda route: route.abort())
        button(card, "Replay all").click()
        button(dialog, "Replay").click()
        expect(card.get_by_role("alert")).to_have_text(re.compile("^The server does not answer"))
        expect(card.locator(".record")).to_have_count(0)
        page.unroute("**/ReceiveDeadLetterQueueRecords")
        expect(card.get_by_text("1 dead letter.", exact=True)).to_be_visible()
        expect(card.get_by_role("alert")).to_have_count(0)
        expect(card).to_contain_text("The replay was not confirmed.")
        button(card, "Discard all").click()
        button(dialog, "Discard").click()
        expect(card).to_contain_text("No dead letter is visible.")
        expect(card).to_contain_text(re.compile(r"Dead letters\s*0"))

        queue.put(b"second", key="customer-88")
        queue.set_visibility(queue.take(1), 0)
        assert queue.receive() == []
        expect(card.get_by_role("region", name="Data")).to_have_text("second")
