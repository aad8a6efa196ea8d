"""Only the target's own confirmation is a delivery, and only a response about a record uses up its attempts."""

from __future__ import annotations

import base64
import json
import re
import time
from pipes import kpl
from pipes.stand_ins import Moto, Request, accept, dead_letters_to, manifests, put, reasons
from pipes.test_connections import KEYS, stand_in  # noqa: F401
from pipes.test_formats import LEASE, store

import cbor2
import pytest
from aws_kinesis_agg.aggregator import AggRecord

from harness.kinesis import eventually
from harness.server import REGION

OUTAGES = [
    (302, {"location": "/sign-in"}, ""),
    (200, {"content-type": "text/html"}, "<html>Sign in</html>"),
    (404, {}, "no route"),
]


def test_a_redirect_a_web_page_and_a_404_are_outages(kinesis, make_stream, start_pipe, stand_in):  # noqa: F811
    stream, failed, pipes, servers = make_stream(), make_stream(), {}, []
    put(kinesis, stream, {"labels": {"a": "b"}})
    for kind, settings in {"http": {}, "webhook": {}, "alertmanager": {}, "opensearch": {"index": "logs"}}.items():
        for outage in OUTAGES:
            server = stand_in(lambda request, left=[outage]: left.pop() if left else accept(request))  # noqa: B006
            to = {kind: {"url": server.url, **settings}}
            pipes[f"{stream}-{len(pipes)}"] = {"stream": stream, "to": to, **dead_letters_to(failed)}
            servers.append(server)
    start_pipe(manifests(pipes))
    eventually(lambda: all(len(it.requests) == 2 for it in servers), what="a second attempt of each pipe")
    assert all(first.path == second.path and second.method == "POST" for first, second in (it.requests for it in servers))
    assert reasons(kinesis, failed) == []


def test_a_request_has_at_most_10_000_records_and_is_halved_if_too_large(kinesis, make_stream, start_pipe, stand_in):  # noqa: F811
    stream, received = make_stream(), []
    aggregate = AggRecord()
    for number in range(12_000):
        aggregate.add_user_record("k", str(number))
    put(kinesis, stream, aggregate.get_contents()[2])

    def answer(request: Request):
        records = request.json()["records"]
        if len(records) > 5_000:
            return 413, {}, ""
        received.extend(int(base64.b64decode(it["data"])) for it in records)
        return 200, {}, "ok"

    server = stand_in(answer)
    start_pipe(manifests({stream: {"to": {"http": {"url": server.url}}, "batch": {"records": 10_000}, "retry": {"attempts": 0}}}))
    eventually(lambda: received == list(range(12_000)), what="all records")
    requests = [it.json() for it in server.requests]
    assert max(len(it["records"]) for it in requests) == 10_000
    assert len({it["requestId"] for it in requests}) == len(requests)


@pytest.mark.core
def test_a_webhook_gets_each_record_in_order_and_no_confirmed_one_again(kinesis, make_stream, start_pipe, stand_in):  # noqa: F811
    stream, failed, statuses = make_stream(), make_stream(), [200, 503, 204, 422]
    put(kinesis, stream, '{"n": 1.10}', "text", "bad", b"\xff\x00")
    server = stand_in(lambda _: (statuses.pop(0) if statuses else 200, {}, ""))
    to = {"webhook": {"urlFrom": {"name": "chat", "key": "url"}}}
    process = start_pipe(manifests({stream: {"to": to, **dead_letters_to(failed)}}, chat={"url": f"{server.url}/hidden\n"}))
    eventually(lambda: len(server.requests) == 5, what="five requests")
    assert [(it.body, it.headers.get_content_type()) for it in server.requests] == [
        (b'{"n": 1.10}', "application/json"),
        (b"text", "text/plain"),
        (b"text", "text/plain"),
        (b"bad", "text/plain"),
        (b"\xff\x00", "application/octet-stream"),
    ]
    keys = [it.headers["idempotency-key"] for it in server.requests]
    assert keys[1] == keys[2] and len(set(keys)) == 4
    assert [it[:3] for it in reasons(kinesis, failed, at_least=1)] == ["422"]
    assert server.requests[0].path == "/hidden" and "hidden" not in process.log()


def test_two_streams_share_an_index_and_each_document_has_its_own_reason(kinesis, make_stream, start_pipe, stand_in):  # noqa: F811
    streams, failed, ids = [make_stream(), make_stream()], make_stream(), []

    def answer(request: Request):
        lines = [json.loads(it) for it in request.body.splitlines()]
        ids.extend(it["create"]["_id"] for it in lines[::2])
        errors = [{"status": 400, "error": {"type": "mapper_parsing_exception", "reason": it["n"]}} for it in lines[1::2]]
        return 200, {}, {"errors": True, "items": [{"create": it} for it in errors]}

    for stream in streams:
        put(kinesis, stream, {"n": f"first of {stream}"}, {"n": f"second of {stream}"})
    to = {"opensearch": {"url": stand_in(answer).url, "index": "logs"}}
    start_pipe(manifests({it: {"to": to, **dead_letters_to(failed)} for it in streams}))
    expected = sorted(f"mapper_parsing_exception: {which} of {it}" for it in streams for which in ("first", "second"))
    eventually(lambda: sorted(reasons(kinesis, failed)) == expected, what="four reasons")
    assert sorted(it.split(":")[1] for it in ids) == sorted(streams * 2)


def test_the_key_of_a_document_can_come_from_the_mapping(kinesis, make_stream, start_pipe, stand_in):  # noqa: F811
    stream, index = make_stream(), stand_in(accept)
    put(kinesis, stream, {"shop": "a:b"}, key="7")
    to = {"opensearch": {"url": index.url, "index": "orders", "upsert": {"key": ["shop", "id"]}}}
    start_pipe(manifests({stream: {"to": to, "mapping": {"id": {"metadata": "PartitionKey"}}}}))
    eventually(lambda: index.requests, what="a request")
    action = rb'{"index":{"_id":"a%3Ab:7","version":\d+,"version_type":"external_gte"}}'
    assert re.fullmatch(action + rb'\n{"shop":"a:b","id":"7"}\n', index.requests[0].body)


def test_a_pipe_with_a_zero_based_lease_keeps_its_short_ids(server, kinesis, make_stream, start_pipe, stand_in):  # noqa: F811
    """A short ID counts only the members of an aggregate that pass the filter."""
    stream, aggregate, index = make_stream(), AggRecord(), stand_in(accept)
    for number in range(4):
        aggregate.add_user_record("k", json.dumps({"n": number}))
    first = kinesis.put_record(StreamName=stream, PartitionKey="k", Data=aggregate.get_contents()[2])
    store(server, {f"lease/{stream}": LEASE})
    to = {"opensearch": {"url": index.url, "index": "logs"}}
    start_pipe(manifests({stream: {"to": to, "filter": [{"data": {"n": [1, 3]}}]}}))
    ids = lambda: [json.loads(line)["create"]["_id"] for it in index.requests for line in it.body.splitlines()[::2]]  # noqa: E731
    eventually(lambda: len(ids()) == 2, what="two documents")
    assert ids() == [f"{first['ShardId']}-{first['SequenceNumber']}{suffix}" for suffix in ("", "-1")]


@pytest.mark.core
def test_a_throttled_copy_keeps_the_order_of_each_key(kinesis, make_stream, start_pipe, stand_in):  # noqa: F811
    """The stand-in throttles any record of a call, as AWS does, and rejects a whole call for one record."""
    stream, failed, copied, throttled = make_stream(), make_stream(), [], set()
    records = [(key, f"{key}{number}".encode()) for number in range(4) for key in "ab"]
    kinesis.put_records(StreamName=stream, Records=[{"PartitionKey": key, "Data": data} for key, data in records])

    def result(data: bytes) -> dict:
        if data in (b"a0", b"b1") and data not in throttled:
            throttled.add(data)
            return {"ErrorCode": "ProvisionedThroughputExceededException", "ErrorMessage": "Rate exceeded"}
        copied.append(data)
        return {"SequenceNumber": "1", "ShardId": "shardId-000000000000"}

    def answer(request: Request):
        data = [it["Data"] for it in cbor2.loads(request.body)["Records"]]
        if b"b2" in data:
            return 400, {}, cbor2.dumps({"__type": "ValidationException", "message": "too large"})
        return 200, {}, cbor2.dumps({"Records": list(map(result, data))})

    server = stand_in(answer)
    to = {"stream": {"name": "copy", "endpoint": server.url, "credentials": "aws"}}
    start_pipe(manifests({stream: {"to": to, **dead_letters_to(failed)}}, aws=KEYS))
    eventually(lambda: {b"a3", b"b3"} <= set(copied), what="the last records")
    first_copies = sorted(dict.fromkeys(copied), key=lambda data: data[:1])
    assert first_copies == [b"a0", b"a1", b"a2", b"a3", b"b0", b"b1", b"b3"]
    assert len(reasons(kinesis, failed, at_least=1)) == 1 and server.requests[0].signer()[1] == REGION


def test_a_retry_puts_only_the_rest_of_an_aggregate(kinesis, make_stream, start_pipe, stand_in):  # noqa: F811
    stream, copied, rejections = make_stream(), [], []
    members = kpl.members(5)
    put(kinesis, stream, "before")
    kpl.put_aggregate(kinesis, stream, members)
    kpl.put_aggregate(kinesis, stream, members[:2])

    def answer(request: Request):
        data = [it["Data"] for it in cbor2.loads(request.body)["Records"]]
        if members[3][1] in data and rejections.count(1) < 3:
            rejections.append(len(data))
            return 400, {}, cbor2.dumps({"__type": "ValidationException", "message": "too large"})
        copied.extend(data)
        return 200, {}, cbor2.dumps({"Records": [{"SequenceNumber": "1", "ShardId": "shardId-000000000000"} for _ in data]})

    to = {"stream": {"name": "copy", "endpoint": stand_in(answer).url, "credentials": "aws"}}
    start_pipe(manifests({stream: {"to": to}}, aws=KEYS))
    expected = [b"before", *(data for _, data in members + members[:2])]
    eventually(lambda: len(copied) >= len(expected), what="all records")
    assert copied == expected


def test_a_response_with_too_few_results_confirms_no_record(kinesis, make_stream, start_pipe, stand_in):  # noqa: F811
    stream, copied, times = make_stream(), [], []
    kinesis.put_records(StreamName=stream, Records=[{"PartitionKey": it, "Data": it} for it in "abc"])

    def answer(request: Request):
        data = [it["Data"] for it in cbor2.loads(request.body)["Records"]]
        times.append(time.monotonic())
        if len(times) <= 2:
            # It leaves out the records that it has not written: first all, then all but the last one.
            data = data[len(data) - len(times) + 1 :]
        copied.extend(data)
        return 200, {}, cbor2.dumps({"Records": [{"SequenceNumber": "1", "ShardId": "shardId-000000000000"} for _ in data]})

    to = {"stream": {"name": "copy", "endpoint": stand_in(answer).url, "credentials": "aws"}}
    start_pipe(manifests({stream: {"to": to}}, aws=KEYS))
    eventually(lambda: len(times) >= 3 and len(copied) >= 3, what="a whole response")
    assert set(copied) == {b"a", b"b", b"c"}
    assert times[1] - times[0] > 0.03


def test_records_are_published_to_sns(kinesis, make_stream, start_pipe, monkeypatch, tmp_path):
    """A standard topic with keys from a Secret, and a FIFO topic with a web identity."""
    stream, failed, texts = make_stream(), make_stream(), ["a & b = ü+", '{"n": 1.10}', "last"]
    put(kinesis, stream, *texts[:2], b"\xff", "x" * 300_000, texts[2])
    with Moto() as moto:
        sns, sqs, queues, pipes = moto.client("sns"), moto.client("sqs"), {}, {}
        for name, settings in {"alerts": {"credentials": "aws", "subject": "Alert"}, "alerts.fifo": {}}.items():
            is_fifo = name.endswith(".fifo")
            topic = sns.create_topic(Name=name, Attributes={"FifoTopic": "true"} if is_fifo else {})["TopicArn"]
            queue = sqs.create_queue(QueueName=name, Attributes={"FifoQueue": "true"} if is_fifo else {})["QueueUrl"]
            sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=topic.replace(":sns:", ":sqs:"))
            to = {"sns": {"topicArn": topic, "endpoint": moto.url, **settings}}
            pipes[f"{stream}-{len(pipes)}"], queues[queue] = {"stream": stream, "to": to, **dead_letters_to(failed)}, []
        (tmp_path / "token").write_text("token")
        monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
        monkeypatch.setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/pipes")
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", moto.url)
        start_pipe(manifests(pipes, aws=KEYS))

        def has_all(queue: str) -> bool:
            for message in sqs.receive_message(QueueUrl=queue, MaxNumberOfMessages=10).get("Messages", []):
                queues[queue].append(json.loads(message["Body"]))
                sqs.delete_message(QueueUrl=queue, ReceiptHandle=message["ReceiptHandle"])
            return [it["Message"] for it in queues[queue]] == texts

        eventually(lambda: all(map(has_all, queues)), what="the messages")
    assert next(iter(queues.values()))[0]["Subject"] == "Alert"
    eventually(lambda: len(reasons(kinesis, failed)) == 4, what="two dead letters of each pipe")
    assert sum("UTF-8" in it for it in reasons(kinesis, failed)) == sum("too long" in it for it in reasons(kinesis, failed)) == 2
