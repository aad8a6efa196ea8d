"""The time between a restore point and its restore is a stop: it makes no record older."""

from __future__ import annotations

import shutil
import time

import pytest

from backup.sites import STREAM, Site, put, read
from harness import kinesis as k
from harness.clock import Clock, needs_faketime

pytestmark = needs_faketime
FLAGS = ("--retention-interval", "200ms", "--downtime-max", "0s")
# The collector then deletes expired chunks twice a second.
COLLECTING = (*FLAGS, "--restore-window", "1s")


@pytest.fixture
def clock(site: Site) -> Clock:
    clock = Clock(site.scratch / "clock")
    site.env |= clock.environment()
    return clock


def stop(site: Site) -> None:
    """Leaves only the bucket, with a last point."""
    assert site.server.stop() == 0
    shutil.rmtree(site.server.data_dir)


def wait_for_stop_warning(site: Site) -> None:
    prefix = 'anabranch_clock_doubt_seconds{reason="stopped"} '

    def seconds() -> float:
        return next(float(it.removeprefix(prefix)) for it in site.server.metrics().splitlines() if it.startswith(prefix))

    k.eventually(lambda: seconds() > 86_400, what="the warning about the stop")


def lose_one_record(site: Site) -> None:
    put(site.start(*FLAGS), b"old")
    stop(site)


@pytest.mark.parametrize("flags", [(), ("--to", "2d"), ("--read-only",), ("--stream", STREAM)], ids=lambda it: "".join(it[:1]))
def test_a_restore_after_the_retention_period_has_the_records(site: Site, clock: Clock, flags: tuple[str, ...]) -> None:
    lose_one_record(site)
    clock.set("+3d")
    kinesis = site.recover(*flags, server_flags=FLAGS)
    wait_for_stop_warning(site)
    assert read(kinesis) == [b"old"]
    site.server.restart()
    assert read(kinesis) == [b"old"]


@pytest.mark.parametrize("error", ["+400d", "-400d"])
def test_a_restore_with_a_wrong_clock_loses_nothing(site: Site, clock: Clock, error: str) -> None:
    lose_one_record(site)
    clock.set(error)
    kinesis = site.recover(server_flags=FLAGS)
    assert read(kinesis) == [b"old"]
    assert site.server.stop() == 0
    clock.set("+0")
    site.server.start()
    put(kinesis, b"new")
    assert read(kinesis) == [b"old", b"new"]


def test_a_stop_before_the_point_does_not_count_either(site: Site, clock: Clock) -> None:
    """The second restore finds a recent point, whose server has kept records from three days before."""
    lose_one_record(site)
    clock.set("+3d")
    put(site.recover(server_flags=COLLECTING), b"new")
    site.back_up()
    stop(site)
    assert read(site.recover(server_flags=COLLECTING)) == [b"old", b"new"]


def test_the_records_expire_if_the_clock_is_trusted(site: Site, clock: Clock) -> None:
    lose_one_record(site)
    clock.set("+3d")
    kinesis = site.recover(server_flags=(*FLAGS, "--trust-clock"))
    k.eventually(lambda: read(kinesis) == [], what="the expiry")


@pytest.mark.nightly
def test_the_time_to_live_of_an_item_does_not_count_the_stop(site: Site, clock: Clock) -> None:
    site.start(*FLAGS)
    tables = k.client(site.server, "dynamodb")
    tables.create_table(
        TableName="app",
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
    )
    tables.update_time_to_live(TableName="app", TimeToLiveSpecification={"AttributeName": "expires", "Enabled": True})
    for name, seconds in (("due", -3600), ("alive", 3600)):
        tables.put_item(TableName="app", Item={"id": {"S": name}, "expires": {"N": str(int(time.time()) + seconds)}})
    stop(site)
    clock.set("+3d")
    site.recover(server_flags=FLAGS)
    tables = k.client(site.server, "dynamodb")

    def names() -> list[str]:
        return [it["id"]["S"] for it in tables.scan(TableName="app")["Items"]]

    k.eventually(lambda: "due" not in names(), what="a round of expiry", seconds=100)
    assert names() == ["alive"]
