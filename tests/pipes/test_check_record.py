"""What the server tells a mirror about its copies: the leadership that has stored each, and whether one is lost."""

from __future__ import annotations

import shutil
import zlib
from pipes.mirrors import Mirror, OtherSite, create
from pipes.test_catalog import apply
from pipes.test_formats import stored
from pipes.workers import call

from harness import kinesis as k
from harness.server import Server
from harness.waiting import eventually


def test_a_record_is_lost_if_it_is_missing_damaged_or_another_one(tmp_path):
    with Server() as server:

        def put(data: bytes) -> str:
            return k.client(server).put_record(StreamName="copies", PartitionKey="key", Data=data)["SequenceNumber"]

        def is_lost(number: str, data: bytes) -> bool:
            checksum = zlib.crc32(b"key" + data)
            return call(server, "CheckRecord", StreamName="copies", SequenceNumber=number, Checksum=checksum)["IsLost"]

        create(k.client(server), "copies", 1)
        damaged, kept = put(b"damaged copy"), put(b"kept")
        server.stop()
        older = shutil.copytree(server.data_dir, tmp_path / "older")
        server.start()
        lost = put(b"lost")
        assert not is_lost(lost, b"lost") and not is_lost(damaged, b"damaged copy")
        assert is_lost(kept, b"other")

        server.stop()
        for segment in (older / "log").iterdir():
            segment.write_bytes(segment.read_bytes().replace(b"damaged copy", b"damaged kopy"))
        server.data_dir = older
        server.start()
        assert not is_lost(kept, b"kept")
        assert is_lost(damaged, b"damaged copy") and is_lost(lost, b"lost")
        put(b"lost")
        assert is_lost(lost, b"lost")


def test_a_witness_names_its_leadership():
    with OtherSite() as site, Server() as server:
        mirror = Mirror(site, server, shards=1)
        mirror.write()
        apply(server, mirror.manifest())
        witnesses = eventually(lambda: (stored(server, f"witnesses/{mirror.name}") or {}).get("copies"), what="a witness")
        assert all(isinstance(it["leadership"], int) for it in witnesses)
