"""Each alert that a single server can raise fires when its condition is caused."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pipes.stand_ins import StandIn, put

import pytest

from alerts.monitor import Monitor
from api.python.test_overload import metric
from durability.test_disk_full import small_disk  # noqa: F401 - a fixture
from harness import kinesis as k
from harness.bucket_proxy import BucketProxy, Fault
from harness.clock import Clock, needs_faketime
from harness.damage import overwrite
from harness.load import Connection
from harness.server import ACCOUNT_ID, Server, free_port
from harness.traffic import Producer, spread

STREAM = "orders"
SHARD = "shardId-000000000000"
MIB = 2**20


def manifest(kind: str, name: str, **spec) -> dict:
    return {"apiVersion": "anabranch.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}


ORDERS = manifest("DataStream", STREAM, shards=1)


@pytest.fixture
def stack():
    with ExitStack() as entered:
        yield entered


@pytest.fixture
def clock(tmp_path) -> Clock:
    return Clock(tmp_path / "clock")


@pytest.fixture
def start(stack, tmp_path_factory):
    """Starts a server with manifests, one of which is that of `STREAM`."""

    def start_server(manifests: list[dict], *flags: str, **options) -> Server:
        folder = tmp_path_factory.mktemp("manifests")
        (folder / "all.yaml").write_text("\n---\n".join(map(json.dumps, manifests)))
        server = stack.enter_context(Server(f"--manifests={folder}", *flags, **options))
        stack.callback(lambda: print(server.log_tail(15)))
        k.wait_active(k.client(server), STREAM)
        return server

    return start_server


def monitor(server: Server, **options) -> Monitor:
    return Monitor({"anabranch": server.admin}, **options)


def until_exported(server: Server, *texts: str) -> None:
    """An alert that is silent only for lack of its series proves nothing."""
    k.eventually(lambda: all(text in server.metrics() for text in texts), pause=1, what=f"{texts} in the metrics")


def restart_at(server: Server, clock: Clock, offset: str) -> None:
    server.stop()
    clock.set(offset)
    server.start()


def add_consumer(server: Server, name: str, checkpoint: str) -> None:
    """The lease table of an application with the KCL that has stopped."""
    dynamodb = k.client(server, "dynamodb")
    dynamodb.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    lease = {"leaseKey": {"S": f"{ACCOUNT_ID}:{STREAM}:1:{SHARD}"}, "checkpoint": {"S": checkpoint}}
    dynamodb.put_item(TableName=name, Item=lease)


def queue_arn(server: Server) -> str:
    until_exported(server, "anabranch_queue_limit_reached{")
    (queue,) = k.client(server).list_queues()["QueueSummaries"]
    return queue["QueueARN"]


def test_more_records_than_the_shards_accept(start):
    autoscaling = {"minShards": 1, "maxShards": 2}
    stream = manifest("DataStream", STREAM, shards=1, shardLimits={"writeRecordsPerSecond": 50}, autoscaling=autoscaling)
    server = start([stream], limits=True)

    def keys(number: int) -> dict[str, str]:
        return {"PartitionKey": "hot" if number % 2 else str(number)}

    with (
        Producer(k.client(server), STREAM, 10, keys=keys) as producer,
        monitor(server).raises("AnabranchThrottling", "AnabranchHotKey", "AnabranchScalingLimited"),
    ):
        producer.rate = 400


def test_more_appends_than_the_memory_holds(start):
    """The memory is enough for calls to about 50 shards."""
    server = start([manifest("DataStream", STREAM, shards=80)], "--max-inflight-bytes=256KiB")
    with (
        Producer(k.client(server), STREAM, 2, keys=spread(), interval=1) as producer,
        monitor(server).raises("AnabranchOverloaded"),
    ):
        producer.rate = 400


@needs_faketime
def test_records_that_nobody_processes_grow_old_and_expire(start, clock, stack):
    target = stack.enter_context(closing(StandIn(lambda _: (503, {}, "unavailable"))))
    pipe = manifest("Pipe", "hook", stream=STREAM, to={"http": {"url": target.url}})
    queue = manifest("Queue", "work", stream=STREAM)
    server = start([ORDERS, pipe, queue], "--trust-clock", "--retention-interval=1s", env=clock.environment())
    add_consumer(server, "billing", "TRIM_HORIZON")
    add_consumer(server, "without-checkpoint", "LATEST")
    until_exported(server, 'consumer="without-checkpoint"', "anabranch_queue_expiry_seconds{", "anabranch_pipe_ready{")

    with monitor(server).raises("AnabranchPipeNotReady", "AnabranchConsumerLagUnknown"):
        put(k.client(server), STREAM, "first", "second")
    with monitor(server).raises("AnabranchConsumerLag", "AnabranchRecordsExpire", "AnabranchQueueBacklogExpiring"):
        restart_at(server, clock, "+21h")
    with monitor(server).raises("AnabranchPipeRecordsExpired", "AnabranchQueueRecordsExpired"):
        restart_at(server, clock, "+25h")


@needs_faketime
def test_a_consumer_reads_old_records(start, clock):
    server = start([ORDERS], env=clock.environment())
    kinesis = k.client(server)
    put(kinesis, STREAM, "first", "second")

    def read_first() -> None:
        kinesis.get_records(ShardIterator=k.iterator(kinesis, STREAM), Limit=1)

    with monitor(server, before_scrape=read_first).raises("AnabranchIteratorAge"):
        restart_at(server, clock, "+1h")


def test_a_target_and_a_worker_fail_on_a_record(start, stack):
    target = stack.enter_context(closing(StandIn(lambda request: (400 if b"bad" in request.body else 200, {}, ""))))
    pipe = manifest("Pipe", "hook", stream=STREAM, retry={"attempts": 1}, to={"webhook": {"url": target.url}})
    server = start([ORDERS, pipe, manifest("Queue", "work", stream=STREAM, deadLetters={"maxReceiveCount": 1})])
    kinesis = k.client(server)
    arn = queue_arn(server)

    def receive() -> None:
        kinesis.receive_queue_records(QueueARN=arn, VisibilityTimeoutSeconds=0, WaitTimeSeconds=1)

    with monitor(server, before_scrape=receive).raises("AnabranchPipeDeadLetters", "AnabranchQueueDeadLetters"):
        put(kinesis, STREAM, "good", "bad")


def test_workers_acknowledge_nothing(start):
    in_flight_max = 120_000
    workers = 8
    server = start([ORDERS, manifest("Queue", "work", stream=STREAM, visibilityTimeout="1h")])
    arn = queue_arn(server)

    def put_and_receive(count: int) -> None:
        with closing(Connection(server)) as connection:
            for _ in range(count // 500):
                connection.call("PutRecords", {"StreamName": STREAM, "Records": [{"PartitionKey": "k", "Data": b"x"}] * 500})
            while connection.call("ReceiveQueueRecords", {"QueueARN": arn, "Limit": 10, "WaitTimeSeconds": 5})["QueueRecords"]:
                pass

    with monitor(server).raises("AnabranchQueueLimitReached"), ThreadPoolExecutor(workers) as pool:
        list(pool.map(put_and_receive, [in_flight_max // workers] * workers))


@needs_faketime
def test_the_source_of_a_mirror_is_away(start, clock):
    source = start([ORDERS])
    origin = {"arn": k.stream_arn(STREAM), "endpoint": source.endpoint}
    keys = {"AWS_ACCESS_KEY_ID": "any", "AWS_SECRET_ACCESS_KEY": "any"}
    mirror = manifest("Pipe", "mirror", source=origin, to={"stream": {"name": STREAM}})
    server = start([ORDERS, mirror], env=clock.environment() | keys)
    until_exported(server, "anabranch_mirror_lag_seconds{")
    with monitor(server).raises("AnabranchMirrorLag"):
        source.kill()
        restart_at(server, clock, "+10m")


def test_a_mirror_does_not_know_the_position_of_an_application(start):
    source = start([ORDERS])
    tables = k.client(source, "dynamodb")
    key = {"AttributeName": "leaseKey"}
    tables.create_table(
        TableName="billing",
        KeySchema=[key | {"KeyType": "HASH"}],
        AttributeDefinitions=[key | {"AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    origin = {"arn": k.stream_arn(STREAM), "endpoint": source.endpoint}
    keys = {"AWS_ACCESS_KEY_ID": "any", "AWS_SECRET_ACCESS_KEY": "any"}
    server = start([ORDERS, manifest("Pipe", "mirror", source=origin, to={"stream": {"name": STREAM}})], env=keys)
    until_exported(server, "anabranch_mirror_unknown_positions{")
    with monitor(server).raises("AnabranchMirrorPositions"):
        shard = k.client(source).put_record(StreamName=STREAM, PartitionKey="key", Data=b"data")["ShardId"]
        lease = {"leaseKey": {"S": shard}, "checkpoint": {"S": "LATEST"}, "leaseCounter": {"N": "0"}}
        tables.put_item(TableName="billing", Item=lease)


@needs_faketime
def test_the_clock_jumps(start, clock):
    server = start([ORDERS], "--retention-interval=1s", env=clock.environment())
    with monitor(server).raises("AnabranchClockWrong"):
        clock.set("+2h")


def test_the_disk_fills(small_disk, start):  # noqa: F811
    subprocess.run(["mount", "-o", "remount,size=1g", small_disk], check=True)
    server = start([ORDERS], "--reserve-bytes=128MiB", data_dir=small_disk / "data")

    def fill() -> None:
        record = {"PartitionKey": "k", "Data": os.urandom(MIB // 2)}
        with closing(Connection(server)) as connection:
            while metric(server, "anabranch_store_room_bytes") > 140 * MIB:
                assert not connection.call("PutRecords", {"StreamName": STREAM, "Records": [record] * 8})["FailedRecordCount"]

    with Producer(k.client(server), STREAM, 2):
        with monitor(server).raises("AnabranchDiskFilling"):
            fill()
        with monitor(server).raises("AnabranchStorageLow", "AnabranchPutsFailing"):
            (small_disk / "other").write_bytes(bytes(shutil.disk_usage(small_disk).free - 16 * MIB))


def test_the_disk_changes_a_record(start):
    server = start([ORDERS], "--scrub-interval=1s")
    for data in ("intact", "last"):
        put(k.client(server), STREAM, data)
    with monitor(server).raises("AnabranchDiskCorruption"):
        server.stop()
        overwrite(server, b"intact", b"broken")
        server.start()


@needs_faketime
def test_the_bucket_denies_more_and_more(start, clock, stack, minio):
    proxy = stack.enter_context(BucketProxy(minio.endpoint))
    flags = (f"--object-store={minio.url(k.unique_name())}", "--backup-interval=1s", "--restore-window=5s")
    server = start([ORDERS], *flags, "--local-retention=1m", env=clock.environment() | minio.env(proxy.endpoint))

    with Producer(k.client(server), STREAM, 2):
        with monitor(server).raises("AnabranchBucketGrowing"):
            proxy.fault = lambda request: Fault.DENY if request.kind == "DELETE" else None
        with monitor(server).raises("AnabranchBackupUnchecked"):
            proxy.fault = lambda request: Fault.DENY if request.kind in ("DELETE", "GET") else None
        with monitor(server).raises("AnabranchBackupBehind"):
            proxy.fault = lambda _: Fault.DENY
        with monitor(server).raises("AnabranchTieringFailing"):
            clock.set("+5m")


@needs_faketime
def test_a_certificate_is_not_renewed(start, clock, tmp_path):
    certificate = tmp_path / "server.pem"
    key = tmp_path / "server.key"

    def issue(days_ago: int) -> None:
        clock.set(f"-{days_ago}d")
        request = ["openssl", "req", "-x509", "-days", "90", "-subj", "/CN=localhost", "-out", certificate]
        new_key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", key]
        subprocess.run([*request, *new_key], env=os.environ | clock.environment(), check=True, capture_output=True)

    issue(days_ago=60)
    server = start([ORDERS], f"--tls-listen=127.0.0.1:{free_port()}", f"--tls-cert={certificate}", f"--tls-key={key}")
    with monitor(server).raises("AnabranchCertificateExpiring"):
        issue(days_ago=80)
