"""The files that an earlier worker was writing: no record in them is lost, written again or dead-lettered."""

from __future__ import annotations

import contextlib
import json
import re
import threading
from collections.abc import Iterator
from datetime import UTC, datetime
from pipes.deliveries import Delivery
from pipes.programs import Store
from pipes.redshift import Redshift
from pipes.stand_ins import Request, StandIn, forward
from pipes.test_formats import LEASE, SHARD, stored
from pipes.test_formats import store as write_state

import boto3
import pytest

from harness.kinesis import eventually, read_all, wait_active
from harness.waiting import wait_until_stable

NAME = "20260131T120000Z-0000abcd"
LINES = {"compression": "None", "partitionBy": ["kind"]}


@pytest.fixture
def store() -> Iterator[Store]:
    with Store() as running:
        yield running


@pytest.fixture
def delivery(kinesis, make_stream, start_pipe) -> Delivery:
    return Delivery(kinesis, make_stream, start_pipe)


def plan_up_to_now(server, delivery: Delivery, name: str = NAME, **members) -> None:
    """Without `paths`, it is an unversioned plan."""
    end = read_all(delivery.kinesis, delivery.stream, SHARD, at_least=1)[-1]["SequenceNumber"]
    plan = {"name": name, "ends": {SHARD: end}, **members}
    write_state(server, {f"lease/{delivery.stream}": LEASE, f"file/{delivery.stream}": plan})


def name_of_now() -> str:
    return f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}-0000abcd"


def write_file(store: Store, delivery: Delivery, *ids: int) -> None:
    keys = {"aws_access_key_id": "access", "aws_secret_access_key": "secret"}
    client = boto3.client("s3", endpoint_url=f"http://127.0.0.1:{store.port}", region_name="us-east-1", **keys)
    lines = "".join(json.dumps({"id": it, "kind": "a"}) + "\n" for it in ids)
    client.put_object(Bucket="records", Key=f"{delivery.name}/kind=a/{delivery.stream}-{NAME}.json", Body=lines)


def ids(store: Store) -> list[int]:
    files = (store.folder / "records").rglob("*.json")
    return sorted(json.loads(line)["id"] for it in files for line in it.read_text().splitlines())


def write_only(store: Store, *dropped_headers: str) -> StandIn:
    """The store for a user with `s3:PutObject` alone. Its signatures stay valid, unless a header is dropped."""

    def answer(request: Request):
        if request.method != "PUT":
            return 403, {}, ""
        if any(it in request.headers for it in dropped_headers):
            path = store.folder / request.path.lstrip("/").replace("%3D", "=")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(request.body)
            return 200, {"etag": '"1"'}, ""
        return forward(request, store.port)

    return StandIn(answer)


@pytest.mark.parametrize("members", [{"paths": 2, "records": 3}, {}], ids=["current", "unversioned"])
def test_a_write_only_bucket_keeps_a_file_with_expired_records(server, store, delivery, members):
    """The file has the record 1, which the stream no longer has. The file of the other folder is missing."""
    delivery.put([{"id": 2, "kind": "a"}, {"id": 3, "kind": "b"}])
    plan_up_to_now(server, delivery, **members)
    write_file(store, delivery, 1, 2)
    delivery.put([{"id": 4, "kind": "a"}])
    with contextlib.closing(write_only(store)) as bucket:
        delivery.start_files(store, LINES | {"endpoint": bucket.url})
        eventually(lambda: 4 in ids(store), what="the record after the plan")
    assert ids(store) == [1, 2, 3, 4]


def test_a_write_only_store_that_ignores_conditions_stops_the_pipe_before_a_loss(server, store, delivery):
    delivery.put([{"id": 2, "kind": "a"}])
    plan_up_to_now(server, delivery, paths=2, records=2)
    write_file(store, delivery, 1, 2)
    with contextlib.closing(write_only(store, "if-none-match")) as bucket:
        delivery.start_files(store, LINES | {"endpoint": bucket.url}).wait_for("allow s3:GetObject", seconds=20)
    assert ids(store) == [1, 2]


def test_a_record_in_a_written_file_is_not_rejected_by_newer_rules(server, store, delivery):
    """The worker of the unversioned plan has cut 19.99 to 19. The record of the other folder is in no file, so it is rejected."""
    delivery.put([{"id": 19.99, "kind": "a"}, {"id": 1.5, "kind": "b"}])
    plan_up_to_now(server, delivery)
    path = store.folder / "records" / delivery.name / "kind=a" / f"{delivery.stream}-{NAME}.parquet"
    path.parent.mkdir(parents=True)
    path.write_bytes(b"written")
    delivery.put([{"id": 3, "kind": "c"}])
    delivery.start_files(store, {"format": "Parquet", "columns": {"id": "bigint"}, "partitionBy": ["kind"]})
    eventually(lambda: len(delivery.files()) == 2, what="the file after the plan")
    assert [json.loads(data)["id"] for data, _ in delivery.rejected()] == [1.5]
    assert path.read_bytes() == b"written"


def test_a_record_in_a_loaded_file_is_not_rejected_by_newer_rules(server, store, delivery, postgres):
    delivery.put([{"id": 19.99}])
    plan_up_to_now(server, delivery)
    postgres.query(f"CREATE TABLE {delivery.name} (id int); INSERT INTO {delivery.name} VALUES (20)")
    postgres.query("CREATE TABLE IF NOT EXISTS anabranch_files (pipe varchar(64) NOT NULL, file varchar(1024) NOT NULL)")
    postgres.query(
        f"INSERT INTO anabranch_files VALUES ('{delivery.stream}', '{delivery.name}/{delivery.stream}-{NAME}.json.gz')"
    )
    delivery.put([{"id": 3}])
    url = f"postgresql://postgres@127.0.0.1:{Redshift(postgres.port, store.folder).port}/postgres"
    role = "arn:aws:iam::1:role/load"
    delivery.start({"redshift": {"url": url, "table": delivery.name, "iamRole": role, "staging": delivery.location(store)}})
    eventually(lambda: postgres.query(f"SELECT id FROM {delivery.name} ORDER BY id") == [(3,), (20,)], what="the next row")
    assert delivery.rejected() == []


def test_a_merged_shard_that_began_early_stays_in_its_unversioned_plan(server, kinesis, store, delivery):
    """Its worker knew only one parent of the merged shard, because the other is younger than its list of shards."""
    stream, shard = delivery.stream, lambda number: f"shardId-{number:012}"

    def split(number: int, at: int) -> None:
        kinesis.split_shard(StreamName=stream, ShardToSplit=shard(number), NewStartingHashKey=str(at))
        wait_active(kinesis, stream)

    split(0, 2**127)
    split(2, 2**127 + 2**126)
    kinesis.merge_shards(StreamName=stream, ShardToMerge=shard(1), AdjacentShardToMerge=shard(3))
    wait_active(kinesis, stream)
    put = lambda it: kinesis.put_record(  # noqa: E731
        StreamName=stream, PartitionKey="k", ExplicitHashKey="0", Data=json.dumps({"id": it, "kind": "a"})
    )
    planned = put(1)
    assert planned["ShardId"] == shard(5)
    summary = kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]
    prefix = f"{summary['StreamARN'].split(':')[4]}:{stream}:{int(summary['StreamCreationTimestamp'].timestamp())}"
    entries = {f"lease/{stream}": LEASE, f"file/{stream}": {"name": NAME, "ends": {shard(5): planned["SequenceNumber"]}}}
    for number, checkpoint in {0: "SHARD_END", 1: "SHARD_END", 2: "TRIM_HORIZON"}.items():
        key = f"{prefix}:{shard(number)}"
        position = {"application": stream, "key": key, "owner": "w", "checkpoint": checkpoint, "renewal": checkpoint}
        entries[f"position/{stream}/{key}"] = position
    write_state(server, entries)
    write_file(store, delivery, 1)
    put(2)
    delivery.start_files(store, LINES)
    eventually(lambda: 2 in ids(store), what="the record after the plan")
    assert wait_until_stable(lambda: ids(store), seconds=0.5) == [1, 2]


DAYS = ["2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"]
FIRST_DAY_OF_ALL = f"""
import base64, json

def handler(event, context):
    def result(it):
        data = json.loads(base64.b64decode(it["data"])) | ({{"created": "{DAYS[0]}"}} if MOVES else {{}})
        return {{**it, "result": "Ok", "data": base64.b64encode(json.dumps(data).encode()).decode()}}
    return {{"records": [result(it) for it in event["records"]]}}
"""


@contextlib.contextmanager
def half_written(store: Store, delivery: Delivery, started=lambda _: None, can_read: bool = True, **spec) -> Iterator[dict]:
    """The store has taken the file of the first day, and refused that of the second. Yields the settings of the stopped pipe."""
    is_repaired = threading.Event()

    def answer(request: Request):
        is_denied = "=02" in request.path.replace("%3D", "=") and not is_repaired.is_set()
        return (403, {}, "") if is_denied or not (can_read or request.method == "PUT") else forward(request, store.port)

    delivery.put([{"id": it, "created": DAYS[it % 2], "updated": DAYS[it // 2]} for it in range(4)])
    with contextlib.closing(StandIn(answer)) as bucket:
        settings = {"compression": "None", "endpoint": bucket.url, "partitionByTime": {"field": "created", "period": "Day"}}
        process = delivery.start_files(store, settings, **spec)
        started(process)
        eventually(lambda: ids(store) == [0, 2], seconds=30, what="the file of the first day")
        process.stop()
        is_repaired.set()
        yield settings


@pytest.mark.parametrize(
    "change",
    [
        {"partitionByTime": {"field": "updated", "period": "Day"}},
        pytest.param({"format": "Raw"}, marks=pytest.mark.nightly),
        pytest.param({"partitionByTime": None}, marks=pytest.mark.nightly),
    ],
    ids=["field", "format", "folders"],
)
def test_changed_settings_lose_and_repeat_no_record_of_a_half_written_batch(server, store, delivery, change):
    with half_written(store, delivery) as settings:
        delivery.start_files(store, settings | change)
        eventually(lambda: stored(server, f"file/{delivery.stream}") is None, what="the end of the batch")
    found = re.findall(rb'"id": ?(\d)', b"".join(it.read_bytes() for it in delivery.files()))
    assert sorted(map(int, found)) == [0, 1, 2, 3]


@pytest.mark.nightly
def test_changed_settings_stop_a_pipe_that_cannot_look_for_its_files(store, delivery):
    with half_written(store, delivery, can_read=False) as settings:
        changed = delivery.start_files(store, settings | {"partitionByTime": {"field": "updated", "period": "Day"}})
        changed.wait_for("may have been written with the former settings")
        changed.stop()
        delivery.start_files(store, settings)
        eventually(lambda: ids(store) == [0, 1, 2, 3], what="the other file")


@pytest.mark.nightly
def test_a_function_that_moves_records_to_a_written_folder_loses_none(store, delivery, start_function):
    def function(moves: bool):
        return lambda process: start_function(f"MOVES = {moves}\n{FIRST_DAY_OF_ALL}", process.runtime_api)

    with half_written(store, delivery, function(False), transform={}) as settings:
        function(True)(delivery.start_files(store, settings, transform={}))
        eventually(lambda: set(ids(store)) == {0, 1, 2, 3}, seconds=30, what="all records")
