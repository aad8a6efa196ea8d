"""Documents in a real OpenSearch: each record is there once, and a record that does not fit is named."""

from __future__ import annotations

import contextlib
import json
import signal
import threading
import time
import urllib.request
from collections.abc import Iterator
from pipes.programs import OpenSearch, PipeProcess
from pipes.stand_ins import Request, StandIn, dead_letters_to, manifests, put, reasons
from pipes.test_control import anabranch
from pipes.test_formats import LEASE, listed, store, stored

import pytest
from aws_kinesis_agg.aggregator import AggRecord

from harness.kinesis import client, eventually, wait_active
from harness.server import Server
from harness.waiting import wait_until_stable

NUMBER = {"properties": {"n": {"type": "long"}}}


@pytest.fixture(scope="module")
def opensearch() -> Iterator[OpenSearch]:
    with OpenSearch() as server:
        yield server


# OpenSearch alone keeps two processors busy for a minute.
@pytest.mark.nightly
def test_documents_are_there_once(kinesis, make_stream, start_pipe, opensearch):
    stream = make_stream()
    opensearch.request(stream, "PUT", {"mappings": {"properties": {"id": {"type": "long"}}}})
    records = [{"id": 1, "text": "one"}, {"id": "x"}, {"id": 2}]
    kinesis.put_records(StreamName=stream, Records=[{"Data": json.dumps(it).encode(), "PartitionKey": "k"} for it in records])
    manifest = f"""
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {{name: {stream}}}
spec: {{stream: {stream}, to: {{opensearch: {{url: '{opensearch.url}', index: {stream}}}}}}}
"""
    pipe = start_pipe(manifest)
    pipe.wait_for("failed to parse field [id]")
    pipe.kill()
    # The position was not stored behind the refused record, so the others come again.
    start_pipe(manifest).wait_for("failed to parse field [id]")
    opensearch.request(f"{stream}/_refresh", "POST")
    found = opensearch.request(f"{stream}/_search")["hits"]["hits"]
    assert sorted(hit["_source"]["id"] for hit in found) == [1, 2]


def documents(opensearch, index: str) -> dict[tuple[str, str], dict]:
    opensearch.request(f"{index}*/_refresh", "POST")
    hits = opensearch.request(f"{index}*/_search?size=100")["hits"]["hits"]
    return {(hit["_index"], hit["_id"]): hit["_source"] for hit in hits}


@pytest.mark.nightly
def test_records_replace_and_delete_their_keys(kinesis, make_stream, start_pipe, opensearch):
    stream, failed = make_stream(), make_stream()
    opensearch.request(stream, "PUT", {"mappings": {"properties": {"total": {"type": "long"}}}})
    versions = [{"order": {"id": key}, "total": total} for key, total in ((1, 1), (2, 1), (1, "bad"), (1, 2**53 + 1))]
    put(kinesis, stream, *versions, *({"order": {"id": key}, "op": "delete"} for key in (2.0, 3)), {"total": 5})
    upsert = {"key": ["order.id"], "deleteWhen": [{"data": {"op": ["delete"]}}]}
    to = {"opensearch": {"url": opensearch.url, "index": stream, "upsert": upsert}}
    start_pipe(manifests({stream: {"to": to, **dead_letters_to(failed)}}))
    eventually(lambda: len(reasons(kinesis, failed)) == 2, what="two dead letters")
    eventually(lambda: documents(opensearch, stream) == {(stream, "1"): versions[-1]}, what="the last version")
    assert sorted(it.split()[0] for it in reasons(kinesis, failed)) == ["mapper_parsing_exception:", "the"]


@pytest.mark.nightly
def test_a_missing_pipeline_costs_no_document_and_an_immense_term_only_its_own(kinesis, make_stream, start_pipe, opensearch):
    """Both errors have the type `illegal_argument_exception`."""
    stream, failed = make_stream(), make_stream()
    mappings = {"properties": {"word": {"type": "keyword"}}}
    opensearch.request(stream, "PUT", {"settings": {"index.default_pipeline": "missing"}, "mappings": mappings})
    put(kinesis, stream, {"n": 0}, {"n": 1}, {"n": 2, "word": "x" * 40_000}, {"n": 3})
    to = {"opensearch": {"url": opensearch.url, "index": stream}}
    start_pipe(manifests({stream: {"to": to, **dead_letters_to(failed)}})).wait_for("pipeline with id")
    opensearch.request(f"{stream}/_settings", "PUT", {"index.default_pipeline": "_none"})
    eventually(lambda: numbers(opensearch, stream) == [0, 1, 3], seconds=60, what="the valid documents")
    (reason,) = eventually(lambda: reasons(kinesis, failed), what="the dead letter")
    assert "immense term" in reason


@pytest.mark.nightly
def test_an_index_with_date_math_takes_upserts_between_rejections(kinesis, make_stream, start_pipe, opensearch):
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, *({"id": it % 3, "n": "none" if it % 2 else it} for it in range(12)))
    opensearch.request(f"_index_template/{stream}", "PUT", {"index_patterns": [f"{stream}-*"], "template": {"mappings": NUMBER}})
    to = {"opensearch": {"url": opensearch.url, "index": f"<{stream}-{{now/y}}>", "upsert": {"key": ["id"]}}}
    start_pipe(manifests({stream: {"to": to, **dead_letters_to(failed)}}))
    eventually(lambda: len(reasons(kinesis, failed)) == 6, seconds=60, what="the dead letters")
    eventually(lambda: numbers(opensearch, f"{stream}-*") == [6, 8, 10], seconds=60, what="the last valid document of each key")


@pytest.mark.nightly
def test_dated_indexes_wait_while_they_are_closed_or_blocked(kinesis, make_stream, start_pipe, opensearch):
    stream, failed = make_stream(), make_stream()
    closed, blocked = f"{stream}-2026.01.31", f"{stream}-2026.02.01"
    opensearch.request(closed, "PUT")
    opensearch.request(f"{closed}/_close", "POST")
    opensearch.request(blocked, "PUT", {"settings": {"index.blocks.write": True}})
    put(kinesis, stream, {"at": "2026-02-01T00:30:00+01:00"}, {"at": 1769904000})
    to = {"opensearch": {"url": opensearch.url, "index": stream, "indexDate": {"field": "at"}}}
    process = start_pipe(manifests({stream: {"to": to, **dead_letters_to(failed)}}))
    process.wait_for(f"index_closed_exception: closed (index {closed})")
    opensearch.request(f"{closed}/_open", "POST")
    eventually(lambda: [index for index, _ in documents(opensearch, stream)] == [closed], what="the first document")
    opensearch.request(f"{blocked}/_settings", "PUT", {"index.blocks.write": False})
    eventually(lambda: sorted(index for index, _ in documents(opensearch, stream)) == [closed, blocked], what="both documents")
    assert reasons(kinesis, failed) == []


@pytest.mark.nightly
def test_a_record_for_a_closed_dated_index_can_be_skipped(server, kinesis, make_stream, start_pipe, opensearch):
    stream, failed = make_stream(), make_stream()
    opensearch.request(f"{stream}-2026.01.31", "PUT")
    opensearch.request(f"{stream}-2026.01.31/_close", "POST")
    days = enumerate(["02-01", "01-31", "02-01"])
    put(kinesis, stream, *({"n": number, "at": f"2026-{day}T00:00:00Z"} for number, day in days))
    to = {"opensearch": {"url": opensearch.url, "index": stream, "indexDate": {"field": "at"}}}
    start_pipe(manifests({stream: {"to": to, **dead_letters_to(failed)}}))
    eventually(lambda: listed(server, stream).get("Blocked"), seconds=30, what="the record in the status")
    assert reasons(kinesis, failed) == []
    anabranch(server, "pipe", "skip", stream)
    put(kinesis, stream, {"n": 3, "at": "2026-02-01T00:00:00Z"})
    eventually(lambda: numbers(opensearch, f"{stream}-2026.02") == [0, 2, 3], seconds=40, what="the other documents")
    assert reasons(kinesis, failed, at_least=1) == [f"index_closed_exception: closed (index {stream}-2026.01.31)"]


@pytest.mark.nightly
def test_deletes_wait_for_an_index_that_remembers_them(kinesis, make_stream, start_pipe, opensearch):
    stream = make_stream()
    opensearch.request(stream, "PUT", {"settings": {"index.gc_deletes": "5s"}})
    put(kinesis, stream, {"id": 1, "n": 1})
    upsert = {"key": ["id"], "deleteWhen": [{"data": {"op": ["delete"]}}]}
    process = start_pipe(manifests({stream: {"to": {"opensearch": {"url": opensearch.url, "index": stream, "upsert": upsert}}}}))
    process.wait_for(f"index.gc_deletes of {stream} is 5s")
    assert numbers(opensearch, stream) == []
    opensearch.request(f"{stream}/_settings", "PUT", {"index.gc_deletes": None})
    eventually(lambda: numbers(opensearch, stream) == [1], seconds=30, what="the document")


def bulk(opensearch, request: Request) -> bytes:
    call = urllib.request.Request(opensearch.url + request.path, request.body or None, {"content-type": "application/x-ndjson"})
    with urllib.request.urlopen(call) as response:
        return response.read()


@pytest.mark.nightly
@pytest.mark.parametrize("between", ["nothing", "another worker", "a split"])
def test_a_late_request_changes_no_later_version(kinesis, make_stream, start_pipe, opensearch, between):
    """A proxy times out on the first request, and OpenSearch gets it after all others."""
    stream = make_stream()
    opensearch.request(stream, "PUT")

    def first() -> Request | None:
        return next((it for it in proxy.requests if it.method == "POST"), None)

    def answer(request: Request):
        return (504, {}, "") if request is first() else (200, {}, bulk(opensearch, request))

    with contextlib.closing(proxy := StandIn(answer)):
        upsert = {"key": ["id"], "deleteWhen": [{"data": {"op": ["delete"]}}]}
        manifest = manifests({stream: {"to": {"opensearch": {"url": proxy.url, "index": stream, "upsert": upsert}}}})
        delete = lambda key: {"id": key, "op": "delete"}  # noqa: E731
        put(kinesis, stream, {"id": "changed", "n": 1}, {"id": "deleted", "n": 1}, delete("created"))
        process = start_pipe(manifest)
        eventually(lambda: len(documents(opensearch, stream)) == 2, what="the first versions")
        if between == "another worker":
            process.stop()
            start_pipe(manifest)
        if between == "a split":
            kinesis.split_shard(StreamName=stream, ShardToSplit="shardId-000000000000", NewStartingHashKey=str(2**127))
            wait_active(kinesis, stream)
        put(kinesis, stream, {"id": "changed", "n": 2}, delete("deleted"), {"id": "created", "n": 2})
        expected = {(stream, key): {"id": key, "n": 2} for key in ("changed", "created")}
        eventually(lambda: documents(opensearch, stream) == expected, what="the second versions")
        bulk(opensearch, first())
    assert documents(opensearch, stream) == expected


@pytest.mark.nightly
def test_a_worker_that_was_frozen_sends_no_upsert(kinesis, make_stream, start_pipe):
    """By then, OpenSearch may have forgotten the version of a later delete."""
    stream, is_up = make_stream(), threading.Event()
    confirmation = {"errors": False, "items": [{"index": {"status": 200}}]}
    with contextlib.closing(target := StandIn(lambda _: (200, {}, confirmation) if is_up.is_set() else (503, {}, ""))):
        manifest = manifests({stream: {"to": {"opensearch": {"url": target.url, "index": "i", "upsert": {"key": ["id"]}}}}})
        put(kinesis, stream, {"id": 1})
        frozen = start_pipe(manifest)
        eventually(lambda: len(target.requests) >= 3, what="retries")
        time.sleep(0.05)
        frozen.process.send_signal(signal.SIGSTOP)
        is_up.set()
        start_pipe(manifest).wait_for("running")
        count = wait_until_stable(lambda: len(target.requests))
        frozen.process.send_signal(signal.SIGCONT)
        assert wait_until_stable(lambda: len(target.requests)) == count


@pytest.mark.nightly
def test_a_higher_version_of_another_pipe_loses_no_update(kinesis, make_stream, start_pipe, opensearch):
    first, second = make_stream(), make_stream()
    opensearch.request(first, "PUT")
    to = {"opensearch": {"url": opensearch.url, "index": first, "upsert": {"key": ["id"]}}}
    start_pipe(manifests({first: {"to": to}, second: {"to": to}}))
    for number, stream in enumerate([first, second] * 2):
        put(kinesis, stream, document := {"id": 1, "n": number})
        eventually(lambda document=document: list(documents(opensearch, first).values()) == [document], what="the update")


@pytest.fixture
def zero_based(tmp_path):
    """A server of its own, because a pipe with a zero-based lease looks for others. `start` runs such pipes."""
    processes = []

    def start(pipes: dict[str, dict]) -> PipeProcess:
        for name in pipes:
            health = {"stream": "logs", "target": "opensearch", "state": "running", "isReady": True, "rate": ""}
            store(server, {f"lease/{name}": LEASE, f"health/{name}": health})
        (tmp_path / "pipes.yaml").write_text(manifests({name: {"stream": "logs", **it} for name, it in pipes.items()}))
        processes.append(PipeProcess(server, tmp_path / "log", ("--file", str(tmp_path / "pipes.yaml"))))
        return processes[-1]

    with Server() as server:
        kinesis = client(server)
        kinesis.create_stream(StreamName="logs", ShardCount=1)
        wait_active(kinesis, "logs")
        yield server, kinesis, start
        for process in processes:
            process.kill()


def aggregate(kinesis, *numbers: int) -> str:
    """Puts one record, and returns the short ID of its first document."""
    packed = AggRecord()
    for number in numbers:
        packed.add_user_record("k", json.dumps({"n": number}))
    written = kinesis.put_record(StreamName="logs", PartitionKey="k", Data=packed.get_contents()[2])
    return f"{written['ShardId']}-{written['SequenceNumber']}"


def numbers(opensearch, index: str) -> list[int]:
    return sorted(it["n"] for it in documents(opensearch, index).values())


@pytest.mark.nightly
@pytest.mark.parametrize("kind", ["index", "alias"])
def test_two_pipes_with_short_ids_share_an_index(zero_based, opensearch, kind):
    """They have the same short IDs. The first record was in flight, and only one of them has stored its document."""
    _, kinesis, start = zero_based
    index = f"shared-{kind}"
    if kind == "alias":
        for number in (1, 2):
            opensearch.request(f"{index}-{number}", "PUT", {"aliases": {index: {"is_write_index": number == 2}}})
    opensearch.request(f"{index}/_create/{aggregate(kinesis, 1, 2)}?refresh=true", "PUT", {"n": 1})
    aggregate(kinesis, 3, 4)
    to = {"opensearch": {"url": opensearch.url, "index": index}}
    start({name: {"to": to, "filter": [{"data": {"n": it}}]} for name, it in {"odd": [1, 3], "even": [2, 4]}.items()})
    eventually(lambda: numbers(opensearch, index) == [1, 2, 3, 4], seconds=20, what="each document once")


@pytest.mark.nightly
def test_a_pipe_changes_from_short_ids_to_full_ones(zero_based, opensearch):
    server, kinesis, start = zero_based
    pipes = {"lone": {"to": {"opensearch": {"url": opensearch.url, "index": "lone"}}}}
    opensearch.request("lone", "PUT")
    short = aggregate(kinesis, 1)
    process = start(pipes)
    eventually(lambda: list(documents(opensearch, "lone")) == [("lone", short)], what="the short ID")
    process.stop()
    switch = stored(server, "documents/lone")
    # As if its minute were over.
    store(server, {"documents/lone": switch | {"at": switch["at"] - 60_000}})
    aggregate(kinesis, 2)
    start(pipes)
    eventually(lambda: numbers(opensearch, "lone") == [1, 2], what="the second document")
    assert sorted(key.startswith("lone:logs:") for _, key in documents(opensearch, "lone")) == [False, True]


DROPS_EVEN_NUMBERS = """
import base64, json

def handler(event, context):
    result = lambda it: "Ok" if json.loads(base64.b64decode(it["data"]))["n"] % 2 else "Dropped"
    return {"records": [{**it, "result": result(it)} for it in event["records"]]}
"""


@pytest.mark.nightly
def test_a_transformed_aggregate_in_flight_with_short_ids_is_there_once(zero_based, opensearch, start_function):
    """A short ID numbers the members that the function has kept."""
    _, kinesis, start = zero_based
    short = aggregate(kinesis, 0, 1, 2, 3)
    for key, number in {short: 1, f"{short}-1": 3}.items():
        opensearch.request(f"transformed/_create/{key}", "PUT", {"n": number})
    aggregate(kinesis, 5)
    process = start({"lone": {"transform": {}, "to": {"opensearch": {"url": opensearch.url, "index": "transformed"}}}})
    start_function(DROPS_EVEN_NUMBERS, process.runtime_api)
    eventually(lambda: 5 in numbers(opensearch, "transformed"), what="the next document")
    assert numbers(opensearch, "transformed") == [1, 3, 5]


@pytest.mark.nightly
def test_a_worker_that_lost_its_lease_overwrites_nothing(kinesis, make_stream, start_pipe, opensearch):
    """It is frozen with a batch to repeat, and wakes after another worker has gone on."""
    stream, is_down = make_stream(), threading.Event()
    opensearch.request(stream, "PUT")
    is_down.set()
    proxy = StandIn(lambda request: (503, {}, "") if is_down.is_set() else (200, {}, bulk(opensearch, request)))
    with contextlib.closing(proxy):
        manifest = manifests({stream: {"to": {"opensearch": {"url": proxy.url, "index": stream, "upsert": {"key": ["id"]}}}}})
        put(kinesis, stream, {"id": 1, "n": 1})
        frozen = start_pipe(manifest)
        frozen.wait_for("503")
        frozen.process.send_signal(signal.SIGSTOP)
        is_down.clear()
        start_pipe(manifest)
        eventually(lambda: numbers(opensearch, stream) == [1], what="the first version")
        put(kinesis, stream, {"id": 1, "n": 2})
        eventually(lambda: numbers(opensearch, stream) == [2], what="the second version")
        frozen.process.send_signal(signal.SIGCONT)
        wait_until_stable(lambda: len(proxy.requests), seconds=5)
    assert numbers(opensearch, stream) == [2]
