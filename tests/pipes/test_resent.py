"""After a split, the KPL sends the members of a misrouted aggregate again. Readers skip that aggregate, and no other."""

from __future__ import annotations

from collections.abc import Callable
from pipes import kpl
from pipes.stand_ins import manifests
from pipes.test_catalog import apply
from pipes.test_control import anabranch
from pipes.workers import call

import pytest

from harness import kinesis as k
from harness.kinesis import eventually, open_shards, wait_active

MEMBERS = kpl.members(20)
DATA = sorted(data.decode() for _, data in MEMBERS)
#: The members that belong into the shard of the first one, in which their aggregate lands.
OWN = [it for it in MEMBERS if kpl.hash_key(it[0]) >> 127 == kpl.hash_key(MEMBERS[0][0]) >> 127]
OTHERS = [it for it in MEMBERS if it not in OWN]
KPL_AGENT = "KinesisProducerLibrary/1.0.7 | Linux"
#: A result with this shard makes the KPL resend all members.
UNKNOWN_SHARD = "shardId-999999999999"


def entry(members: list[kpl.Member]) -> dict:
    """An aggregate as the KPL puts it."""
    return {"PartitionKey": "a", "ExplicitHashKey": str(kpl.hash_key(members[0][0])), "Data": kpl.pack(members)}


def split(kinesis, stream: str, at: int) -> str:
    before = len(open_shards(kinesis, stream))
    kinesis.split_shard(StreamName=stream, ShardToSplit="shardId-000000000000", NewStartingHashKey=str(at))
    wait_active(kinesis, stream)
    eventually(lambda: len(open_shards(kinesis, stream)) > before, what="the children")
    return stream


@pytest.fixture
def stream(kinesis, make_stream) -> str:
    return split(kinesis, make_stream(), 2**127)


@pytest.fixture
def deliver(kinesis, start_pipe, postgres) -> Callable[[str], list[str]]:
    """Returns the data of all user records that reach an exactly-once target, sorted."""

    def deliver(stream: str) -> list[str]:
        table = stream.replace("-", "_")
        postgres.query(f"CREATE TABLE {table} (key int, round int)")
        starts = [it["HashKeyRange"]["StartingHashKey"] for it in open_shards(kinesis, stream)]
        for start in starts:
            kinesis.put_record(StreamName=stream, PartitionKey="k", ExplicitHashKey=start, Data=b'{"round": -1}')
        start_pipe(manifests({stream: {"to": {"postgresql": {"url": postgres.url, "table": table}}}}))
        eventually(lambda: len(postgres.query(f"SELECT * FROM {table} WHERE round = -1")) == len(starts), what="all shards")
        return sorted('{"key": %d, "round": %d}' % it for it in postgres.query(f"SELECT * FROM {table} WHERE round = 0"))  # noqa: UP031

    return deliver


@pytest.mark.parametrize("members", [OWN + OTHERS, OTHERS + OWN], ids=["one child", "the other child"])
def test_resent_members_arrive_once(kinesis, stream, deliver, members):
    kinesis.put_records(StreamName=stream, Records=[entry(members)])
    kpl.put_by_shard(kinesis, stream, members)
    assert deliver(stream) == DATA


def test_an_aggregate_without_every_sign_of_the_kpl_is_delivered(kinesis, stream, deliver):
    without_hash_key = [{"PartitionKey": "a", "Data": kpl.pack(it)} for it in (OWN + OTHERS, OTHERS + OWN)]
    of_another_library = {**entry(MEMBERS), "PartitionKey": MEMBERS[0][0]}
    routed_by_another_key = {**entry(MEMBERS), "ExplicitHashKey": str(kpl.hash_key(OWN[1][0]))}
    kinesis.put_records(StreamName=stream, Records=[*without_hash_key, of_another_library, routed_by_another_key])
    assert deliver(stream) == sorted(DATA * 4)


def test_an_aggregate_that_has_never_fitted_one_shard_is_delivered(kinesis, make_stream, deliver):
    stream = split(kinesis, make_stream(2), 2**126)
    kinesis.put_records(StreamName=stream, Records=[entry(OWN + OTHERS), entry(OTHERS + OWN)])
    assert deliver(stream) == sorted(DATA * 2)


def test_a_copy_and_a_search_count_what_they_skip(kinesis, server, stream, make_stream):
    copy = make_stream(3)
    kinesis.put_records(StreamName=stream, Records=[entry(MEMBERS)])
    kpl.put_by_shard(kinesis, stream, MEMBERS)
    search = {"StreamName": stream, "PartitionKey": MEMBERS[0][0]}
    pages = [call(server, "SearchRecords", **search)]
    while not pages[-1]["IsAtEnd"]:
        pages.append(call(server, "SearchRecords", **search, Cursor=pages[-1]["Cursor"]))
    assert sum(len(it["Records"]) for it in pages) == 1
    assert sum(it["MisroutedRecords"] for it in pages) == 1

    apply(server, manifests({stream: {"from": "TrimHorizon", "to": {"stream": {"name": copy}}}}))
    eventually(lambda: kpl.read_as_kcl(kinesis, copy) == kpl.by_key(MEMBERS), what="each member once")
    assert f'anabranch_pipe_records_misrouted_total{{pipe="{stream}"}} 20\n' in server.metrics()
    eventually(lambda: "skipped 20 records that the KPL resends" in anabranch(server, "status", stream), what="the note")


def client_with(server, headers: dict[str, str]):
    def set_headers(request, **_):
        for name, value in headers.items():
            request.headers[name] = value

    client = k.client(server)
    client.meta.events.register("before-send", set_headers)
    return client


@pytest.mark.parametrize("agent", [KPL_AGENT, "a-proxy/1.0"])
def test_a_producer_that_resends_what_it_is_told_to_delivers_each_member_once(server, stream, deliver, agent):
    producer = client_with(server, {"User-Agent": agent})
    results = producer.put_records(StreamName=stream, Records=[entry(MEMBERS), entry(OWN)])["Records"]
    assert [it["ShardId"] == UNKNOWN_SHARD for it in results] == [True, False]
    producer.put_records(StreamName=stream, Records=[entry(OTHERS)])
    assert deliver(stream) == DATA


@pytest.mark.parametrize("agent", [KPL_AGENT, "another-library/1.0"])
def test_the_agent_decides_if_the_first_member_has_the_key_of_the_kpl(server, stream, deliver, agent):
    aggregate = entry([("a", b'{"round": 1}'), *MEMBERS])
    [result] = client_with(server, {"User-Agent": agent}).put_records(StreamName=stream, Records=[aggregate])["Records"]
    is_told = result["ShardId"] == UNKNOWN_SHARD
    assert is_told == (agent == KPL_AGENT)
    assert deliver(stream) == ([] if is_told else DATA)


def test_an_aggregate_of_put_record_is_delivered_because_the_kpl_never_calls_it(kinesis, stream, deliver):
    assert kinesis.put_record(StreamName=stream, **entry(MEMBERS))["ShardId"] != UNKNOWN_SHARD
    assert deliver(stream) == DATA


@pytest.mark.parametrize("is_split_first", [True, False], ids=["stored in a child", "stored in the parent"])
def test_a_retry_gets_the_result_of_the_stored_attempt(kinesis, server, make_stream, deliver, is_split_first):
    def put(attempt: int) -> dict:
        headers = {"amz-sdk-invocation-id": stream, "amz-sdk-request": f"attempt={attempt}; max=3"}
        return client_with(server, headers).put_records(StreamName=stream, Records=[entry(MEMBERS)])["Records"][0]

    stream = make_stream()
    if is_split_first:
        split(kinesis, stream, 2**127)
    first = put(1)
    if not is_split_first:
        split(kinesis, stream, 2**127)
    assert put(2) == first
    assert (first["ShardId"] == UNKNOWN_SHARD) == is_split_first
    assert deliver(stream) == ([] if is_split_first else DATA)
