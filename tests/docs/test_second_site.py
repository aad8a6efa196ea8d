"""The commands of "Fail over to a second site" work as shown, and an application that follows them gets every record."""

from __future__ import annotations

import re
import time
from pathlib import Path

import pytest

from docs.pages import ANY_CREDENTIALS, Shell, blocks
from harness import kinesis as k
from harness.server import Server
from harness.waiting import eventually


def process(server: Server) -> set[bytes]:
    """Reads after the checkpoints of `billing`, and stores new ones."""
    kinesis, dynamodb = k.client(server), k.client(server, "dynamodb")
    found = set()
    for lease in dynamodb.scan(TableName="billing")["Items"]:
        position = {"StartingSequenceNumber": lease["checkpoint"]["S"]}
        iterator = k.iterator(kinesis, "orders", lease["leaseKey"]["S"], "AFTER_SEQUENCE_NUMBER", **position)
        for record in kinesis.get_records(ShardIterator=iterator)["Records"]:
            found.add(record["Data"])
            lease["checkpoint"]["S"] = record["SequenceNumber"]
        dynamodb.put_item(TableName="billing", Item=lease)
    return found


@pytest.mark.nightly
def test_no_record_is_missing_after_a_failover_and_the_way_back(tmp_path: Path) -> None:
    page = blocks("docs/operate/second-site.md")
    functions, manifest, prepare, fail_over, copy_the_rest, opposite_mirror, move_application, turn_around = page
    written: set[bytes] = set()

    def write(server: Server) -> set[bytes]:
        new = {b"%d" % (len(written) + index) for index in range(10)}
        k.client(server).put_records(StreamName="orders", Records=[{"PartitionKey": it.decode(), "Data": it} for it in new])
        written.update(new)
        return new

    with Server(data_dir=tmp_path / "first") as first, Server(data_dir=tmp_path / "second") as second:
        replace = {"127.0.0.1:4567": f"127.0.0.1:{first.port}", "127.0.0.1:4568": f"127.0.0.1:{second.port}"}
        k.client(first).create_stream(StreamName="orders", ShardCount=3)
        k.wait_active(k.client(first), "orders")
        with Shell(tmp_path, replace=replace, env={**ANY_CREDENTIALS, "AWS_ENDPOINT_URL": first.endpoint}) as shell:

            def run(command: str) -> str:
                done = shell.run(command)
                assert done.returncode == 0, done.stdout
                return done.stdout

            for block in (functions, manifest, prepare):
                shell.run_block(block)
            run("first consumers reset billing --stream orders --to trim-horizon --create")
            copied = write(first)
            run("second pipe wait from-first")
            run("second pipe pause from-first")
            eventually(lambda: "paused (" in run("second pipe list"), what="the pause")
            write(first)
            first.kill()
            lost = time.time()
            run("second pipe resume from-first")

            assert "has not caught up" in shell.run("second pipe wait from-first --wait 1s").stdout
            shell.run_block(fail_over)
            seen = process(second)
            assert seen == copied
            write(second)
            lag = re.compile(r'anabranch_mirror_lag_seconds\{pipe="from-first",stream="orders"\} (\d+)')
            eventually(lambda: any(int(it) > 10 for it in lag.findall(second.metrics())), what="a growing lag")
            away = time.time() - lost
            assert int(lag.findall(second.metrics())[0]) >= away

            first.start()
            shell.run_block(copy_the_rest)
            shell.run_block(opposite_mirror)
            seen |= process(second)
            write(second)
            shell.run_block(move_application)
            write(second)
            shell.run_block(turn_around)
            last = write(first)
            assert seen | process(first) == written
            run("second pipe wait from-first")
            assert process(second) >= last
