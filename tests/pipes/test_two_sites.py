"""Two sites mirror each other, and `anabranch failover` moves their consumers between them."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from pipes import kpl
from pipes.mirrors import Mirror, OtherSite, create, manifest, register, split
from pipes.stand_ins import StandIn, accept, manifests
from pipes.test_catalog import apply
from pipes.test_formats import listed
from pipes.workers import call

import pytest

from harness import kinesis as k
from harness.clock import Clock, needs_faketime
from harness.consumers import drain, process
from harness.server import Server, binary
from harness.slow_link import SlowLink
from harness.waiting import eventually

#: A consumer starts this many seconds before its position.
MARGIN = 10


@dataclass
class Site:
    server: Server
    #: The way of the other site's mirrors to this one.
    link: SlowLink
    clock: Clock
    #: How far the clock is ahead, in seconds.
    offset: int = 0

    def __post_init__(self) -> None:
        self.kinesis, self.dynamodb = k.client(self.server), k.client(self.server, "dynamodb")

    def run(self, *arguments: str, status: int = 0) -> str:
        command = [binary(), *arguments, "--endpoint-url", self.server.endpoint]
        env = {"ANABRANCH_DATA_DIR": str(self.server.data_dir), "AWS_ACCESS_KEY_ID": "any", "AWS_SECRET_ACCESS_KEY": "any"}
        done = subprocess.run(command, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=150)
        assert done.returncode == status, done
        return done.stdout + done.stderr

    def mirror(self, source: Site, stream: str = "orders", **more: str) -> None:
        spec = {"arn": k.stream_arn(stream), "endpoint": source.link.endpoint, **more}
        apply(self.server, manifest(f"mirror-{stream}", spec, stream))

    def write(self, name: str, stream: str = "orders") -> set[bytes]:
        data = [f"{name}-{number}".encode() for number in range(10)]
        records = [{"PartitionKey": f"key-{number}", "Data": it} for number, it in enumerate(data)]
        assert not self.kinesis.put_records(StreamName=stream, Records=records)["FailedRecordCount"]
        return set(data)

    def stored(self, stream: str = "orders") -> list[bytes]:
        return sorted(it["Data"] for records in k.read_stream(self.kinesis, stream).values() for it in records)

    def add_application(self, name: str, stream: str = "orders") -> None:
        self.run("consumers", "reset", name, "--stream", stream, "--to", "trim-horizon", "--create")

    def process(self, application: str, stream: str = "orders") -> set[bytes]:
        return set(process(self.kinesis, self.dynamodb, application, stream))

    def starts(self, stream: str = "orders") -> dict[str, float]:
        """Where the consumers of the other site would continue here."""
        positions = listed(self.server, f"mirror-{stream}").get("Mirror", {}).get("Positions") or {"Consumers": []}
        return {it["Name"]: it["Start"] / 1000 for it in positions["Consumers"]}

    def wait_for_positions(self, *consumers: str, stream: str = "orders", beyond: float = 0) -> None:
        """Until the positions of these consumers have passed the present moment, and `beyond` more seconds."""
        start = time.time() + self.offset + beyond - MARGIN
        has_passed = lambda: all(self.starts(stream).get(it, 0) > start for it in consumers)  # noqa: E731
        eventually(has_passed, seconds=90, what=f"the positions of {consumers}", details=lambda: self.starts(stream))

    def wait_for_copied_time(self) -> None:
        """Until the mirror has recorded that its copy is complete up to the present moment. Its positions do not prove that."""
        now_millis = (time.time() + self.offset) * 1000
        copied_until = lambda: listed(self.server, "mirror-orders")["Mirror"].get("CopiedUntil") or 0  # noqa: E731
        eventually(lambda: copied_until() > now_millis, seconds=90, what="the copied time")

    def advance(self, seconds: int) -> None:
        self.offset += seconds
        self.clock.set(f"+{self.offset}")


@contextmanager
def sites(folder: Path) -> Iterator[tuple[Site, Site]]:
    with ExitStack() as stack:

        def site(name: str) -> Site:
            clock = Clock(folder / name)
            server = stack.enter_context(Server(env=clock.environment()))
            return Site(server, stack.enter_context(SlowLink(server.port)), clock)

        yield site("first"), site("second")


@needs_faketime
@pytest.mark.parametrize("is_fan_out", [False, pytest.param(True, marks=pytest.mark.nightly)])
def test_two_mirrors_copy_no_record_back(tmp_path, is_fan_out):
    with sites(tmp_path) as (first, second):
        arns = [create(site.kinesis, "orders", shards) for site, shards in ((first, 2), (second, 3))]
        written = first.write("before")
        for site, source, arn in ((second, first, arns[0]), (first, second, arns[1])):
            site.mirror(source, **({"consumerArn": register(source.kinesis, arn)} if is_fan_out else {}))
        # The range of this shard does not start at a multiple of 2^64, so a mark in place of the key would select its neighbour.
        shard = k.open_shards(second.kinesis, "orders")[1]
        hash_key = shard["HashKeyRange"]["EndingHashKey"]
        first.kinesis.put_record(StreamName="orders", PartitionKey="a", ExplicitHashKey=hash_key, Data=b"explicit")
        written |= {b"explicit"} | first.write("first") | second.write("second")

        for site in (second, first, second, first):
            site.run("pipe", "wait", "mirror-orders")
        assert first.stored() == second.stored() == sorted(written)
        assert b"explicit" in [it["Data"] for it in k.read_all(second.kinesis, "orders", shard["ShardId"])]
        found = call(second.server, "SearchRecords", StreamName="orders", From="TrimHorizon")["Records"]
        assert [it["PartitionKey"] for it in found if "ExplicitHashKey" in it] == ["a"]


@needs_faketime
@pytest.mark.parametrize("is_fan_out", [False, True], ids=["polling", "fan-out"])
def test_a_lone_mirror_returns_only_the_records_that_their_origin_has_lost(tmp_path, is_fan_out):
    with sites(tmp_path) as (first, second):
        arns = [create(site.kinesis, "orders", 1) for site in (first, second)]
        archived = first.write("archived")
        second.mirror(first)
        second.run("pipe", "wait", "mirror-orders")
        first.run("streams", "purge", "orders", "--yes")
        kept = first.write("kept")
        second.run("pipe", "wait", "mirror-orders")
        second.run("pipe", "delete", "mirror-orders")
        first.mirror(second, **({"consumerArn": register(second.kinesis, arns[1])} if is_fan_out else {}))
        first.run("pipe", "wait", "mirror-orders")
        assert first.stored() == sorted(archived | kept)
        eventually(lambda: "the target left out 10 records" in first.run("status", "orders"), what="the count")

        # This mirror finds the opposite one, and so leaves out what that has returned.
        second.mirror(first)
        second.run("pipe", "wait", "mirror-orders")
        assert all(second.stored().count(it) == 1 for it in archived)
        eventually(lambda: "the mirror left out 10 records" in second.run("status", "orders"), what="the count")


@needs_faketime
def test_without_a_way_back_a_moved_consumer_starts_at_the_first_record_that_was_put_here(tmp_path):
    with sites(tmp_path) as (first, second):
        arn = create(first.kinesis, "orders", 1)
        create(second.kinesis, "orders", 2)
        second.mirror(first)
        first.add_application("billing")
        assert first.write("processed") == first.process("billing")
        second.run("pipe", "wait", "mirror-orders")
        leave_behind(first, second)
        originals = second.write("original")
        leave_behind(first, second)
        leave_behind(first, second)
        second.wait_for_positions("billing")
        second.wait_for_copied_time()

        leases, file = tmp_path / "leases.json", tmp_path / "mirror.yaml"
        leases.write_text(json.dumps({"Items": first.dynamodb.scan(TableName="billing")["Items"]}))
        file.write_text(manifest("mirror-orders", {"arn": arn, "endpoint": first.link.endpoint}, "orders"))
        second.run("consumers", "import", "imported", "--leases", str(leases), "-f", str(file))
        assert "billing of orders: it starts early" in second.run("failover")
        assert second.process("billing") == second.process("imported") == originals


class Audit(StandIn):
    """The target that the pipes of both sites share."""

    def __init__(self) -> None:
        super().__init__(accept)

    def manifest(self, site: str, **more: object) -> str:
        return manifests({"audit": {"stream": "orders", "to": {"webhook": {"url": f"{self.url}/{site}"}}, **more}})

    def received(self, site: str = "") -> Counter[bytes]:
        bodies = [it.body for it in self.requests if it.path.startswith(f"/{site}")]
        return Counter(re.findall(rb"[a-z]+\d?-\d", b" ".join(bodies)))

    def wait_for(self, records: set[bytes], site: str = "") -> None:
        eventually(lambda: self.received(site).keys() >= records, what="the records at the target", details=self.received)


def leave_behind(*both: Site) -> None:
    """Lets a minute pass, so that no margin covers the records so far."""
    for site in both:
        site.advance(60)


@needs_faketime
@pytest.mark.parametrize("rounds", [1, pytest.param(2, marks=pytest.mark.nightly)])
def test_consumers_fail_over_and_back_without_a_gap_and_with_few_repeats(tmp_path, rounds):
    audit = Audit()
    with sites(tmp_path) as (first, second):
        second.advance(120)
        create(first.kinesis, "orders", 2)
        create(second.kinesis, "orders", 3)
        second.mirror(first)
        first.mirror(second)
        apply(first.server, audit.manifest("first"))
        apply(second.server, audit.manifest("second", standby=True))
        first.run("queue", "create", "jobs", "--stream", "orders", "--visibility-timeout", "2m")
        first.add_application("billing")
        first.add_application("slow")
        written: set[bytes] = set()

        def consume(site: Site, *applications: str) -> list[set[bytes]]:
            return [set(drain(site.kinesis, "jobs")), *map(site.process, applications)]

        for number in range(rounds):
            old = first.write(f"old{number}")
            assert all(it >= old for it in consume(first, "billing", "slow"))
            second.run("pipe", "wait", "mirror-orders")
            leave_behind(first, second)
            second.wait_for_positions("billing", "slow", beyond=3)
            waiting = first.write(f"waiting{number}")
            assert consume(first, "billing") == [waiting, waiting]
            audit.wait_for(waiting, "first")
            second.run("pipe", "wait", "mirror-orders")
            leave_behind(first, second)
            second.wait_for_positions("billing", "audit", "jobs")
            # After the outage, `slow` goes back to this time.
            second.wait_for_copied_time()
            assert "standing by" in second.run("pipe", "list")

            first.link.silence()
            first.run("pipe", "pause", "audit")
            eventually(lambda: listed(first.server, "audit")["State"] == "paused", what="the pause")
            late = first.write(f"late{number}")
            first.server.kill()
            assert "has not caught up" in second.run("failover", "--wait", "1s", status=1)
            assert "pipe audit" in second.run("failover", "--dry-run")
            assert "standing by" in second.run("pipe", "list")
            assert "has taken 4 consumers of 1 stream" in second.run("failover")

            split(second.kinesis, "orders")
            outage = second.write(f"outage{number}")
            assert consume(second, "billing", "slow") == [outage, outage, waiting | outage]
            audit.wait_for(outage, "second")
            apply(second.server, audit.manifest("second", standby=True))
            assert second.run("failover").count("has failed over already") == 4
            assert consume(second, "billing", "slow") == [set(), set(), set()]

            leave_behind(first, second)
            first.server.start()
            first.link.repair()
            eventually(lambda: listed(first.server, "audit")["State"] == "standing by", seconds=60, what="the standby")
            first.run("pipe", "resume", "audit")
            second.run("pipe", "wait", "mirror-orders")
            first.run("pipe", "wait", "mirror-orders")
            # `slow` does not pass the late records here, so it has to get them at the first site.
            assert consume(second, "billing") == [late, late]
            audit.wait_for(late, "second")
            leave_behind(first, second)
            first.wait_for_positions("billing", "audit", "jobs")
            assert "has taken 4 consumers" in first.run("failover", "--wait", "1m")

            back = first.write(f"back{number}")
            queue, billing, slow = consume(first, "billing", "slow")
            assert queue == billing == back
            assert late | back <= slow <= late | outage | back
            audit.wait_for(back, "first")
            eventually(lambda: listed(second.server, "audit")["State"] == "standing by", what="the standby")
            written |= old | waiting | late | outage | back
            assert {audit.received()[it] for it in old | waiting | late | outage} == {1}

        second.run("pipe", "wait", "mirror-orders")
        assert first.stored() == second.stored() == sorted(written)
        attributes = lambda site: site.kinesis.describe_queue(QueueARN=queue_arn(site))["QueueDescription"]["QueueAttributes"]  # noqa: E731
        assert attributes(second) == attributes(first)
    audit.close()


@needs_faketime
def test_a_site_that_returns_and_takes_its_pipe_back_at_once_does_not_repeat_the_outage(tmp_path):
    audit = Audit()
    with sites(tmp_path) as (first, second):
        for site, source in ((first, second), (second, first)):
            create(site.kinesis, "orders", 1)
            site.mirror(source)
        apply(first.server, audit.manifest("first"))
        apply(second.server, audit.manifest("second", standby=True))
        second.wait_for_positions("audit")
        first.server.kill()
        second.run("failover")
        outage = second.write("outage")
        audit.wait_for(outage, "second")

        leave_behind(first, second)
        first.server.start()
        first.run("pipe", "wait", "mirror-orders")
        assert not audit.received("first")
        first.run("failover", "--wait", "1m")
        back = first.write("back")
        audit.wait_for(back, "first")
        assert audit.received("first").keys() == back
    audit.close()


def queue_arn(site: Site) -> str:
    return site.kinesis.list_queues()["QueueSummaries"][0]["QueueARN"]


@needs_faketime
@pytest.mark.nightly
def test_consumers_that_stand_by_follow_the_other_site(tmp_path):
    with sites(tmp_path) as (first, second):
        create(first.kinesis, "orders", 2)
        second.mirror(first)
        second.run("pipe", "wait", "mirror-orders")
        first.mirror(second)
        first.run("queue", "create", "jobs", "--stream", "orders")
        first.add_application("billing")
        second.run("failover", "--wait", "1m")
        processed = second.write("processed")
        assert second.process("billing") == set(drain(second.kinesis, "jobs")) == processed
        first.run("pipe", "wait", "mirror-orders")
        leave_behind(first, second)
        leave_behind(first, second)
        first.wait_for_positions("billing", "jobs", beyond=3)
        unprocessed = second.write("unprocessed")
        first.run("pipe", "wait", "mirror-orders")
        assert first.process("billing") == set(drain(first.kinesis, "jobs")) == unprocessed


@needs_faketime
@pytest.mark.nightly
def test_a_site_that_returns_empty_before_the_failover_does_not_replace_the_positions(tmp_path):
    with sites(tmp_path) as (first, second):
        create(first.kinesis, "orders", 1)
        first.add_application("billing")
        first.run("queue", "create", "jobs", "--stream", "orders")
        second.mirror(first)
        waiting = first.write("waiting")
        second.run("pipe", "wait", "mirror-orders")
        eventually(lambda: second.starts().keys() == {"billing", "jobs"}, what="the positions")

        first.server.kill()
        shutil.rmtree(first.server.data_dir)
        first.server.start()
        create(first.kinesis, "orders", 1)
        for name in ("jobs", "new"):
            first.run("queue", "create", name, "--stream", "orders")
        leave_behind(first, second)
        second.wait_for_positions("new")
        second.run("failover")
        assert second.process("billing") == waiting
        assert set(drain(second.kinesis, "jobs")) == waiting


@needs_faketime
def test_a_running_application_is_left_alone_until_it_stops(tmp_path):
    with sites(tmp_path) as (first, second):
        create(first.kinesis, "orders", 1)
        first.add_application("billing")
        written = first.write("unprocessed")
        second.mirror(first)
        second.run("pipe", "wait", "mirror-orders")
        eventually(second.starts, what="the positions")
        second.run("consumers", "reset", "billing", "--stream", "orders", "--to", "latest", "--create")
        lock = {"leaseKey": {"S": "Leader"}, "ownerName": {"S": "worker"}}
        (lease,) = second.dynamodb.scan(TableName="billing")["Items"]
        second.dynamodb.put_item(TableName="billing", Item=lock)

        def renew() -> None:
            renewed = {"leaseOwner": {"S": "worker"}, "leaseCounter": {"N": str(time.time_ns())}}
            second.dynamodb.put_item(TableName="billing", Item=lease | renewed)

        renew()
        command = [binary(), "failover", "--watch", "1s", "--endpoint-url", second.server.endpoint]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as failover:
            eventually(lambda: renew() or failover.poll() is not None, what="the end of the command")
            assert failover.returncode == 3 and "billing of orders: it is running here" in failover.stderr.read()

        assert "no mirror copies orders back" in second.run("failover", "--watch", "0s")
        assert lock not in second.dynamodb.scan(TableName="billing")["Items"]
        assert second.process("billing") == written


@needs_faketime
def test_a_partly_processed_aggregate_is_repeated_and_a_finished_one_is_not(tmp_path):
    with sites(tmp_path) as (first, second):
        create(first.kinesis, "orders", 1)
        second.mirror(first)
        aggregate = kpl.pack([("key", b"processed"), ("key", b"unprocessed")])
        number = first.kinesis.put_record(StreamName="orders", PartitionKey="key", Data=aggregate)["SequenceNumber"]
        for application, member in (("partly", "0"), ("finished", "1")):
            first.add_application(application)
            (lease,) = first.dynamodb.scan(TableName=application)["Items"]
            checkpoint = {"checkpoint": {"S": number}, "checkpointSubSequenceNumber": {"N": member}}
            first.dynamodb.put_item(TableName=application, Item=lease | checkpoint)
        second.run("pipe", "wait", "mirror-orders")
        leave_behind(first, second)
        second.wait_for_positions("finished")
        second.wait_for_copied_time()
        second.run("failover")
        assert (len(second.process("partly")), second.process("finished")) == (1, set())


@needs_faketime
def test_a_deleted_target_does_not_hold_up_the_other_streams(tmp_path):
    with sites(tmp_path) as (first, second):
        for stream in ("deleted", "orders"):
            create(first.kinesis, stream, 1)
            first.add_application(f"app-{stream}", stream)
            second.mirror(first, stream)
        eventually(lambda: second.starts("deleted") and second.starts(), what="the positions")
        second.kinesis.delete_stream(StreamName="deleted")
        eventually(lambda: second.kinesis.list_streams()["StreamNames"] == ["orders"], what="the deletion")
        output = second.run("failover", status=3)
        assert "no consumer of deleted is prepared" in output and "has taken 1 consumer" in output


def test_a_key_without_the_permission_for_positions_still_copies_and_the_failover_says_so():
    with OtherSite() as source, Server() as server:
        mirror = Mirror(source, server)
        command = [binary(), "failover", "--endpoint-url", server.endpoint]
        failover = lambda: subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)  # noqa: E731
        assert "no mirror here has reached another Anabranch" in failover().stderr
        apply(server, mirror.manifest())
        mirror.write()
        mirror.wait_for_copies()
        eventually(lambda: mirror.listed()["Mirror"]["CanCarryPositions"], what="the report of the worker")
        done = failover()
        assert done.returncode == 3 and "has no positions" in done.stderr, done


@needs_faketime
@pytest.mark.nightly
@pytest.mark.timeout(15 * 60)
def test_one_command_takes_fifty_streams_that_were_created_together(tmp_path):
    streams = [f"stream{number}" for number in range(50)]
    with sites(tmp_path) as (first, second):
        for site in (first, second):
            for stream in streams:
                site.kinesis.create_stream(StreamName=stream, ShardCount=1)
        for stream in streams:
            k.wait_active(first.kinesis, stream)
            first.add_application(f"app-{stream}", stream)
            second.mirror(first, stream)
            first.mirror(second, stream)
        for site in (first, second):
            site.link.round_trip = 0.2

        for source, target in ((first, second), (second, first)):
            for stream in streams:
                assert source.write("processed", stream) <= source.process(f"app-{stream}", stream)
            target.run("failover", "--wait", "2m", "--dry-run")
            leave_behind(first, second)
            moment = time.time() + 3
            for stream in streams:
                target.wait_for_positions(f"app-{stream}", stream=stream, beyond=moment - time.time())
            waiting = [source.write("waiting", stream) for stream in streams]
            target.run("failover", "--wait", "2m", "--dry-run")

            source.link.silence()
            started = time.monotonic()
            # Warnings can follow the JSON, because the jump of the clocks looks like a backlog of the mirrors.
            plans, _ = json.JSONDecoder().raw_decode(target.run("failover", "-o", "json"))
            print(f"the failover of 50 streams took {time.monotonic() - started:.1f} s")
            assert [len(it["Steps"]) for it in plans] == [1] * 50
            assert [target.process(f"app-{stream}", stream) for stream in streams] == waiting
            source.link.repair()


@needs_faketime
@pytest.mark.nightly
def test_a_site_that_returns_at_once_with_its_clock_ahead_keeps_its_late_records(tmp_path):
    with sites(tmp_path) as (first, second):
        for site in (first, second):
            create(site.kinesis, "orders", 2)
        second.mirror(first)
        first.mirror(second)
        first.add_application("billing")
        second.wait_for_positions("billing", beyond=5)

        first.link.silence()
        late = first.write("late")
        first.server.kill()
        second.run("failover")
        assert not second.process("billing")

        first.advance(3600)
        first.server.start()
        eventually(lambda: first.starts().get("billing"), seconds=60, what="the position at the second site")
        # The position must have time to pass the late records, if it is going to.
        time.sleep(MARGIN)
        second.server.kill()
        first.run("failover")
        assert first.process("billing") == late
