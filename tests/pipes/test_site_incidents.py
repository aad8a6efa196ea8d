"""Two sites off the usual path of a failover: false alarms, twins, dead letters, gaps and late records."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pipes.mirrors import create, manifest
from pipes.programs import OpenSearch
from pipes.stand_ins import manifests
from pipes.test_catalog import apply
from pipes.test_formats import listed
from pipes.test_two_sites import Audit, Site, leave_behind, queue_arn, sites

import pytest

from docs.pages import blocks
from harness import kinesis as k
from harness.clock import needs_faketime
from harness.consumers import drain
from harness.credentials import OWNER, Key
from harness.server import Server, binary
from harness.waiting import eventually

pytestmark = needs_faketime


@pytest.fixture
def pair(tmp_path) -> Iterator[tuple[Site, Site]]:
    """Two sites that mirror each other's stream `orders`."""
    with sites(tmp_path) as (first, second):
        for site in (first, second):
            create(site.kinesis, "orders", 1)
        second.mirror(first)
        first.mirror(second)
        for site in (second, first):
            site.run("pipe", "wait", "mirror-orders")
        yield first, second


def saved(name: str) -> str:
    (text,) = [block.text for block in blocks("docs/operate/second-site.md") if block.argument == name]
    return text


def wait_for_status(site: Site, text: str) -> None:
    status = lambda: site.run("status", "orders")  # noqa: E731
    eventually(lambda: text in status(), seconds=60, what=text, details=status)


def jobs(site: Site) -> set[bytes]:
    return set(drain(site.kinesis, "jobs"))


def test_a_false_alarm_is_called_off_and_does_not_spoil_the_next_failover(pair):
    first, second = pair
    audit = Audit()
    apply(first.server, audit.manifest("first"))
    apply(second.server, audit.manifest("second", standby=True))
    first.add_application("billing")
    first.run("queue", "create", "jobs", "--stream", "orders")
    eventually(lambda: len(second.starts()) == 3, what="the positions")
    second.run("failover")
    wait_for_status(first, "standing by")
    leave_behind(first, second)

    def is_work_reported() -> bool:
        """Work counts only after a consumer has got its role, and after its last move. Both happen in the background."""
        done = first.write(k.unique_name("done"))
        assert first.process("billing") == jobs(first) == done
        status = first.run("status", "orders")
        return all(f"The {it} stands by, but processes records here" in status for it in ("application billing", "queue jobs"))

    eventually(is_work_reported, pause=1, what="the warnings", details=lambda: first.run("status", "orders"))
    assert "standing by, but working" in first.run("consumers")
    assert "stands by at this site" in first.run("consumers", "reset", "billing", "--to", "latest", "--watch", "0s", status=1)
    assert "stands by at this site" in first.run("pipe", "move", "audit", "--to", "trim-horizon", status=1)
    role = 'anabranch_consumer_active{consumer="jobs",kind="queue",stream="orders"} 0'
    eventually(lambda: role in first.server.metrics(), seconds=40, what="the metric")

    first.wait_for_copied_time()
    assert first.run("failover").count("continue at its own position") >= 2
    assert first.process("billing") == jobs(first) == set()
    wait_for_status(second, "standing by")
    wait_for_status(first, "Healthy")

    second.run("pipe", "wait", "mirror-orders")
    leave_behind(first, second)
    second.wait_for_positions("billing", "jobs")
    waiting = first.write("waiting")
    second.run("pipe", "wait", "mirror-orders")
    second.wait_for_copied_time()
    first.server.kill()
    second.run("failover")
    assert second.process("billing") == jobs(second) == waiting
    audit.close()


@pytest.mark.nightly
def test_a_false_alarm_is_called_off_before_the_link_returns(pair):
    first, second = pair
    first.run("queue", "create", "jobs", "--stream", "orders")
    eventually(second.starts, what="the positions")
    for site in pair:
        site.link.silence()
    second.run("failover")
    assert "has taken 1 consumer" in first.run("failover")
    for site in pair:
        site.link.repair()
    wait_for_status(second, "standing by")
    assert "standing by" not in first.run("status", "orders")


@pytest.mark.nightly
def test_twins_that_began_later_make_no_consumer_skip_its_backlog(pair):
    first, second = pair
    first.add_application("billing")
    first.run("queue", "create", "jobs", "--stream", "orders")
    done = first.write("done")
    assert first.process("billing") == jobs(first) == done
    second.run("pipe", "wait", "mirror-orders")
    leave_behind(first, second)
    second.wait_for_positions("billing", "jobs", beyond=3)
    backlog = first.write("backlog")
    second.run("pipe", "wait", "mirror-orders")
    leave_behind(first, second)

    second.run("queue", "create", "jobs", "--stream", "orders")
    second.run("consumers", "reset", "billing", "--stream", "orders", "--to", "latest", "--create")
    trial = second.write("trial")
    assert second.process("billing") == trial
    first.run("pipe", "wait", "mirror-orders")
    leave_behind(first, second)
    first.wait_for_positions("billing")
    first.wait_for_copied_time()
    wait_for_status(first, "The queue jobs is active at both sites")

    assert first.run("failover").count("continue at its own position") == 2
    wait_for_status(second, "standing by")
    second.run("failover")
    assert second.process("billing") == jobs(second) == backlog | trial


@pytest.mark.nightly
def test_twins_that_wait_at_latest_get_the_backlog(pair):
    first, second = pair
    first.add_application("billing")
    first.run("queue", "create", "jobs", "--stream", "orders")
    second.add_application("billing")
    tables = second.dynamodb
    (lease,) = tables.scan(TableName="billing")["Items"]
    tables.put_item(TableName="billing", Item=lease | {"checkpoint": {"S": "LATEST"}})
    backlog = first.write("backlog")
    second.run("pipe", "wait", "mirror-orders")
    leave_behind(first, second)

    trial = second.write("trial")
    last = k.read_all(second.kinesis, "orders", lease["leaseKey"]["S"])[-1]
    tables.put_item(TableName="billing", Item=lease | {"checkpoint": {"S": last["SequenceNumber"]}})
    second.run("queue", "create", "jobs", "--stream", "orders")
    assert jobs(second) == set()
    second.run("pipe", "wait", "mirror-orders")
    second.wait_for_copied_time()
    first.server.kill()
    second.run("failover")
    assert second.process("billing") == jobs(second) == backlog | trial


@pytest.mark.nightly
def test_a_twin_of_a_pipe_that_was_never_reported_is_taken_with_a_warning(pair):
    first, second = pair
    audit = Audit()
    first.add_application("billing")
    eventually(second.starts, what="the positions")
    first.server.kill()
    apply(second.server, audit.manifest("second", standby=True))
    wait_for_status(second, "standing by")
    assert "pipe audit of orders: the other site has not reported it" in second.run("failover", status=3)
    eventually(lambda: listed(second.server, "audit")["State"] == "running", what="the twin")
    audit.wait_for(second.write("outage"), "second")
    audit.close()


@pytest.mark.nightly
def test_a_replayed_job_is_never_forgotten(pair):
    first, second = pair
    first.run("queue", "create", "jobs", "--stream", "orders", "--max-receive-count", "1", "--visibility-timeout", "1s")
    first.kinesis.put_record(StreamName="orders", PartitionKey="key", Data=b"failed")
    receive = lambda: first.kinesis.receive_queue_records(QueueARN=queue_arn(first), WaitTimeSeconds=1)  # noqa: E731
    is_dead = lambda: "failed" in first.run("queue", "dead", "jobs")  # noqa: E731
    eventually(lambda: receive() and is_dead(), what="the dead letter")
    second.run("pipe", "wait", "mirror-orders")
    leave_behind(first, second)
    leave_behind(first, second)
    second.wait_for_positions("jobs")
    second.wait_for_copied_time()

    first.link.silence()
    assert "1 replayed" in first.run("queue", "replay", "jobs", "--all")
    second.run("failover")
    assert second.write("outage") == jobs(second)
    first.link.repair()
    eventually(is_dead, seconds=90, what="the dead letter at the site that stands by")
    assert "stands by at this site" in first.run("queue", "replay", "jobs", "--all", status=1)
    first.run("failover", "--wait", "1m")
    first.run("queue", "replay", "jobs", "--all")
    assert b"failed" in jobs(first)


def put_record_that_only_the_first_site_accepts(first: Site) -> None:
    first.kinesis.update_max_record_size(StreamARN=k.stream_arn("orders"), MaxRecordSizeInKiB=2048)
    k.wait_active(first.kinesis, "orders")
    first.kinesis.put_record(StreamName="orders", PartitionKey="key", Data=b"large" * 300_000)


def test_a_stuck_copy_is_in_the_plan_and_other_streams_can_fail_over_alone(pair):
    first, second = pair
    create(first.kinesis, "other", 1)
    second.mirror(first, "other")
    first.add_application("billing")
    put_record_that_only_the_first_site_accepts(first)
    eventually(lambda: listed(second.server, "mirror-orders")["Phase"] == "Blocked", what="the blocked mirror")
    second.run("pipe", "wait", "mirror-other")
    eventually(lambda: second.starts() and listed(second.server, "mirror-other")["Mirror"]["Positions"], what="the positions")

    assert "billing" not in second.run("failover", "--stream", "other")
    assert "no mirror copies missing" in second.run("failover", "--stream", "missing", status=2)
    plan = second.run("failover", "--dry-run", status=3)
    assert f"from {first.link.endpoint} to this site, {second.server.endpoint}" in plan
    assert "orders: the mirror mirror-orders is blocked by a record" in plan


def test_a_failover_names_a_consumer_whose_records_were_purged_from_the_copy(pair):
    first, second = pair
    first.add_application("billing")
    first.write("purged")
    second.run("pipe", "wait", "mirror-orders")
    second.run("streams", "purge", "orders", "--yes")
    later = first.write("later")
    second.run("pipe", "wait", "mirror-orders")
    assert second.stored() == sorted(later)
    eventually(second.starts, what="the positions")
    assert "may have been purged here" in second.run("failover", "--dry-run", status=3)


@pytest.mark.nightly
def test_a_dead_letter_of_the_mirror_is_skipped_at_neither_site(pair):
    first, second = pair
    create(second.kinesis, "failed", 1)
    _, mirror = manifest("mirror-orders", {"arn": k.stream_arn("orders"), "endpoint": first.link.endpoint}, "orders").split("---")
    mirror = json.loads(mirror)
    mirror["spec"] |= {"onFailure": {"stream": "failed"}, "retry": {"attempts": 1}}
    apply(second.server, json.dumps(mirror))
    first.add_application("billing")
    put_record_that_only_the_first_site_accepts(first)
    wait_for_status(second, "dead letter waits")
    assert "has left out records as dead letters" in second.run("failover", "--wait", "1m", status=3)

    assert second.write("outage") == second.process("billing")
    leave_behind(first, second)
    leave_behind(first, second)
    first.wait_for_positions("billing")
    assert "the other site's mirror has left out" in first.run("failover", "--wait", "1m", status=3)
    assert any(data.startswith(b"large") for data in first.process("billing"))


def change(site: Site, number: int, state: str) -> None:
    data = json.dumps({"id": number, "state": state}).encode()
    site.kinesis.put_record(StreamName="orders", PartitionKey=str(number), Data=data)


def apply_twins(pair: tuple[Site, Site], name: str, to: dict) -> None:
    for site, is_standby in zip(pair, (False, True), strict=True):
        apply(site.server, manifests({name: {"stream": "orders", "to": to, "standby": is_standby}}))
    for site in pair:
        eventually(lambda site=site: name in site.starts(), what="the position of the twin")


class SharedTable:
    """A table that a pipe with `upsert` and its twin keep."""

    def __init__(self, pair: tuple[Site, Site], postgres) -> None:
        self.postgres, self.name = postgres, k.unique_name("orders").replace("-", "")
        postgres.query(f"CREATE TABLE {self.name} (id int PRIMARY KEY, state text)")
        upsert = {"key": ["id"], "deleteWhen": [{"data": {"state": ["deleted"]}}]}
        apply_twins(pair, self.name, {"postgresql": {"url": postgres.url, "table": self.name, "upsert": upsert}})

    def rows(self) -> dict[int, str]:
        return dict(self.postgres.query(f"SELECT id, state FROM {self.name}"))

    def wait_for(self, rows: dict[int, str]) -> None:
        eventually(lambda: self.rows() == rows, what=f"the rows {rows}", details=self.rows)


def test_neither_a_repeat_nor_a_late_copy_overwrites_a_newer_row(pair, postgres):
    first, second = pair
    table = SharedTable(pair, postgres)
    change(first, 3, "new")
    eventually(second.stored, what="the copy")
    first.link.silence()
    for number in (1, 2, 3):
        change(first, number, "paid")
    table.wait_for({1: "paid", 2: "paid", 3: "paid"})
    first.server.kill()
    second.run("failover")
    change(second, 1, "shipped")
    change(second, 2, "deleted")
    table.wait_for({1: "shipped", 3: "paid"})

    first.server.start()
    first.link.repair()
    second.run("pipe", "wait", "mirror-orders")
    assert "dead-lettered or discarded 3 records" in second.run("pipe", "wait", table.name, status=3)
    assert "could overwrite a newer row" in second.run("pipe", "dead", table.name)
    assert table.rows() == {1: "shipped", 3: "paid"}

    # The mirror has caught up, so a producer that still writes to the first site is not late.
    change(first, 4, "new")
    table.wait_for({1: "shipped", 3: "paid", 4: "new"})


@pytest.mark.nightly
def test_a_repeat_restores_no_older_document(pair):
    first, second = pair
    with OpenSearch() as opensearch:

        def states() -> dict[int, str]:
            found = opensearch.request("orders/_mget", "POST", {"ids": ["1", "2"]})["docs"]
            return {it["_source"]["id"]: it["_source"]["state"] for it in found if it.get("found")}

        apply_twins(pair, "index", {"opensearch": {"url": opensearch.url, "index": "orders", "upsert": {"key": ["id"]}}})
        change(first, 1, "new")
        eventually(second.stored, what="the copy")
        for site in pair:
            site.link.silence()
        change(first, 1, "paid")
        eventually(lambda: states() == {1: "paid"}, what="the change that is not copied")

        second.run("failover")
        change(second, 2, "new")
        eventually(lambda: 2 in states(), what="the record of the second site")
        assert states() == {1: "paid", 2: "new"}
        assert "could overwrite a newer row" in second.run("pipe", "dead", "index")


@pytest.mark.nightly
def test_the_copies_that_a_lost_pipe_has_not_reached_are_written(pair, postgres):
    first, second = pair
    table = SharedTable(pair, postgres)
    first.run("pipe", "pause", table.name)
    eventually(lambda: listed(first.server, table.name)["State"] == "paused", what="the pause")
    change(first, 1, "paid")
    eventually(second.stored, what="the copy")
    first.server.kill()
    second.run("failover")
    second.run("pipe", "resume", table.name)
    table.wait_for({1: "paid"})


@pytest.mark.nightly
def test_a_pipe_that_is_moved_after_a_failover_fills_its_table_again(pair, postgres):
    first, second = pair
    table = SharedTable(pair, postgres)
    change(first, 1, "paid")
    eventually(second.stored, what="the copy")
    table.wait_for({1: "paid"})
    first.server.kill()
    second.run("failover")
    change(second, 2, "new")
    table.wait_for({1: "paid", 2: "new"})

    postgres.query(f"TRUNCATE {table.name}")
    second.run("pipe", "move", table.name, "--to", "TrimHorizon")
    table.wait_for({1: "paid", 2: "new"})


@pytest.mark.nightly
def test_the_backlog_of_a_returning_site_waits_until_it_knows_who_has_the_pipe(pair, postgres):
    first, second = pair
    table = SharedTable(pair, postgres)
    first.run("pipe", "pause", table.name)
    eventually(lambda: listed(first.server, table.name)["State"] == "paused", what="the pause")
    change(first, 1, "paid")
    eventually(second.stored, what="the copy")
    for site in pair:
        site.link.silence()
    second.run("failover")
    second.run("pipe", "resume", table.name)
    change(second, 1, "shipped")
    table.wait_for({1: "shipped"})

    leave_behind(first, second)
    first.run("pipe", "resume", table.name)
    wait_for_status(first, "the other site may have taken the pipe")
    for site in pair:
        site.link.repair()
    eventually(lambda: listed(first.server, table.name)["State"] == "standing by", seconds=60, what="the standby")
    assert table.rows() == {1: "shipped"}


@pytest.mark.nightly
def test_the_permissions_of_the_manual_suffice(tmp_path):
    keys = tmp_path / "keys.yaml"
    keys.write_text(f"{saved('keys.yaml')}\n{OWNER.yaml()}\n")
    keys.chmod(0o600)

    def run(server: Server, *arguments: str, key: tuple[str, str] = (OWNER.access_key, OWNER.secret_key)) -> str:
        env = {"ANABRANCH_DATA_DIR": str(server.data_dir), "AWS_ACCESS_KEY_ID": key[0], "AWS_SECRET_ACCESS_KEY": key[1]}
        command = [binary(), *arguments, "--endpoint-url", server.endpoint]
        done = subprocess.run(command, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=150)
        assert done.returncode == 0, done
        return done.stdout

    audit = Audit()
    with ExitStack() as stack:
        stack.callback(audit.close)
        first, second = (stack.enter_context(Server("--credentials", str(keys), anonymous=False)) for _ in range(2))
        for site in (first, second):
            run(site, "streams", "create", "orders")
        mirror_key = Key("AKIAMIRROR", "replace-this-secret-1", "mirror")
        for site, source in ((first, second), (second, first)):
            mirror = manifest("mirror", {"arn": k.stream_arn("orders"), "endpoint": source.endpoint}, "orders", mirror_key)
            (tmp_path / "site.yaml").write_text(f"{mirror}\n---\n{audit.manifest('any', standby=site is second)}")
            run(site, "apply", "-f", str(tmp_path / "site.yaml"))
        run(first, "queue", "create", "jobs", "--stream", "orders")
        run(first, "consumers", "reset", "billing", "--stream", "orders", "--to", "trim-horizon", "--create")
        eventually(lambda: "billing, pipe audit, queue jobs" in run(second, "status", "orders"), what="the positions")

        engineer = ("AKIAFAILOVER", "replace-this-secret-2")
        for site in (second, first):
            assert "has taken 3 consumers" in run(site, "failover", "--wait", "1m", key=engineer)
            assert "billing" in run(site, "consumers", key=engineer)
            assert "jobs" in run(site, "status", "orders", key=engineer)
