"""Objects change in the bucket while the server runs, and its volume has all records."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from backup.sites import FIRST, STREAM, Site, put, read
from harness import kinesis as k


def flip(path: Path) -> None:
    content = bytearray(path.read_bytes())
    content[12] ^= 1
    path.write_bytes(content)


def start_with_chunk(site: Site, *flags: str) -> Path:
    kinesis = site.start(*flags)
    put(kinesis, b"record")
    site.back_up()
    return close_into_chunk(site, kinesis)


def close_into_chunk(site: Site, kinesis: Any) -> Path:
    kinesis.split_shard(StreamName=STREAM, ShardToSplit=FIRST, NewStartingHashKey="9")
    k.wait_active(kinesis, STREAM)
    k.eventually(lambda: site.objects("shards"), what="a chunk")
    site.back_up()
    return site.objects("shards")[0]


def assert_restores(site: Site) -> None:
    site.back_up()
    site.lose_server()
    site.run("backup", "verify", site.url)
    assert read(site.recover()) == [b"record"]


def test_a_changed_catalog_is_named_and_uploaded_again(site: Site) -> None:
    put(site.start(), b"record")
    site.back_up()
    catalog = site.objects("catalogs")[-1]
    flip(catalog)
    k.eventually(lambda: catalog.name in site.server.log(), what="the name in the log")
    assert_restores(site)


@pytest.mark.parametrize("window", ["1s", "24h"])
def test_a_truncated_chunk_is_uploaded_again_with_or_without_its_tails(site: Site, window: str) -> None:
    chunk = start_with_chunk(site, "--restore-window", window)
    k.eventually(lambda: window == "24h" or not site.objects("tails"), what="the deletion of the tails")
    intact = chunk.read_bytes()
    chunk.write_bytes(b"")
    k.eventually(lambda: chunk.read_bytes() == intact, what="the repair")
    assert_restores(site)


def test_commands_name_a_truncated_chunk_unless_tails_have_its_records(site: Site) -> None:
    kinesis = site.start()
    put(kinesis, b"record")
    # No tail has the entry that closes a shard. A later point includes it if the chunk was there before its round.
    while_open = ("--to", site.back_up()["time"])
    chunk = close_into_chunk(site, kinesis)
    assert site.server.stop() == 0
    chunk.write_bytes(b"")
    drill = site.recover("--read-only", *while_open)
    assert read(drill) == [b"record"]
    for tail in site.objects("tails"):
        tail.unlink()
    assert chunk.name in site.restore("--read-only", *while_open, code=1)[1].stderr
    assert chunk.name in site.run("backup", "status", site.url, code=3).stdout
    assert chunk.name in site.run("backup", "verify", site.url, code=1).stderr
    assert chunk.name in site.restore("--dry-run", code=1)[1].stderr
    assert chunk.name in site.restore(code=1)[1].stderr


def test_a_changed_tail_fails_a_dry_run_and_is_uploaded_again_once_it_is_moved_away(site: Site) -> None:
    put(site.start(), b"record")
    site.back_up()
    tail = site.objects("tails")[-1]
    flip(tail)
    assert tail.name in site.restore("--dry-run", code=1)[1].stderr
    assert tail.name in site.restore("--dry-run", "--allow-missing", code=3)[1].stdout
    tail.unlink()
    assert_restores(site)


def test_a_changed_chunk_is_uploaded_again_once_it_is_moved_away(site: Site) -> None:
    chunk = start_with_chunk(site, "--restore-window", "1s")
    k.eventually(lambda: not site.objects("tails"), what="the deletion of the tails")
    flip(chunk)
    assert chunk.name in site.run("backup", "verify", site.url, code=1).stderr
    chunk.unlink()
    assert_restores(site)


def test_only_the_name_of_a_claim_counts(site: Site) -> None:
    put(site.start(), b"record")
    site.back_up()
    flip(site.objects("owners")[0])
    assert "owner:         unknown" in site.run("backup", "status", site.url).stdout
    assert_restores(site)
