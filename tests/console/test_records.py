"""Decoded and raw records in a browser."""

from __future__ import annotations

import zlib

from playwright.sync_api import expect

from harness import kinesis as k


def test_a_compressed_record_is_shown_decoded_and_raw(page, console, kinesis):
    kinesis.create_stream(StreamName="logs", ShardCount=1)
    k.wait_active(kinesis, "logs")
    kinesis.put_record(StreamName="logs", PartitionKey="web-1", Data=zlib.compress(b'{"level": "info"}'))
    page.goto(f"{console}/streams/logs/records")
    data = page.get_by_role("region", name="Data")
    copy = page.get_by_role("button", name="Copy as aws command")
    expect(data).to_contain_text('"level": "info"')
    expect(page.get_by_text("decoded from zlib")).to_be_visible()
    expect(copy).to_be_disabled()
    page.get_by_role("button", name="Raw").press("Enter")
    expect(data).to_contain_text("000000  78 9c")
    expect(copy).to_be_enabled()
