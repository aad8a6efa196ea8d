"""Consumers that work only when a test calls them: an application with a lease table, and the worker of a queue."""

from __future__ import annotations

from harness import kinesis as k


def process(kinesis, dynamodb, application: str, stream: str = "orders") -> list[bytes]:
    """Reads after the checkpoints, and stores new ones. As the KCL does, it continues in the children of a finished shard."""
    leases = {it["leaseKey"]["S"]: it for it in dynamodb.scan(TableName=application)["Items"]}
    found = []
    for shard in k.shards(kinesis, stream):
        name = shard["ShardId"]
        if name not in leases and {shard.get("ParentShardId"), shard.get("AdjacentParentShardId")} & leases.keys():
            first = shard["SequenceNumberRange"]["StartingSequenceNumber"]
            leases[name] = {"leaseKey": {"S": name}, "leaseCounter": {"N": "0"}, "checkpoint": {"S": first}}
        if name not in leases or leases[name]["checkpoint"]["S"] == "SHARD_END":
            continue
        checkpoint = leases[name]["checkpoint"]
        iterator = k.iterator(kinesis, stream, name, "AFTER_SEQUENCE_NUMBER", StartingSequenceNumber=checkpoint["S"])
        while iterator:
            page = kinesis.get_records(ShardIterator=iterator)
            iterator = page.get("NextShardIterator")
            found += [it["Data"] for it in page["Records"]]
            if not iterator:
                checkpoint["S"] = "SHARD_END"
            elif page["Records"]:
                checkpoint["S"] = page["Records"][-1]["SequenceNumber"]
            else:
                break
        dynamodb.put_item(TableName=application, Item=leases[name])
    return found


def drain(kinesis, queue: str) -> list[bytes]:
    """Receives and acknowledges records until a receive is empty."""
    (arn,) = [it["QueueARN"] for it in kinesis.list_queues()["QueueSummaries"] if it["QueueName"] == queue]
    found = []
    while records := kinesis.receive_queue_records(QueueARN=arn, WaitTimeSeconds=1, Limit=10)["QueueRecords"]:
        found += [it["Data"] for it in records]
        kinesis.acknowledge_queue_records(QueueARN=arn, Entries=[{"ReceiptHandle": it["ReceiptHandle"]} for it in records])
    return found
