"""Mirrors, targets and commands work over a slow link with a long round trip. They time out only on silence."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import threading
import time
from collections.abc import Iterator
from pipes.mirrors import Mirror, OtherSite, create
from pipes.stand_ins import StandIn, manifests, put
from pipes.test_import import run

import pytest

from harness import kinesis as k
from harness.server import Server, binary
from harness.slow_link import MBIT, SlowLink
from harness.waiting import eventually

MIB = 1 << 20
RECORD_BYTES = 20 << 10
#: Across an ocean, in seconds.
ROUND_TRIP = 0.2


def fill(kinesis, stream: str, size: int) -> list[bytes]:
    """Writes about `size` bytes as fast as the stream allows, and returns the records."""
    records = [os.urandom(RECORD_BYTES) for _ in range(size // RECORD_BYTES)]
    pending = [{"PartitionKey": str(number), "Data": data} for number, data in enumerate(records)]

    def put_some() -> bool:
        call = pending[:50]
        results = kinesis.put_records(StreamName=stream, Records=call)["Records"]
        pending[:50] = [entry for entry, result in zip(call, results, strict=True) if "ErrorCode" in result]
        return not pending

    eventually(put_some, what="all puts")
    return records


def data_of(kinesis, stream: str) -> list[bytes]:
    return sorted(record["Data"] for records in k.read_stream(kinesis, stream).values() for record in records)


def copied_until(mirror: Mirror) -> float:
    """Unlike `Mirror.copied_until`, this does not read the large target."""
    return (mirror.listed().get("Mirror", {}).get("CopiedUntil") or 0) / 1000


@contextlib.contextmanager
def full_shard(mirror: Mirror) -> Iterator[None]:
    """Writes to the only shard of the source at its limit of 1 MiB/s."""
    is_over = threading.Event()

    def produce() -> None:
        while not is_over.wait(0.1):
            records = [{"PartitionKey": str(number), "Data": os.urandom(RECORD_BYTES)} for number in range(12)]
            mirror.there.put_records(StreamName=mirror.name, Records=records)

    producer = threading.Thread(target=produce)
    producer.start()
    try:
        yield
    finally:
        is_over.set()
        producer.join()


def test_a_request_and_a_response_may_take_longer_than_the_timeouts():
    line = b"x" * 900_000 + b"\n"
    with Server("--request-body-timeout", "2s") as server, SlowLink(server.port, 3 * MBIT) as link:
        create(k.client(server), "large", 1)

        def command(*arguments: str, text: bytes = b"") -> bytes:
            whole = [binary(), *arguments, "--endpoint-url", link.endpoint, "--timeout", "2s"]
            return subprocess.run(whole, input=text, capture_output=True, check=True, timeout=60).stdout

        command("put", "large", text=line)
        assert line in command("tail", "large", "--from", "trim-horizon", "--no-follow")
        # Base64 adds a third. No attempt was repeated.
        assert max(link.to_server.carried, link.to_client.carried) < 1.4 * len(line)


@pytest.mark.nightly
def test_a_backlog_passes_a_slow_link_once(server, start_pipe):
    """The link needs 45 seconds for the backlog, which a single response of each shard could hold."""
    with Server() as site, SlowLink(site.port, 10 * MBIT, ROUND_TRIP) as link:
        mirror = Mirror(site, server, shards=4)
        records = fill(mirror.there, mirror.name, 36 * MIB)
        start_pipe(mirror.manifest(endpoint=link.endpoint))
        written = time.time()
        eventually(lambda: copied_until(mirror) > written, seconds=180, what="the copies", details=mirror.listed)
        assert data_of(mirror.here, mirror.target) == sorted(records)
        assert link.to_client.carried < 1.4 * 36 * MIB


@pytest.mark.nightly
@pytest.mark.parametrize("is_fan_out", [False, True], ids=["polling", "fan-out"])
def test_a_mirror_catches_up_with_a_full_shard_across_an_ocean(server, start_pipe, is_fan_out):
    with OtherSite() as site, SlowLink(site.port, round_trip=ROUND_TRIP) as link:
        mirror = Mirror(site, server, shards=1, is_fan_out=is_fan_out)
        fill(mirror.there, mirror.name, 6 * MIB)
        with full_shard(mirror):
            began = time.time()
            start_pipe(mirror.manifest(endpoint=link.endpoint))

            def has_caught_up() -> bool:
                return copied_until(mirror) > max(began + 10, time.time() - 5)

            eventually(has_caught_up, seconds=120, what="a lag of a few seconds", details=mirror.listed)


@pytest.mark.nightly
def test_a_backlog_leaves_another_consumer_its_share(server, start_pipe):
    """The other consumer reads 0.4 MiB/s. A response with the whole backlog would throttle it for five seconds."""
    with OtherSite() as site:
        mirror = Mirror(site, server, shards=1)
        records = fill(mirror.there, mirror.name, 12 * MIB)
        iterator = k.iterator(mirror.there, mirror.name)
        start_pipe(mirror.manifest())
        for _ in range(12):
            iterator = mirror.there.get_records(ShardIterator=iterator, Limit=20)["NextShardIterator"]
            time.sleep(1)
        assert run(server, "pipe", "wait", mirror.name).returncode == 0
        assert data_of(mirror.here, mirror.target) == sorted(records)
        assert not re.search(r"read_throttled\w*\{[^}]*\} [1-9]", site.metrics())


@pytest.mark.nightly
@pytest.mark.parametrize("is_fan_out", [False, True], ids=["polling", "fan-out"])
def test_the_state_shows_a_silent_source_and_the_copy_resumes(server, start_pipe, is_fan_out):
    with OtherSite() as site, SlowLink(site.port) as link:
        mirror = Mirror(site, server, is_fan_out=is_fan_out)
        mirror.write()
        start_pipe(mirror.manifest(endpoint=link.endpoint))
        mirror.wait_for_copies()
        link.silence()
        mirror.write()
        mirror.wait_for("waiting for the source")
        assert "no response within 15 s" in mirror.listed()["State"]
        link.repair()
        mirror.wait_for_copies()


@pytest.mark.nightly
def test_a_stream_target_sends_its_batches_once_over_a_slow_link(kinesis, make_stream, start_pipe):
    """Each of four shards has a batch of 3 MiB. Together they take 40 seconds."""
    stream = make_stream(4)
    records = fill(kinesis, stream, 12 * MIB)
    with Server() as site, SlowLink(site.port, 2.5 * MBIT, ROUND_TRIP) as link:
        there = k.client(site)
        create(there, "copy", 4)
        target = {"name": "copy", "endpoint": link.endpoint, "credentials": "keys"}
        keys = {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"}
        start_pipe(manifests({stream: {"batch": {"window": "3s"}, "to": {"stream": target}}}, keys=keys))
        eventually(lambda: len(data_of(there, "copy")) >= len(records), seconds=120, pause=3, what="the copies")
        assert data_of(there, "copy") == sorted(records)
        assert link.to_server.carried < 1.1 * 12 * MIB


@pytest.mark.nightly
def test_a_webhook_may_take_longer_than_its_timeout_over_a_slow_link(kinesis, make_stream, start_pipe):
    """The request and the response take 20 seconds each, and the timeout is 30 seconds."""
    stream = make_stream()
    put(kinesis, stream, b"x" * 1_000_000, "next")
    endpoint = StandIn(lambda request: (200, {}, request.body))
    with contextlib.closing(endpoint), SlowLink(endpoint.server_port, 50_000) as link:
        start_pipe(manifests({stream: {"to": {"webhook": {"url": link.endpoint}}}}))
        eventually(lambda: len(endpoint.requests) >= 2, seconds=120, what="a second request")
    assert [len(it.body) for it in endpoint.requests] == [1_000_000, 4]
