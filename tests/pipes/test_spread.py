"""Several processes share the shards of a pipe. The simulation in `dataplane/pipes/engine` has many more faults."""

from __future__ import annotations

import contextlib
import json
import threading
from pipes.programs import Store
from pipes.stand_ins import manifests
from pipes.test_control import anabranch
from pipes.test_formats import listed, stored
from pipes.test_s3 import store  # noqa: F401
from pipes.workers import call

import pytest
from aws_kinesis_agg.aggregator import AggRecord

from harness import kinesis as k
from harness.kinesis import eventually
from harness.waiting import wait_until_stable

KEYS, FILE_RECORDS = 40, 20
#: In each put. Three workers need 30 documents a second, also when a put takes long on a busy machine.
DOCUMENTS = 9


class Pipes:
    """A stream with a steady producer, and two pipes: into PostgreSQL and into files."""

    def __init__(self, server, kinesis, stream: str, postgres, bucket: Store):
        self.server, self.kinesis, self.stream, self.postgres, self.bucket = server, kinesis, stream, postgres, bucket
        self.names = self.rows, self.files = f"{stream}-rows", f"{stream}-files"
        self.table, self.count = stream.replace("-", "_"), 0
        postgres.query(f"CREATE TABLE {self.table} (arrival serial, id int, key int)")
        s3 = {"bucket": "records", "endpoint": f"http://127.0.0.1:{bucket.port}", "credentials": "keys", "format": "Parquet"}
        specs = {
            self.rows: {"stream": stream, "to": {"postgresql": {"url": postgres.url, "table": self.table}}},
            self.files: {"stream": stream, "batch": {"records": FILE_RECORDS, "window": "3s"}, "to": {"s3": s3}},
        }
        self.manifest = manifests(specs, keys={"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"})

    def put(self) -> None:
        """An aggregate of documents with one key."""
        key, aggregate = self.count // DOCUMENTS % KEYS, AggRecord()
        for number in range(self.count, self.count + DOCUMENTS):
            aggregate.add_user_record(str(key), json.dumps({"id": number, "key": key}))
        self.kinesis.put_record(StreamName=self.stream, PartitionKey=str(key), Data=aggregate.get_contents()[2])
        self.count += DOCUMENTS

    @contextlib.contextmanager
    def producing(self):
        is_done = threading.Event()

        def produce() -> None:
            while not is_done.wait(0.1):
                self.put()

        producer = threading.Thread(target=produce)
        producer.start()
        try:
            yield
        finally:
            is_done.set()
            producer.join()

    def workers(self, name: str) -> set[str]:
        """Those that have last stored the positions of the unfinished shards."""
        positions = call(self.server, "ListPipeState", Prefixes=[f"position/{name}/"])["Entries"].values()
        return {it["owner"] for it in positions if it["checkpoint"] != "SHARD_END"}

    def wait_for_workers(self, count: int, *names: str) -> None:
        for name in names or self.names:
            is_settled = lambda name=name: len(self.workers(name)) == count and listed(self.server, name)["State"] == "running"  # noqa: E731
            eventually(is_settled, seconds=90, pause=0.2, what=f"{count} workers for {name}")

    def in_files(self) -> int:
        return (self.bucket.query("SELECT count(*) FROM read_parquet(FILES)") or [(0,)])[0][0]

    def check_each_record_once_and_in_order(self) -> None:
        rows = lambda: self.postgres.query(f"SELECT key, id FROM {self.table} ORDER BY key, arrival")  # noqa: E731
        eventually(lambda: min(len(rows()), self.in_files()) >= self.count, seconds=90, pause=0.5, what="all records")
        assert wait_until_stable(self.in_files, seconds=1) == self.count
        assert self.bucket.query("SELECT count(DISTINCT id) FROM read_parquet(FILES)") == [(self.count,)]
        assert rows() == sorted((number // DOCUMENTS % KEYS, number) for number in range(self.count))


@pytest.fixture
def pipes(server, kinesis, make_stream, postgres, store) -> Pipes:  # noqa: F811
    return Pipes(server, kinesis, make_stream(4), postgres, store)


def test_three_workers_share_two_pipes_through_a_reshard_and_a_kill(server, kinesis, pipes, start_pipe):
    processes = [start_pipe(pipes.manifest) for _ in range(3)]
    with pipes.producing():
        pipes.wait_for_workers(3)
        kinesis.update_shard_count(StreamName=pipes.stream, TargetShardCount=6, ScalingType="UNIFORM_SCALING")
        k.wait_active(kinesis, pipes.stream)
        processes.pop().kill()
        pipes.wait_for_workers(2, pipes.rows)
    pipes.check_each_record_once_and_in_order()
    [(files,)] = pipes.bucket.query("SELECT count(DISTINCT filename) FROM read_parquet(FILES, filename = true)")
    assert pipes.count / files > FILE_RECORDS * 0.7
    eventually(lambda: [(listed(server, it)["Lag"] or {}).get("Records") for it in pipes.names] == [0, 0], what="no lag")


@pytest.mark.nightly
def test_a_record_that_blocks_another_worker_is_shown_and_skipped(server, pipes, start_pipe, postgres):
    for _ in range(2):
        start_pipe(pipes.manifest)
    with pipes.producing():
        # During a hand-over of the whole pipe, its positions have two owners too.
        eventually(lambda: stored(server, f"layout/{pipes.rows}"), seconds=90, what="the layout")
        pipes.wait_for_workers(2, pipes.rows)
    shard = f"shardId-{stored(server, f'layout/{pipes.rows}')['shares'][1]['shards'][0]:012}"
    [keys] = [it["HashKeyRange"] for it in pipes.kinesis.list_shards(StreamName=pipes.stream)["Shards"] if it["ShardId"] == shard]
    for data in (b'{"id": "text"}', b'{"id": -1, "more": 1}'):
        pipes.kinesis.put_record(StreamName=pipes.stream, PartitionKey="k", ExplicitHashKey=keys["StartingHashKey"], Data=data)
    eventually(lambda: f"{shard} is blocked at record" in listed(server, pipes.rows)["State"], what="the record in the status")
    anabranch(server, "pipe", "skip", pipes.rows)
    eventually(lambda: postgres.query(f"SELECT 1 FROM {pipes.table} WHERE id = -1"), what="the record behind it")
    eventually(lambda: listed(server, pipes.rows)["Unmapped"] == "1 value had no column: more", what="its field")
    state = "running, but records were recently discarded"
    eventually(lambda: listed(server, pipes.rows)["State"] == state, what="the skipped record of the other worker")
