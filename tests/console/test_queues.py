"""Queues and their dead letters in a browser."""

from __future__ import annotations

import re

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from api.python.queue_client import Queue, data, dead_after
from harness import kinesis as k
from harness.server import Server


def test_dead_letters_are_shown_and_restored_unless_the_console_is_read_only(page):
    with Server() as server:
        kinesis = k.client(server)
        kinesis.create_stream(StreamName="orders", StreamModeDetails={"StreamMode": "ON_DEMAND"})
        k.wait_active(kinesis, "orders")
        queue = Queue.create(kinesis, "orders", QueueName="jobs", QueueAttributes=dead_after(1))
        queue.put(b"<b>first</b>", b"second", key="customer-88")
        queue.set_visibility(queue.take(2), 0)
        assert queue.receive() == []

        page.goto(f"{server.admin}/console/streams/orders")
        page.get_by_role("list", name="Problems").get_by_role("link", name="jobs").click()
        card = page.get_by_role("region", name="jobs")
        expect(card).to_contain_text(re.compile(r"Visible\s*0\s*In flight\s*0\s*Dead letters\s*2"))
        expect(card).to_contain_text("Looking counts as a receive")
        card.get_by_role("button", name="Show dead letters").click()
        expect(card.get_by_role("article")).to_have_count(2)
        page.set_viewport_size({"width": 360, "height": 740})
        assert page.evaluate("document.documentElement.scrollWidth") <= 360
        found = Axe().run(page)
        assert found.violations_count == 0, found.generate_report()

        card.get_by_role("article").filter(has_text="<b>first</b>").get_by_role("button", name="Restore").click()
        page.get_by_role("dialog").get_by_role("button", name="Restore").click()
        expect(card.get_by_role("article")).to_have_count(1)
        assert data(queue.take(1)) == [b"<b>first</b>"]
        card.get_by_role("button", name="Close dead letters").click()
        assert data(queue.take(1, dead=True)) == [b"second"]

        server.extra_args += ["--console", "read-only"]
        page.goto(f"{server.restart().admin}/console/streams/orders/queues")
        expect(card).to_contain_text("a read-only console does not show them")
        expect(card.get_by_role("button")).to_have_count(0)
