"""A full server throttles. It stores nothing that it has throttled, and nothing twice."""

import base64
import contextlib
import json
import os
import socket
import subprocess
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import kinesis as k
from harness.console import Console
from harness.load import Connection, Refused
from harness.server import REGION, Server, binary
from harness.traffic import THROTTLED, Producer, spread
from harness.wire import JSON_TYPE, Wire

MIB = 1 << 20
#: What a put counts beside its body.
OVERHEAD = 4096


def metric(server: Server, series: str) -> float:
    return next(float(line.split()[-1]) for line in server.metrics().splitlines() if line.startswith(series + " "))


def create(server: Server, shards: int) -> str:
    kinesis, name = k.client(server), k.unique_name()
    kinesis.create_stream(StreamName=name, ShardCount=shards)
    k.wait_active(kinesis, name)
    return name


def begin_request(server: Server, action: str, length: int, body: bytes = b"") -> socket.socket:
    headers = {"Host": "localhost", "Content-Length": length, **Wire(server).headers(action, JSON_TYPE)}
    connection = socket.create_connection(("127.0.0.1", server.port))
    connection.sendall(
        ("POST / HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in headers.items()) + "\r\n").encode() + body
    )
    return connection


def stalled_put(server: Server, length: int) -> socket.socket:
    """A put whose body does not arrive."""
    return begin_request(server, "PutRecords", length)


def test_consumers_that_do_not_receive_their_responses_stop_no_other():
    with Server("--memory-limit=256MiB") as server, contextlib.ExitStack() as stack:
        name, kinesis = create(server, 1), k.client(server)
        for _ in range(3):
            kinesis.put_records(StreamName=name, Records=[{"PartitionKey": "key", "Data": bytes(10_000)}] * 400)
        where = {"StreamName": name, "ShardId": "shardId-000000000000", "ShardIteratorType": "TRIM_HORIZON"}
        iterator = kinesis.get_shard_iterator(**where)["ShardIterator"]
        body = json.dumps({"ShardIterator": iterator}).encode()
        for _ in range(12):
            stalled = stack.enter_context(begin_request(server, "GetRecords", len(body), body))
            assert stalled.recv(12) == b"HTTP/1.1 200"
        assert 0 < len(Wire(server).json("GetRecords", {"ShardIterator": iterator}).json()["Records"]) < 1_000


def test_the_load_generator_repeats_a_throttled_read():
    env = os.environ | {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": REGION}
    flags = ["--shards=1", "--keep", "--fill=0", "--consumers=1", "--rounds=2", "--decode", "--output=json"]
    with Server(limits=True) as server:
        kinesis, name = k.client(server), k.unique_name()
        kinesis.create_stream(StreamName=name, ShardCount=1, MaxRecordSizeInKiB=10240)
        k.wait_active(kinesis, name)
        # The first round exceeds the read limit of the shard for some seconds.
        kinesis.put_record(StreamName=name, PartitionKey="key", Data=bytes(8 * MIB))
        command = [f"{binary()}-bench", "get-records", "--endpoint-url", server.endpoint, "--stream", name, *flags]
        report = json.loads(subprocess.run(command, env=env, stdout=subprocess.PIPE, timeout=60).stdout)
        assert (report["records"], list(report["errors"])) == (2, [THROTTLED])


def test_a_full_gateway_throttles_new_puts_but_not_the_retry_of_a_stored_one():
    with Server("--max-inflight-bytes=1MiB") as server, ThreadPoolExecutor(1) as thread:
        name, wire, ids = create(server, 1), Wire(server), {"stored": uuid.uuid4(), "throttled": uuid.uuid4()}

        def put(data: str, attempt: int):
            body = {"StreamName": name, "PartitionKey": "key", "Data": base64.b64encode(data.encode()).decode()}
            return wire.json(
                "PutRecord", body, **{"amz-sdk-invocation-id": str(ids[data]), "amz-sdk-request": f"attempt={attempt}"}
            )

        first, connection = put("stored", 1).json(), Connection(server)
        with stalled_put(server, MIB - OVERHEAD), stalled_put(server, MIB - OVERHEAD):
            # The server reads both heads meanwhile. A put that overtook one would take its room.
            assert wire.json("ListStreams", {}).status == 200
            k.eventually(lambda: wire.json("PutRecords", {}).error[1] == THROTTLED, seconds=5)
            assert [put("throttled", attempt).error[:2] for attempt in (1, 2)] == [(400, THROTTLED)] * 2
            # The connection stays usable, although the server has not decoded the body.
            with pytest.raises(Refused, match=THROTTLED):
                connection.call("PutRecords", {"StreamName": name, "Records": [{"PartitionKey": "key", "Data": bytes(500_000)}]})
            retry = thread.submit(put, "stored", 2)
            time.sleep(0.2)
        assert retry.result().json() == first
        assert put("throttled", 3).json() == put("throttled", 4).json()
        assert connection.call("ListShards", {"StreamName": name})["Shards"]
        assert [it["Data"] for it in k.read_all(k.client(server), name, first["ShardId"])] == [b"stored", b"throttled"]
        assert metric(server, 'anabranch_overload_throttled_requests_total{cause="memory"}') == 4


def test_appends_beyond_the_budget_are_throttled_in_the_order_of_their_keys():
    """The budget takes about 50 appends, and a call has 80."""
    with Server("--max-inflight-bytes=256KiB") as server:
        name, kinesis = create(server, 80), k.client(server)
        records = [{"PartitionKey": f"key-{it % 400}", "Data": b"%d" % it} for it in range(500)]
        results = kinesis.put_records(StreamName=name, Records=records)["Records"]
        errors = [it.get("ErrorCode") for it in results]
        assert set(errors) == {None, THROTTLED}
        assert errors[:100] == errors[400:]
        stored = sorted(it["Data"] for shard in k.read_stream(kinesis, name).values() for it in shard)
        assert stored == sorted(it["Data"] for it, error in zip(records, errors, strict=True) if not error)
        assert metric(server, 'anabranch_overload_throttled_records_total{cause="memory"}') == errors.count(THROTTLED)
        assert " WARN " not in server.log().partition("stream is active")[2]


@pytest.mark.nightly
def test_tokens_stay_within_their_budget_and_expire_on_idle_shards():
    with Server("--memory-limit=16Mi") as server, ThreadPoolExecutor(4) as threads:
        name, wire, keys = create(server, 64), Wire(server), spread()
        body = json.dumps({"StreamName": name, "Records": [{**keys(it), "Data": ""} for it in range(64)]})

        def put(invocation: uuid.UUID, attempt: int = 1) -> list[dict]:
            headers = {"amz-sdk-invocation-id": str(invocation), "amz-sdk-request": f"attempt={attempt}"}
            return wire.json("PutRecords", body, **headers).json()["Records"]

        def load() -> set[str | None]:
            return {it.get("ErrorCode") for results in threads.map(put, [uuid.uuid4() for _ in range(16)]) for it in results}

        k.eventually(lambda: THROTTLED in load(), seconds=180)
        time.sleep(2)
        first, began = put(invocation := uuid.uuid4()), time.monotonic()
        while time.monotonic() < began + 15:
            assert load() <= {None, THROTTLED}
        assert put(invocation, 2) == first
        assert metric(server, 'anabranch_overload_throttled_records_total{cause="tokens"}') > 0
        assert MIB < metric(server, "anabranch_retry_window_bytes") < 2.5 * MIB
        # Only tokens of at least 20 seconds are evicted, and a quick machine has none yet.
        k.eventually(lambda: load() and metric(server, "anabranch_retry_window_seconds") < 120, what="a shorter window")
        assert 20 <= metric(server, "anabranch_retry_window_seconds") < 120
        k.eventually(lambda: metric(server, "anabranch_retry_window_bytes") == 0, seconds=150)
        assert metric(server, "anabranch_retry_window_seconds") == 120


@pytest.mark.nightly
def test_a_full_server_splits_no_shard_and_says_so(tmp_path):
    spec = {"shards": 1, "shardLimits": {"writeRecordsPerSecond": 20}, "autoscaling": {"minShards": 1, "maxShards": 8}}
    manifest = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": {"name": "full"}, "spec": spec}
    (tmp_path / "full.yaml").write_text(json.dumps(manifest))
    with Server(f"--manifests={tmp_path}", "--max-inflight-bytes=1MiB", limits=True) as server, contextlib.ExitStack() as stack:
        kinesis = k.client(server)
        stalled = stack.enter_context(stalled_put(server, MIB * 3 // 4))

        def overload(seconds: int) -> None:
            for _ in range(2 * seconds):
                time.sleep(0.5)
                assert Wire(server).json("PutRecords", bytes(MIB * 3 // 2)).error[1] == THROTTLED

        overload(5)
        with Producer(kinesis, "full", 60, keys=spread()) as producer:
            overload(25)
            status = Console(server).call("DescribeStreamStatus", StreamName="full")
            assert producer.throttled > 0 and len(k.open_shards(kinesis, "full")) == 1
            assert status["Autoscaling"]["Limited"].startswith("the server is overloaded, and more shards do not help")
            assert "The process is overloaded" in json.dumps(status)
            assert server.log().count("server overloaded") == 1
            stalled.close()
            k.eventually(lambda: len(k.open_shards(kinesis, "full")) > 1, what="the full shard is split")
