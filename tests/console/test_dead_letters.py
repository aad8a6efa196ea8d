"""The dead letters of pipes and queues in a browser."""

from __future__ import annotations

import gzip
import re
from collections.abc import Iterator

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Locator, Page, expect

from api.python.queue_client import Queue, data, dead_after
from console.shop import Refuser
from console.test_console import sign_in
from harness import kinesis as k
from harness.credentials import OWNER, READER, Key, write
from harness.server import Server

PIPE = """
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: billing}}
spec:
  stream: orders
  retry: {{attempts: 0}}
  onFailure: {{stream: failed}}
  to: {{http: {{url: "{url}"}}}}
"""
STREAM = """
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {{name: {name}}}
spec: {{shards: 1}}
---"""


@pytest.fixture(scope="module")
def target() -> Refuser:
    return Refuser("NaN")


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory, target: Refuser) -> Iterator[Server]:
    manifests = tmp_path_factory.mktemp("manifests")
    streams = [STREAM.format(name=name) for name in ("orders", "failed")]
    (manifests / "shop.yaml").write_text("".join(streams) + PIPE.format(url=target.url))
    credentials = write(tmp_path_factory.mktemp("keys") / "credentials.yaml")
    with Server("--manifests", str(manifests), "--credentials", str(credentials), anonymous=False) as server:
        yield server


@pytest.fixture(scope="module")
def owner(shop: Server):
    return k.client(shop, access_key=OWNER.access_key, secret_key=OWNER.secret_key)


def open_card(page: Page, url: str, key: Key, name: str) -> Locator:
    page.goto(url)
    sign_in(page, key)
    return page.get_by_role("region", name=name)


def queue_with_dead_letters(kinesis, values: list[bytes]) -> Queue:
    stream = k.unique_name()
    kinesis.create_stream(StreamName=stream, StreamModeDetails={"StreamMode": "ON_DEMAND"})
    k.wait_active(kinesis, stream)
    queue = Queue.create(kinesis, stream, QueueAttributes=dead_after(1))
    queue.put(*values, key="customer-88")
    received = queue.take(len(values))
    for start in range(0, len(received), 10):
        queue.set_visibility(received[start : start + 10], 0)
    assert queue.receive() == []
    return queue


def press(page: Page, control: Locator, key: str = "Enter") -> None:
    """Reaches `control` with the tab key alone, and uses it."""
    expect(control).to_be_enabled()
    for _ in range(200):
        if control.evaluate("control => control === document.activeElement"):
            page.keyboard.press(key)
            return
        page.keyboard.press("Tab")
    pytest.fail(f"the tab key does not reach {control}")


def button(within: Locator, name: str) -> Locator:
    return within.get_by_role("button", name=name, exact=True)


def assert_accessible_on_a_phone(page: Page) -> None:
    page.set_viewport_size({"width": 360, "height": 740})
    assert page.evaluate("document.documentElement.scrollWidth") <= 360
    found = Axe().run(page)
    assert found.violations_count == 0, found.generate_report()


def test_dead_letters_of_a_pipe_are_read_discarded_and_replayed_with_the_keyboard(new_page, shop, owner, target):
    k.wait_active(owner, "orders")
    for value in (b'{"order": 1, "amount": "NaN"}', b"second NaN", b"third NaN", b"9.90"):
        owner.put_record(StreamName="orders", PartitionKey="customer-88", Data=value)
    url = f"{shop.admin}/console/pipes"
    page = new_page()
    card = open_card(page, url, OWNER, "billing")
    expect(card).to_contain_text(f"127.0.0.1:{target.server_port}")
    counts = ["1 delivered", "0 filtered", "3 dead-lettered", "0 discarded", "3 waiting for a replay"]
    expect(card.get_by_role("list", name="Records").get_by_role("listitem")).to_have_text(counts)

    of_reader = open_card(new_page(), url, READER, "billing")
    of_reader.get_by_role("button", name="Show 3 dead letters").click()
    expect(of_reader.get_by_role("region", name="Data")).to_contain_text('"order": 1')
    expect(of_reader).to_contain_text("You may not replay or discard")
    expect(of_reader.get_by_role("button", name=re.compile("Replay|Discard"))).to_have_count(0)
    of_reader.page.close()

    rows = card.locator(".record")
    dialog = page.get_by_role("dialog")
    press(page, card.get_by_role("button", name="Show 3 dead letters"))
    expect(rows).to_contain_text(["amount must be a number"] * 3)
    press(page, button(card, "Discard all"))
    expect(dialog).to_contain_text("Discard all dead letters of billing?")
    press(page, button(dialog, "Cancel"))
    # Its `close` event comes later, and would end the next question.
    expect(page.locator("dialog")).to_have_count(0)
    press(page, button(card, "Discard"))
    expect(dialog).to_contain_text("Discard 1 dead letter of billing?")
    press(page, button(dialog, "Discard"))
    expect(card.get_by_role("status").filter(has_text="Discarded 1 dead letter.")).to_be_focused()
    expect(rows).to_contain_text(["second NaN", "third NaN"])
    assert_accessible_on_a_phone(page)

    target.poison = b"nothing"
    press(page, card.get_by_role("checkbox", name="Select all"), "Space")
    press(page, button(card, "Replay selected"))
    press(page, button(dialog, "Replay"))
    expect(card).to_contain_text("Delivered 2 records.")
    expect(card).to_contain_text("No dead letter is visible.")
    assert sorted(target.received) == [b"9.90", b"second NaN", b"third NaN"]
    expect(card.get_by_role("list", name="Records").locator(".text-Error, .text-Warning")).to_have_count(0)
    # A count of 0 does not rule out dead letters that the pipe has not counted.
    press(page, button(card, "Close dead letters"))
    expect(button(card, "Show dead letters")).to_be_visible()


def test_dead_letters_of_a_queue_are_decoded_replayed_and_discarded(new_page, shop, owner):
    queue = queue_with_dead_letters(owner, [gzip.compress(b"<b>first</b>"), *(b"job %d" % number for number in range(63))])
    url = f"{shop.admin}/console/streams/{queue.stream}"
    page = new_page()
    card = open_card(page, url, OWNER, queue.name)
    problems = page.get_by_role("list", name="Problems")
    expect(problems.locator("code").first).to_contain_text("anabranch queue")
    expect(problems).not_to_contain_text("`")
    problems.get_by_role("link", name=queue.name).click()

    of_reader = open_card(new_page(), f"{url}/queues", READER, queue.name)
    expect(of_reader).to_contain_text("You may not look at the dead letters")
    of_reader.page.close()

    rows = card.locator(".record")
    dialog = page.get_by_role("dialog")
    card.get_by_role("button", name="Show 64 dead letters").click()
    expect(card).to_contain_text(re.compile(r"5\d of 64 dead letters"))
    expect(card.get_by_role("region", name="Data")).to_have_text("<b>first</b>")
    button(card, "Raw").click()
    expect(card.get_by_role("region", name="Data")).to_contain_text("1f 8b")

    button(card, "Replay").click()
    button(dialog, "Replay").click()
    expect(card).to_contain_text("Replayed 1 dead letter.")
    assert gzip.decompress(*data(queue.take(1, VisibilityTimeoutSeconds=600))) == b"<b>first</b>"
    expect(rows.filter(has_text="first")).to_have_count(0)

    # The first four batches of ten wait until the user has stopped.
    held = []
    page.route("**/AcknowledgeDeadLetterQueueRecords", lambda route: held.append(route))
    card.get_by_role("checkbox", name="Select all").check()
    button(card, "Discard selected").click()
    button(dialog, "Discard").click()
    button(card, "Stop").click()
    k.eventually(lambda: page.title() is not None and len(held) == 4, what="four batches")
    for route in held:
        route.continue_()
    expect(card).to_contain_text("Discarded 40 dead letters, and stopped.")
    page.unroute("**/AcknowledgeDeadLetterQueueRecords")
    expect(card.get_by_text("23 dead letters.", exact=True)).to_be_visible()

    button(card, "Discard all").click()
    button(dialog, "Discard").click()
    expect(card).to_contain_text("Discarded 23 dead letters.")
    expect(card).to_contain_text(re.compile(r"Dead letters\s*0"))


def test_closed_dead_letters_of_a_queue_are_visible_again_and_a_read_only_console_shows_none(page):
    with Server() as server:
        queue = queue_with_dead_letters(k.client(server), [b"first"])
        page.goto(f"{server.admin}/console/streams/{queue.stream}/queues")
        card = page.get_by_role("region", name=queue.name)
        expect(card).to_contain_text("Looking counts as a receive")
        card.get_by_role("button", name="Show 1 dead letter").click()
        expect(card.get_by_role("region", name="Data")).to_have_text("first")
        # A reload releases them too.
        page.reload()
        card.get_by_role("button", name="Show 1 dead letter").click()
        expect(card.get_by_role("region", name="Data")).to_have_text("first")
        button(card, "Close dead letters").click()
        assert data(queue.take(1, dead=True)) == [b"first"]

        server.extra_args += ["--console", "read-only"]
        page.goto(f"{server.restart().admin}/console/streams/{queue.stream}/queues")
        expect(card).to_contain_text("a read-only console does not show them")
        expect(card.get_by_role("button")).to_have_count(0)
