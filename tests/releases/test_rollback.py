"""The last release opens what this one has stored, although it cannot read its index."""

import pytest

from harness import kinesis as k
from harness.server import Server
from releases.archive import LAST, built

SHARDS = 4


@pytest.mark.nightly
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("end", [Server.stop, Server.kill])
def test_records_outlast_a_rollback_and_a_second_upgrade(monkeypatch, end) -> None:
    old_binary = built(LAST) / "bin/anabranch"
    with Server() as server:
        kinesis = k.client(server)
        kinesis.create_stream(StreamName="orders", ShardCount=SHARDS)
        k.wait_active(kinesis, "orders")
        sent = []

        def check_and_put() -> None:
            stored = k.read_stream(kinesis, "orders")
            assert sorted(record["Data"] for records in stored.values() for record in records) == sorted(sent)
            # Small and large log entries, which fill several segments.
            for call in range(150):
                data = [f"{len(sent) + number} ".encode().ljust(20_000 if call % 5 == 0 else 20) for number in range(12)]
                records = [{"Data": it, "PartitionKey": str(number)} for number, it in enumerate(data)]
                assert kinesis.put_records(StreamName="orders", Records=records)["FailedRecordCount"] == 0
                sent.extend(data)

        check_and_put()
        server.stop()
        server.start()
        check_and_put()
        end(server)
        with monkeypatch.context() as patch:
            patch.setenv("ANABRANCH_BIN", str(old_binary))
            server.start()
            check_and_put()
            end(server)
        server.start()
        check_and_put()
