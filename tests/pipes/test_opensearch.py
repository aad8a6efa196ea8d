"""Documents in a real OpenSearch: each record is there once, and a record that does not fit is named."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pipes.programs import OpenSearch
from pipes.stand_ins import dead_letters_to, manifests, put, reasons

import pytest

from harness.kinesis import eventually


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
    put(kinesis, stream, *versions, *({"order": {"id": key}, "op": "delete"} for key in (2, 3)), {"total": 5})
    upsert = {"key": ["order.id"], "deleteWhen": [{"data": {"op": ["delete"]}}]}
    to = {"opensearch": {"url": opensearch.url, "index": stream, "upsert": upsert}}
    start_pipe(manifests({stream: {"to": to, **dead_letters_to(failed)}}))
    eventually(lambda: len(reasons(kinesis, failed)) == 2, what="two dead letters")
    eventually(lambda: documents(opensearch, stream) == {(stream, "1"): versions[-1]}, what="the last version")
    assert sorted(it.split()[0] for it in reasons(kinesis, failed)) == ["mapper_parsing_exception:", "the"]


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
    process.wait_for("index_closed_exception")
    opensearch.request(f"{closed}/_open", "POST")
    eventually(lambda: [index for index, _ in documents(opensearch, stream)] == [closed], what="the first document")
    opensearch.request(f"{blocked}/_settings", "PUT", {"index.blocks.write": False})
    eventually(lambda: sorted(index for index, _ in documents(opensearch, stream)) == [closed, blocked], what="both documents")
    assert reasons(kinesis, failed) == []
