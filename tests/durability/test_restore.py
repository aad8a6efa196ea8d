"""A server that runs on an older copy of its data directory rejects the positions of lost records."""

import shutil
import time

from harness import kinesis as k


def test_no_consumer_skips_the_records_after_a_restore(server, new_stream, tmp_path):
    def put(data, count):
        answer = k.client(server).put_records(StreamName=stream, Records=[{"PartitionKey": "a", "Data": data}] * count)
        return answer["Records"][-1]["SequenceNumber"]

    def after(number):
        return k.iterator(k.client(server), stream, kind="AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=number)

    def read(iterator):
        return [record["Data"] for record in k.client(server).get_records(ShardIterator=iterator)["Records"]]

    stream = new_stream(server.start(), 1)
    kept = put(b"kept", 3)
    server.kill()
    shutil.copytree(server.data_dir, tmp_path / "backup")
    server.start()
    lost = put(b"lost", 5)
    kept_iterator, lost_iterator = after(kept), after(lost)
    server.kill()
    # Sequence numbers have a resolution of one second.
    time.sleep(1)
    server.data_dir = tmp_path / "backup"
    server.start()
    # The lost position is first beyond the end, and then that of a new record.
    for count in (2, 8):
        put(b"new", count)
        with k.refused("InvalidArgumentException", contains="the shard has no such record"):
            after(lost)
        with k.refused("ExpiredIteratorException"):
            read(lost_iterator)
    assert read(after(kept)) == read(kept_iterator) == [b"new"] * 10
