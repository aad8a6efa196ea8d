"""A view shows the present or says that it cannot, and a dialog acts on what it has named."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from api.python.test_queue_commands import output
from console.shop import Refuser
from console.test_dead_letters import button
from console.test_manage import unlock
from harness import kinesis as k
from harness.server import Server

SHARDS = [f"shardId-{number:012}" for number in range(4)]
UPPER_HALF = str(2**127)


@pytest.fixture(scope="module")
def own() -> Iterator[Server]:
    with Server() as server:
        yield server


def create(server: Server, name: str, shards: int = 1):
    kinesis = k.client(server)
    kinesis.create_stream(StreamName=name, ShardCount=shards)
    k.wait_active(kinesis, name)
    return kinesis


def apply_pipe(server: Server, tmp_path, name: str, **spec) -> None:
    pipe = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": {"name": name}, "spec": spec}
    (tmp_path / "pipe.json").write_text(json.dumps(pipe))
    output(server, "apply", "-f", str(tmp_path / "pipe.json"), "--data-dir", str(server.data_dir))


def put(page: Page, data: str) -> None:
    page.get_by_role("button", name="Put a record").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Partition key").fill("typed")
    dialog.get_by_label("Data").fill(data)
    button(dialog, "Put").click()
    expect(page.get_by_text("Put a record into shard")).to_be_visible()


def test_a_skip_takes_the_chosen_record_although_another_shard_blocks_meanwhile(page, own, tmp_path):
    kinesis, target = create(own, "twice", 2), Refuser("NaN")
    apply_pipe(own, tmp_path, "twice", stream="twice", to={"http": {"url": target.url}})
    for data in (b"chosen NaN", b"behind the chosen"):
        kinesis.put_record(StreamName="twice", PartitionKey="a", ExplicitHashKey=UPPER_HALF, Data=data)
    page.goto(f"{own.admin}/console/consumers")
    row = page.get_by_role("row", name=re.compile("twice"))
    expect(row).to_contain_text("blocked")
    expect(row.get_by_role("img", name="Error")).to_be_visible()

    page.goto(f"{own.admin}/console/streams/twice/consumers")
    page.get_by_role("button", name="Skip this record").click()
    for data in (b"other NaN", b"behind the other"):
        kinesis.put_record(StreamName="twice", PartitionKey="b", ExplicitHashKey="0", Data=data)
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("now reports another record")
    expect(dialog.get_by_role("region", name="Data")).to_have_text("chosen NaN")
    button(dialog, "Skip").click()
    k.eventually(lambda: target.received, what="a record behind the skipped one")
    assert target.received == [b"behind the chosen"]


def test_a_merge_keeps_its_shards_and_an_on_demand_stream_offers_none(page, own):
    kinesis = create(own, "pair", 2)
    page.goto(f"{own.admin}/console/streams/pair/shards/{SHARDS[0]}")
    page.get_by_role("button", name="Merge with …001").click()
    kinesis.split_shard(StreamName="pair", ShardToSplit=SHARDS[1], NewStartingHashKey=str(3 * 2**126))
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("The shards have changed")
    expect(dialog).to_contain_text("Merge shards …000 and …001 of pair?")
    expect(button(dialog, "Merge")).to_be_disabled()
    button(dialog, "Cancel").click()

    expect(page.get_by_role("button", name="Split here")).to_be_visible()
    arn = kinesis.describe_stream_summary(StreamName="pair")["StreamDescriptionSummary"]["StreamARN"]
    kinesis.update_stream_mode(StreamARN=arn, StreamModeDetails={"StreamMode": "ON_DEMAND"})
    expect(page.get_by_role("heading", name="Split or merge")).to_be_hidden()


def test_a_pipe_without_its_stream_is_refused_or_can_be_repaired_and_names_its_dead_letters(page, own, tmp_path):
    kinesis = create(own, "typed")
    for name in ("letters", "other-letters"):
        create(own, name)
    failures = {"retry": {"attempts": 0}, "onFailure": {"stream": "letters"}}
    apply_pipe(own, tmp_path, "mistyped", stream="tpyed", to={"http": {"url": Refuser("NaN").url}}, **failures)
    kinesis.put_record(StreamName="typed", PartitionKey="a", Data=b"NaN")
    page.goto(f"{own.admin}/console/pipes")
    card, dialog = page.get_by_role("region", name="mistyped"), page.get_by_role("dialog")
    expect(card).to_contain_text("Its stream tpyed does not exist")
    button(card, "Edit the pipe mistyped").click()
    unlock(page, own)
    dialog.get_by_label("Source stream").fill("typde")
    button(dialog, "Save").click()
    expect(dialog.get_by_role("alert")).to_contain_text("There is no stream typde")
    dialog.get_by_label("Source stream").fill("typed")
    button(dialog, "Save").click()
    expect(card).to_contain_text("1 waiting for a replay")

    button(card, "Edit the pipe mistyped").click()
    dialog.get_by_label("Dead-letter stream").fill("other-letters")
    button(dialog, "Save").click()
    expect(dialog.get_by_role("alert")).to_contain_text("Dead letters in the earlier one: 1.")
    button(dialog, "Cancel").click()
    expect(page.locator("dialog")).to_have_count(0)
    button(card, "Delete the pipe mistyped").click()
    expect(dialog).to_contain_text("no longer be listed or replayed: 1.")


@pytest.mark.parametrize("noun", ["queue", "pipe"])
def test_a_deletion_follows_its_losses_and_spares_a_later_object_of_the_same_name(page, own, tmp_path, noun):
    name = f"same-{noun}"
    kinesis, dialog = create(own, name), page.get_by_role("dialog")
    if noun == "queue":
        output(own, "queue", "create", name, "--stream", name)
        page.goto(f"{own.admin}/console/streams/{name}/queues")
        button(page, f"Delete the queue {name}").click()
        expect(dialog).to_contain_text("Unacknowledged records: 0")
        kinesis.put_record(StreamName=name, PartitionKey="a", Data=b"x")
        expect(dialog).to_contain_text("Unacknowledged records: 1")
        output(own, "queue", "delete", name, "--yes")
        output(own, "queue", "create", name, "--stream", name)
    else:
        spec = {"stream": name, "to": {"http": {"url": Refuser("NaN").url}}}
        apply_pipe(own, tmp_path, name, **spec)
        page.goto(f"{own.admin}/console/pipes")
        button(page, f"Delete the pipe {name}").click()
        unlock(page, own)
        expect(dialog).to_contain_text("its position is lost")
        output(own, "pipe", "delete", name, "--yes", "--data-dir", str(own.data_dir))
        apply_pipe(own, tmp_path, name, **spec)
    dialog.get_by_label("To confirm").fill(name)
    dialog.get_by_label("To confirm").press("Enter")
    expect(dialog.get_by_role("alert")).to_contain_text("was deleted and created again")
    expect(button(dialog, "Delete")).to_be_disabled()
    assert name in output(own, noun, "list")


def recreate(server: Server, name: str):
    kinesis = k.client(server)
    kinesis.delete_stream(StreamName=name)
    k.wait_gone(kinesis, name)
    return create(server, name)


def test_a_purge_spares_a_later_stream_that_the_page_has_not_noticed(page, own):
    create(own, "reborn")
    page.clock.install()
    page.goto(f"{own.admin}/console/streams/reborn")
    button(page, "Purge the stream reborn").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("To confirm").fill("reborn")
    expect(button(dialog, "Purge")).to_be_enabled()
    # The page polls no more. The time must still be ahead when the browser gets it.
    page.clock.pause_at(page.evaluate("Date.now()") / 1000 + 20)
    kinesis = recreate(own, "reborn")
    kinesis.put_record(StreamName="reborn", PartitionKey="a", Data=b"new")
    with page.expect_request(re.compile("DescribeStreamStatus|PurgeStream")):
        dialog.get_by_label("To confirm").press("Enter")
    page.clock.resume()
    expect(page.get_by_text("was deleted and created again. This page shows the new one.")).to_be_visible()
    assert [it["Data"] for it in k.read_stream(kinesis, "reborn")[SHARDS[0]]] == [b"new"]


def test_the_live_view_misses_nothing_when_it_starts_in_an_outage_or_its_stream_is_replaced(page, own):
    kinesis = create(own, "gaps")
    status, rows = page.locator(".search-status"), page.locator("tr.record")
    page.goto(f"{own.admin}/console/streams/gaps/records?start=live")
    expect(status).to_contain_text("New records appear here")
    page.context.set_offline(True)
    page.get_by_label("Data contains").fill("kept")
    with page.expect_event("requestfailed", lambda request: "kept" in (request.post_data or "")):
        button(page, "Search").click()
    kinesis.put_record(StreamName="gaps", PartitionKey="a", Data="kept 1")
    page.context.set_offline(False)
    expect(rows).to_contain_text(["kept 1"])

    page.context.set_offline(True)
    recreate(own, "gaps").put_record(StreamName="gaps", PartitionKey="a", Data="kept 2")
    page.context.set_offline(False)
    expect(rows).to_contain_text(["kept 2"])
    expect(rows).to_have_count(1)


def test_the_live_view_continues_through_a_filter_a_put_a_split_and_an_outage(page, own):
    kinesis = create(own, "live")
    status, rows = page.locator(".search-status"), page.locator("tr.record")

    def arrives(data: str) -> None:
        kinesis.put_record(StreamName="live", PartitionKey="a", Data=data)
        expect(rows.first).to_contain_text(data)

    page.goto(f"{own.admin}/console/streams/live/records?start=live&shard={SHARDS[0]}")
    expect(status).to_contain_text("New records appear here")
    arrives("before the filter")
    page.get_by_label("Data contains").fill("kept")
    button(page, "Search").click()
    expect(rows).to_have_count(0)
    expect(status).to_contain_text("New records appear here")
    arrives("kept 1")
    put(page, "kept 2")
    expect(rows).to_contain_text(["kept 2", "kept 1"])
    kinesis.split_shard(StreamName="live", ShardToSplit=SHARDS[0], NewStartingHashKey=UPPER_HALF)
    arrives("kept 3")

    page.context.set_offline(True)
    expect(status).to_contain_text("Interrupted")
    expect(page.get_by_text("This page shows the state of")).to_be_visible()
    kinesis.put_record(StreamName="live", PartitionKey="a", Data="kept 4")
    page.context.set_offline(False)
    expect(rows).to_contain_text(["kept 4", "kept 3", "kept 2", "kept 1"])
    expect(status).to_contain_text("New records appear here")

    rows.first.click()
    kinesis.put_record(StreamName="live", PartitionKey="a", Data="kept 5")
    expect(page.get_by_text("Newer records appear when you close")).to_be_visible()
    rows.filter(has_text="kept 4").click()
    expect(rows).to_have_count(5)

    button(status, "Stop").click()
    expect(status).to_contain_text("Stopped")
    button(status, "Continue").click()
    arrives("kept 6")
    expect(rows).to_have_count(6)


def test_the_newest_records_include_the_end_of_a_burst_and_leave_at_a_purge(page, own):
    kinesis = create(own, "burst", 4)
    for first in (0, 300):
        records = [{"Data": f"number {number}.", "PartitionKey": str(number)} for number in range(first, first + 300)]
        assert kinesis.put_records(StreamName="burst", Records=records)["FailedRecordCount"] == 0
    page.goto(f"{own.admin}/console/streams/burst/records")
    kinesis.put_record(StreamName="burst", PartitionKey="a", Data="later")
    expect(page.get_by_text("number 599.")).to_be_visible()
    output(own, "streams", "purge", "burst", "--yes")
    expect(page.get_by_text("The stream has no records")).to_be_visible()
    expect(page.locator("tr.record")).to_have_count(0)


def test_a_search_takes_a_period_and_a_closed_shard_and_back_returns_to_it(page, own):
    kinesis = create(own, "past")
    old = kinesis.put_record(StreamName="past", PartitionKey="a", Data="in the parent")["SequenceNumber"]
    kinesis.split_shard(StreamName="past", ShardToSplit=SHARDS[0], NewStartingHashKey=UPPER_HALF)
    k.wait_active(kinesis, "past")
    url, status = f"{own.admin}/console/streams/past/records", page.locator(".search-status")
    # A wrong value in the address leaves the form.
    page.goto(f"{url}?start=since&value=soon&bound=-1#%")
    page.get_by_label("When").select_option("period")
    page.get_by_label("Shard").select_option(label="…000 (closed)")
    button(page, "Search").click()
    expect(status).to_contain_text("Found 1 record")
    page.get_by_label("From").fill("2020-01-01T00:00")
    page.get_by_label("Until").fill("2020-01-02T00:00")
    button(page, "Search").click()
    expect(status).to_contain_text("Nothing found")
    page.go_back()
    expect(status).to_contain_text("Found 1 record")

    page.goto(f"{url}?shard={SHARDS[1]}")
    expect(status).to_contain_text("Shard …001 has no records")
    page.goto(f"{url}?start=at&value={old}&shard={SHARDS[1]}")
    expect(status).to_contain_text(f"belongs to {SHARDS[0]}")


def test_half_a_window_shows_whole_names_and_rates_and_any_name_has_its_page(page, own):
    long = "checkout.eu-central-1.refunds-retry.with-an-even-longer-ending"
    for name in (long, ".."):
        create(own, name)
    page.goto(f"{own.admin}/console/?sort=nothing")
    for width in (1020, 720):
        page.set_viewport_size({"width": width, "height": 900})
        for column in ("In", "Size"):
            expect(button(page, column)).to_be_visible()
        link = page.get_by_role("link", name=long)
        assert link.evaluate("it => it.scrollWidth <= it.clientWidth && it.scrollHeight <= it.clientHeight + 2"), width
    page.get_by_role("link", name="..", exact=True).click()
    expect(page.get_by_role("heading", name="..", exact=True)).to_be_visible()
    page.goto(f"{own.admin}/console/streams/100%")
    expect(page.get_by_role("alert")).to_be_visible()
