"""Creating, editing and deleting in a browser. Every flow uses only the keyboard."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Locator, Page, expect

from console.test_console import sign_in
from harness import kinesis as k
from harness.credentials import OWNER, READER, Key, write
from harness.ports import free_port
from harness.server import Server

TAB_STOPS_MAX = 80

FILES = """
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: from-file}
spec: {}
---
apiVersion: anabranch.dev/v1alpha1
kind: Queue
metadata: {name: file-queue}
spec: {stream: from-file}
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: file-pipe}
spec: {stream: from-file, paused: true, to: {stream: {name: copies}}}
"""


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A server with access keys, and with a manifest directory."""
    manifests = tmp_path_factory.mktemp("manifests")
    (manifests / "all.yaml").write_text(FILES)
    credentials = write(tmp_path_factory.mktemp("keys") / "credentials.yaml")
    with Server("--manifests", str(manifests), "--credentials", str(credentials), anonymous=False) as server:
        kinesis = owner(server)
        for name in ("orders", "copies"):
            kinesis.create_stream(StreamName=name, ShardCount=1, Tags={"team": "shop"})
            k.wait_active(kinesis, name)
        yield server


def owner(server: Server):
    return k.client(server, access_key=OWNER.access_key, secret_key=OWNER.secret_key)


def visit(page: Page, server: Server, screen: str, key: Key = OWNER) -> None:
    page.goto(f"{server.admin}/console/{screen}")
    sign_in(page, key)


def tab_to(target: Locator) -> None:
    element = target.element_handle()
    for _ in range(TAB_STOPS_MAX):
        if element.evaluate("element => element === document.activeElement"):
            return
        target.page.keyboard.press("Tab")
    raise AssertionError(f"Tab does not reach {target}")


def press(scope: Page | Locator, name: str, role="button") -> None:
    if isinstance(scope, Page):
        # A dialog that closes moves the focus.
        expect(scope.locator("dialog")).to_have_count(0)
    target = scope.get_by_role(role, name=name, exact=True)
    tab_to(target)
    target.press("Enter")


def enter(dialog: Locator, values: dict[str, str]) -> None:
    for label, text in values.items():
        tab_to(dialog.get_by_label(label, exact=True))
        dialog.page.keyboard.press("Control+A")
        dialog.page.keyboard.insert_text(text)


def delete(page: Page, noun: str, name: str, loss: str) -> None:
    press(page, f"Delete the {noun} {name}")
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text(loss)
    enter(dialog, {f"To confirm, type {name}": name[:-1]})
    expect(dialog.get_by_role("button", name="Delete")).to_be_disabled()
    page.keyboard.type(f"{name[-1]}\n")
    expect(page.get_by_text(f"Deleted the {noun} {name}.")).to_be_visible()


def discard_input(page: Page) -> None:
    page.keyboard.press("Escape")
    expect(page.get_by_role("dialog")).to_contain_text("Press Escape again")
    page.keyboard.press("Escape")


def unlock(page: Page, server: Server) -> None:
    enter(page.get_by_role("dialog"), {"Admin key": (server.data_dir / "admin-key").read_text().strip()})
    page.keyboard.press("Enter")


def audited(server: Server, *words: str) -> None:
    def is_logged() -> bool:
        return any(all(word in line for word in ("anabranch::audit", *words)) for line in server.log().splitlines())

    k.eventually(is_logged, what=f"an audit line with {words}")


def test_an_empty_installation_leads_to_a_stream_and_a_record_and_a_read_only_console_does_not(page):
    with Server() as server:
        page.goto(f"{server.admin}/console/")
        dialog = page.get_by_role("dialog")
        press(page, "Create a stream")
        enter(dialog, {"Name": "Orders_EU", "Shards": "2", "Retention": "30m"})
        press(dialog, "Create")
        expect(dialog.get_by_role("alert")).to_contain_text("retention must be between 1h and 8760h")
        enter(dialog, {"Retention": "7d"})
        expect(dialog.get_by_role("region", name="Manifest")).to_contain_text(
            "kind: DataStream metadata: name: orders-eu spec: streamName: Orders_EU shards: 2 retention: 7d"
        )
        press(dialog, "Create")
        press(page, "Put the first record")
        enter(dialog, {"Partition key": "customer-88", "Data": "hello"})
        press(dialog, "Put")
        expect(page.get_by_role("row", name=re.compile("customer-88"))).to_be_visible()
        summary = k.client(server).describe_stream_summary(StreamName="Orders_EU")["StreamDescriptionSummary"]
        assert (summary["OpenShardCount"], summary["RetentionPeriodHours"]) == (2, 168)

        server.extra_args += ["--console", "read-only"]
        page.goto(f"{server.restart().admin}/console/streams/Orders_EU/queues")
        expect(page.get_by_text("This stream has no queue")).to_be_visible()
        expect(page.get_by_role("main").get_by_role("button")).to_have_count(0)
        objects = {"Objects": [{"Kind": "DataStream", "Name": "Orders_EU"}]}
        for operation, request in (("DeleteManifests", objects), ("ApplyManifests", {"Manifests": []})):
            answer = page.request.post(f"{server.admin}/console/api/{operation}", data=request, headers={"x-console": "1"})
            assert "read-only" in answer.text()


def test_a_purge_asks_for_the_name_and_keeps_the_stream(page, shop):
    kinesis = owner(shop)
    kinesis.create_stream(StreamName="scratch", ShardCount=1)
    k.wait_active(kinesis, "scratch")
    kinesis.put_record(StreamName="scratch", PartitionKey="a", Data=b"old")
    visit(page, shop, "streams/scratch")
    press(page, "Purge the stream scratch")
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("button", name="Purge")).to_be_disabled()
    enter(dialog, {"To confirm, type scratch": "scratch"})
    page.keyboard.press("Enter")
    expect(page.get_by_text("Purged the stream scratch.")).to_be_visible()
    assert list(k.read_stream(kinesis, "scratch").values()) == [[]]
    kinesis.delete_stream(StreamName="scratch")


@pytest.mark.nightly
def test_an_edit_of_a_stream_keeps_other_fields_and_the_changes_of_others(page, shop):
    kinesis = owner(shop)
    kinesis.create_stream(StreamName="clicks", ShardCount=1, Tags={"team": "web"})
    k.wait_active(kinesis, "clicks")
    visit(page, shop, "streams/clicks")
    dialog = page.get_by_role("dialog")
    press(page, "Edit the stream clicks")
    enter(dialog, {"Retention": "3d"})
    kinesis.add_tags_to_stream(StreamName="clicks", Tags={"cost": "17"})
    press(dialog, "Save")
    expect(dialog.get_by_role("alert")).to_contain_text("has changed since you opened this form")
    discard_input(page)
    expect(page.get_by_role("button", name="Edit the stream clicks")).to_be_focused()

    press(page, "Edit the stream clicks")
    enter(dialog, {"Retention": "3d"})
    press(dialog, "Save")
    expect(page.get_by_text(re.compile(r"kept for 3\sd"))).to_be_visible()
    assert {tag["Key"]: tag["Value"] for tag in kinesis.list_tags_for_stream(StreamName="clicks")["Tags"]} == {
        "team": "web",
        "cost": "17",
    }
    audited(shop, "user/owner", "clicks", "ApplyManifests", "succeeded")

    press(page, "Edit the stream clicks")
    enter(dialog, {"Retention": "2d"})
    press(dialog, "Save")
    expect(dialog.get_by_role("alert")).to_contain_text("deletes the records that are older than 48 hours")
    assert kinesis.describe_stream_summary(StreamName="clicks")["StreamDescriptionSummary"]["RetentionPeriodHours"] == 72
    press(dialog, "Save anyway")
    expect(page.get_by_text(re.compile(r"kept for 2\sd"))).to_be_visible()

    delete(page, "stream", "clicks", loss="records")
    expect(page.get_by_role("heading", name="Streams")).to_be_focused()
    k.eventually(lambda: "clicks" not in kinesis.list_streams()["StreamNames"], what="the deletion")


@pytest.mark.nightly
def test_a_queue_is_created_edited_and_deleted(page, shop):
    visit(page, shop, "streams/orders/queues")
    dialog = page.get_by_role("dialog")
    press(page, "Create a queue")
    enter(dialog, {"Name": "file-queue", "Visibility timeout": "2m"})
    press(dialog, "Create")
    expect(dialog.get_by_role("alert")).to_contain_text("file-queue")
    enter(dialog, {"Name": "billing"})
    press(dialog, "Create")

    press(page, "Edit the queue billing")
    enter(dialog, {"Receives before a dead letter": "3"})
    press(dialog, "Save")
    expect(page.get_by_text("Changed the queue billing.")).to_be_visible()
    press(page, "Edit the queue billing")
    expect(dialog.get_by_label("Visibility timeout")).to_have_value("2m")
    expect(dialog.get_by_label("Receives before a dead letter")).to_have_value("3")
    page.keyboard.press("Escape")

    delete(page, "queue", "billing", loss="dead letters")
    expect(page.get_by_text("This stream has no queue")).to_be_visible()


def test_the_form_of_a_pipe_tries_its_filter_and_changes_nothing(page: Page, shop: Server) -> None:
    kinesis = owner(shop)
    for name in ("tried", "untouched"):
        kinesis.create_stream(StreamName=name, ShardCount=1)
        k.wait_active(kinesis, name)
    for tenant in (2**53, 2**53 + 1):
        kinesis.put_record(StreamName="tried", PartitionKey="a", Data=f'{{"tenant": {tenant}}}')
    visit(page, shop, "streams/tried/consumers")
    dialog = page.get_by_role("dialog")
    press(page, "Create a pipe")
    unlock(page, shop)
    enter(dialog, {"Name": "tenant", "Filter": "data: {tenant: 1}", "Target stream": "untouched"})
    press(dialog, "Try")
    expect(dialog.get_by_role("alert")).to_contain_text("must be in a list")
    dialog.get_by_label("Filter").fill(f"data: {{tenant: [{2**53 + 1}]}}")
    press(dialog, "Try")
    expect(dialog.get_by_role("region", name="Trial")).to_contain_text(re.compile(r"992}skipped: no pattern.*993}would "))
    assert not any(k.read_stream(kinesis, "untouched").values())

    unsigned = page.request.post(f"{shop.admin}/console/api/TryPipe", headers={"x-console": "1"}, data={"Manifests": []})
    assert "needs the admin key" in unsigned.text()
    audited(shop, "user/owner", "TryPipe", "denied")


def test_the_form_of_a_pipe_shows_how_long_records_wait(page: Page, shop: Server) -> None:
    visit(page, shop, "streams/orders/consumers")
    dialog = page.get_by_role("dialog")
    press(page, "Create a pipe")
    unlock(page, shop)
    dialog.get_by_label("Target", exact=True).select_option("s3")
    expect(dialog.get_by_label("Batch window")).to_have_attribute("placeholder", "5m")
    enter(dialog, {"Batch window": "30s"})
    expect(dialog.get_by_role("region", name="Manifest")).to_contain_text("batch: window: 30s")


def test_a_pipe_needs_the_admin_key_and_is_edited_in_the_form_and_as_yaml(page, shop):
    sent = []
    page.on("request", lambda request: sent.append(f"{request.headers} {request.post_data}"))
    visit(page, shop, "streams/orders/consumers")
    dialog = page.get_by_role("dialog")
    press(page, "Create a pipe")
    enter(dialog, {"Admin key": "another key"})
    press(dialog, "Continue")
    expect(dialog.get_by_role("alert")).to_contain_text("This is not the admin key")
    audited(shop, "user/owner", "GetManifests", "denied")
    unlock(page, shop)

    enter(dialog, {"Name": "large", "Target stream": "copies"})
    press(dialog, "Edit as YAML")
    editor = dialog.get_by_role("textbox", name="Manifest")
    text = editor.input_value()
    for addition, error in (("  filter: [", "not valid YAML"), ("  filtre: []", "filtre"), ("---\nkind: Queue", "one object")):
        editor.fill(text + addition)
        press(dialog, "Create")
        expect(dialog.get_by_role("alert")).to_contain_text(error)
    editor.fill(text + "  filter: [{data: {size: [large]}}]")
    press(dialog, "Create")
    expect(page.get_by_text("Created the pipe large.")).to_be_visible()
    owner(shop).put_record(StreamName="orders", PartitionKey="a", Data=b'{"size": "large"}')
    expect(page.get_by_role("region", name="large")).to_contain_text("1 delivered")

    press(page, "Edit the pipe large")
    tab_to(dialog.get_by_label("Target", exact=True))
    page.keyboard.press("ArrowDown")
    enter(dialog, {"URL": f"postgresql://app@127.0.0.1:{free_port()}/app", "Table": "orders", "Password": "hunter2"})
    manifest = dialog.get_by_role("region", name="Manifest")
    expect(manifest).to_contain_text("password: name: large-postgresql-password key: password")
    expect(manifest).not_to_contain_text("hunter2")
    press(dialog, "Save")
    expect(page.get_by_text("Changed the pipe large.")).to_be_visible()
    press(page, "Edit the pipe large")
    expect(manifest).to_contain_text("size: - large")
    expect(manifest).to_contain_text("large-postgresql-password")
    dialog.get_by_label("Start", exact=True).select_option("Latest")
    press(dialog, "Save")
    expect(dialog.get_by_role("alert")).to_contain_text("Records that were not processed yet are skipped.")
    expect(dialog.get_by_role("button", name="Save anyway")).to_be_visible()
    discard_input(page)

    delete(page, "pipe", "large", loss="position")
    expect(page.get_by_role("region", name="large")).to_have_count(0)
    audited(shop, "admin-key", "Pipe large", "DeleteManifests", "succeeded")
    assert "hunter2" not in shop.log()
    assert (shop.data_dir / "admin-key").read_text().strip() not in "".join(sent)


@pytest.mark.nightly
def test_objects_of_the_manifest_directory_say_so_and_offer_no_edit(page, shop):
    visit(page, shop, "streams/from-file/queues")
    expect(page.get_by_text("Managed by the manifest directory")).to_have_count(2)
    expect(page.get_by_role("button", name=re.compile("^(Edit|Delete)"))).to_have_count(0)
    press(page, "Consumers and pipes", role="link")
    press(page, "Edit the pipe file-pipe")
    unlock(page, shop)
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("It is managed by the manifest directory")
    expect(dialog.get_by_role("button")).to_have_text(["Close"])


def test_a_reader_is_offered_no_change(page, shop):
    visit(page, shop, "", READER)
    expect(page.get_by_role("link", name="orders")).to_be_visible()
    changes = page.get_by_role("main").get_by_role("button", name=re.compile("Create|Edit|Delete|Purge|Put|Reset|Resume|Split"))
    expect(changes).to_have_count(0)
    for screen, content in (
        ("pipes", "file-pipe"),
        ("streams/orders/queues", "This stream has no queue"),
        ("streams/from-file/consumers", "file-pipe"),
        ("streams/copies/records", "Data contains"),
        ("streams/orders/shards/shardId-000000000000", "Hottest keys"),
    ):
        page.goto(f"{shop.admin}/console/{screen}", wait_until="networkidle")
        expect(page.get_by_role("main")).to_contain_text(content)
        expect(changes).to_have_count(0)


@pytest.mark.nightly
def test_the_dialogs_are_accessible_and_fit_a_phone(page, shop):
    page.set_viewport_size({"width": 360, "height": 740})
    visit(page, shop, "streams/orders/consumers")
    dialog = page.get_by_role("dialog")
    press(page, "Create a pipe")
    unlock(page, shop)
    expect(dialog.get_by_label("Name")).to_be_visible()
    page.keyboard.press("Escape")
    for button in ("Create a pipe", "Edit the stream orders", "Delete the stream orders"):
        press(page, button)
        assert dialog.evaluate("dialog => dialog.scrollWidth <= dialog.clientWidth"), button
        for scheme in ("light", "dark"):
            page.emulate_media(color_scheme=scheme)
            found = Axe().run(page)
            assert found.violations_count == 0, f"{button}, {scheme}: {found.generate_report()}"
        page.keyboard.press("Escape")
