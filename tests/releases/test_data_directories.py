"""Today's binary opens what each release stored, gives the same answers, and continues."""

from __future__ import annotations

import pytest

from harness import kinesis as k
from harness.clock import needs_faketime
from releases.archive import HOUR, FixedClock, assert_kept, releases, since, unpack
from releases.pods import Pods, can_unshare, shard
from releases.stored_pods import AGREED_SHARD, BALLOT
from releases.stored_server import answers, data_of, pipe, plain, stored

pytestmark = needs_faketime


@pytest.mark.parametrize(
    ("kind", "first"),
    [("server", "31664f8"), ("pods", "31664f8"), ("bucket", "cda7e7b"), ("pipes", "f92d422"), ("sites", "5cd5513")],
)
def test_each_release_has_archives(kind, first):
    assert releases(kind) == sorted(since(first))


@pytest.mark.parametrize("release", releases("server"))
def test_a_server_gives_the_same_answers_and_continues_each_stream(release, tmp_path):
    with stored(release, tmp_path) as (server, facts):
        expected, kinesis = facts["answers"], k.client(server)
        identity = (server.data_dir / "FORMAT").read_text().splitlines()[1]
        server.start()
        assert_kept(expected, answers(server, has_tables=facts["hasTables"]))
        assert (server.data_dir / "FORMAT").read_text().splitlines()[1] == identity
        by_old_iterator = kinesis.get_records(ShardIterator=facts["iterator"])["Records"]
        assert_kept(expected["expiring"]["records"]["shardId-000000000000"], plain(by_old_iterator))

        puts = {name: kinesis.put_record(StreamName=name, PartitionKey="key", Data=b"new") for name in expected["streams"]}
        server.restart()
        for name, put in puts.items():
            *old, new = k.read_all(kinesis, name, put["ShardId"])
            assert_kept(expected[name]["records"][put["ShardId"]], plain(old))
            assert (new["Data"], new["SequenceNumber"]) == (b"new", put["SequenceNumber"])
            assert all(int(record["SequenceNumber"]) < int(put["SequenceNumber"]) for record in old)


@pytest.mark.parametrize("release", since("743f1a3"))
def test_a_pipe_resumes_at_its_position(release, tmp_path):
    with stored(release, tmp_path) as (server, _):
        kinesis = k.client(server.start())
        source, delivered = data_of(kinesis, "source"), data_of(kinesis, "copy")
        assert 0 < len(delivered) < len(source)
        with pipe(server):
            k.eventually(lambda: source[-1] in data_of(kinesis, "copy"), what="the last record in the copy")
        assert data_of(kinesis, "copy") == source


@pytest.mark.parametrize("release", since("3edb26c"))
def test_a_retention_below_a_day_expires_its_records_and_purged_records_stay_gone(release, tmp_path):
    with stored(release, tmp_path) as (server, facts):
        FixedClock(tmp_path / "clock", facts["now"] + 3 * HOUR)
        server.env["ANABRANCH_TRUST_CLOCK"] = "true"
        server.extra_args.append("--retention-interval=1s")
        kinesis = k.client(server.start())
        assert facts["answers"]["brief"]["records"]["shardId-000000000000"]
        k.eventually(lambda: data_of(kinesis, "brief") == [], what="the expiry")
        assert sorted(data_of(kinesis, "purged")) == [f"kept {n}".encode() for n in range(8)]


@pytest.mark.skipif(not can_unshare(), reason="this machine does not let tests create a mount namespace")
@pytest.mark.parametrize("release", releases("pods"))
def test_shard_pods_keep_their_identity_their_logs_and_their_raft_state(release, tmp_path):
    facts, clock = unpack(release, "pods", tmp_path)
    with Pods(tmp_path, tmp_path, clock) as pods:
        first, second, third = pods.all
        # Of these two, only the first can lead shard 0. It must commit its last entry, and send two entries to the other.
        first.start()
        third.start()
        if members := facts.get("agreed"):
            kept = first.creation_step("PROMISE", BALLOT - 1, shard(AGREED_SHARD))
            assert (kept.is_granted, kept.agreement.accepted) == (False, BALLOT)
            assert [{"pod": it.pod, "node": it.node} for it in kept.agreement.members] == members
        trimmed = facts["states"][0]
        assert pods.append(0, "new") == trimmed["nextOrdinal"] + 2, "after the two records of the uncommitted entry"
        assert pods.append(0, "uncommitted") == trimmed["nextOrdinal"], "a retry is recognized"
        second.start()
        assert [pod.identity() for pod in pods.all] == facts["identities"]
        for pod in pods.all:
            k.eventually(lambda p=pod: (p.state(0) or {}).get("nextOrdinal") == trimmed["nextOrdinal"] + 4, what="shard 0")
            found = pod.state(0)
            assert (found["entries"][:-2], found["voters"]) == (trimmed["entries"], trimmed["voters"])
            for number, state in enumerate(facts["states"][1:], 1):
                k.eventually(lambda p=pod, n=number, s=state: p.state(n) == s, what=f"shard {number} on {pod.name}")
        for number, key_id in ((2, "alias/aws/kinesis"), (4, "")):
            assert pods.append(number, "new", key_id) == facts["states"][number]["nextOrdinal"]
