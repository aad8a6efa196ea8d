"""The DynamoDB API for leases: what the Kinesis Client Library calls, conditions, indexes, limits, and a killed server."""

from __future__ import annotations

import time

import pytest

from harness import kinesis as k
from harness.server import Server

LEASE_TABLE = {
    "KeySchema": [{"AttributeName": "leaseKey", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "leaseKey", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}
OWNER_INDEX = {
    "IndexName": "LeaseOwnerToLeaseKeyIndex",
    "KeySchema": [
        {"AttributeName": "leaseOwner", "KeyType": "HASH"},
        {"AttributeName": "leaseKey", "KeyType": "RANGE"},
    ],
    "Projection": {"ProjectionType": "KEYS_ONLY"},
}


@pytest.fixture(scope="module")
def dynamodb(server):
    return k.client(server, "dynamodb")


@pytest.fixture
def table(dynamodb) -> str:
    name = k.unique_name("leases")
    dynamodb.create_table(TableName=name, **LEASE_TABLE)
    return name


def lease(key: str, owner: str = "w1", counter: int = 1) -> dict:
    return {"leaseKey": {"S": key}, "leaseOwner": {"S": owner}, "leaseCounter": {"N": str(counter)}}


def test_a_table_has_aws_names_and_times(dynamodb, table):
    described = dynamodb.describe_table(TableName=table)["Table"]
    assert described["TableStatus"] == "ACTIVE"
    assert described["TableArn"] == f"arn:aws:dynamodb:us-east-1:000000000000:table/{table}"
    assert abs(described["CreationDateTime"].timestamp() - time.time()) < 60
    assert described["BillingModeSummary"]["BillingMode"] == "PAY_PER_REQUEST"
    assert table in dynamodb.list_tables()["TableNames"]


def test_warm_throughput_is_active(dynamodb):
    """The AWS provider of Terraform waits for it, and replaces a table that never has it."""
    on_demand, provisioned = k.unique_name("leases"), k.unique_name("leases")
    attributes = [{"AttributeName": name, "AttributeType": "S"} for name in ("leaseKey", "leaseOwner")]
    indexed = {**LEASE_TABLE, "AttributeDefinitions": attributes, "GlobalSecondaryIndexes": [OWNER_INDEX]}
    dynamodb.create_table(TableName=on_demand, **indexed)
    described = dynamodb.describe_table(TableName=on_demand)["Table"]
    default = {"ReadUnitsPerSecond": 12000, "WriteUnitsPerSecond": 4000, "Status": "ACTIVE"}
    assert described["WarmThroughput"] == described["GlobalSecondaryIndexes"][0]["WarmThroughput"] == default

    capacity = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": {"ReadCapacityUnits": 10, "WriteCapacityUnits": 5}}
    dynamodb.create_table(TableName=provisioned, **{**LEASE_TABLE, **capacity})
    warm = dynamodb.describe_table(TableName=provisioned)["Table"]["WarmThroughput"]
    assert warm == {"ReadUnitsPerSecond": 10, "WriteUnitsPerSecond": 5, "Status": "ACTIVE"}


def test_a_lease_has_one_owner(dynamodb, table):
    """The old parameters, as KCL 1 to 3 send them."""
    dynamodb.put_item(TableName=table, Item=lease("s"), Expected={"leaseKey": {"Exists": False}})
    with k.refused("ConditionalCheckFailedException"):
        dynamodb.put_item(TableName=table, Item=lease("s"), Expected={"leaseKey": {"Exists": False}})

    def take(owner: str, counter: int) -> None:
        dynamodb.update_item(
            TableName=table,
            Key={"leaseKey": {"S": "s"}},
            Expected={"leaseCounter": {"Value": {"N": str(counter)}}},
            AttributeUpdates={
                "leaseOwner": {"Action": "PUT", "Value": {"S": owner}},
                "leaseCounter": {"Action": "ADD", "Value": {"N": "1"}},
            },
        )

    take("w2", 1)
    with k.refused("ConditionalCheckFailedException"):
        take("w3", 1)
    item = dynamodb.get_item(TableName=table, Key={"leaseKey": {"S": "s"}}, ConsistentRead=True)["Item"]
    assert item == lease("s", "w2", 2)


def test_expressions_indexes_and_parallel_scans(dynamodb, table):
    dynamodb.update_table(
        TableName=table,
        AttributeDefinitions=[
            *LEASE_TABLE["AttributeDefinitions"],
            {"AttributeName": "leaseOwner", "AttributeType": "S"},
        ],
        GlobalSecondaryIndexUpdates=[{"Create": OWNER_INDEX}],
    )

    def is_ready() -> bool:
        indexes = dynamodb.describe_table(TableName=table)["Table"]["GlobalSecondaryIndexes"]
        return indexes[0]["IndexStatus"] == "ACTIVE"

    k.eventually(is_ready, what="the index")
    requests = [{"PutRequest": {"Item": lease(f"s{number}", f"w{number % 2}")}} for number in range(20)]
    dynamodb.batch_write_item(RequestItems={table: requests})
    owned = dynamodb.query(
        TableName=table,
        IndexName="LeaseOwnerToLeaseKeyIndex",
        KeyConditionExpression="leaseOwner = :o",
        ExpressionAttributeValues={":o": {"S": "w1"}},
    )
    assert owned["Count"] == 10
    pages = [dynamodb.scan(TableName=table, Segment=segment, TotalSegments=4)["Items"] for segment in range(4)]
    assert sorted(item["leaseKey"]["S"] for page in pages for item in page) == sorted(f"s{number}" for number in range(20))
    with k.refused("ConditionalCheckFailedException") as caught:
        dynamodb.update_item(
            TableName=table,
            Key={"leaseKey": {"S": "s1"}},
            UpdateExpression="SET #o = :o REMOVE #c",
            ConditionExpression="#c = :c",
            ExpressionAttributeNames={"#o": "leaseOwner", "#c": "leaseCounter"},
            ExpressionAttributeValues={":o": {"S": "w9"}, ":c": {"N": "7"}},
            ReturnValuesOnConditionCheckFailure="ALL_OLD",
        )
    assert caught.value.response["Item"] == lease("s1", "w1")


def test_a_transaction_changes_everything_or_nothing(dynamodb, table):
    def move(condition: str) -> None:
        dynamodb.transact_write_items(
            TransactItems=[
                {"Put": {"TableName": table, "Item": lease("new")}},
                {"Delete": {"TableName": table, "Key": {"leaseKey": {"S": "old"}}, "ConditionExpression": condition}},
            ]
        )

    dynamodb.put_item(TableName=table, Item=lease("old"))
    with k.refused("TransactionCanceledException"):
        move("attribute_exists(noSuchAttribute)")
    assert [item["leaseKey"]["S"] for item in dynamodb.scan(TableName=table)["Items"]] == ["old"]
    move("attribute_exists(leaseOwner)")
    assert [item["leaseKey"]["S"] for item in dynamodb.scan(TableName=table)["Items"]] == ["new"]


def test_wrong_requests_are_refused_and_change_nothing(dynamodb, server, table):
    with k.refused("ResourceNotFoundException"):
        dynamodb.get_item(TableName="missing", Key={"leaseKey": {"S": "s"}})
    with k.refused("ResourceInUseException"):
        dynamodb.create_table(TableName=table, **LEASE_TABLE)
    with k.refused("ValidationException"):
        dynamodb.put_item(TableName=table, Item={"other": {"S": "s"}})
    with k.refused("ValidationException", contains="Invalid UpdateExpression"):
        dynamodb.update_item(TableName=table, Key={"leaseKey": {"S": "s"}}, UpdateExpression="SETT a = 1")
    with k.refused("UnknownOperationException", contains="does not offer ListBackups"):
        dynamodb.list_backups()
    assert dynamodb.scan(TableName=table)["Count"] == 0


def test_tables_survive_a_killed_server_with_their_settings():
    with Server() as server:
        dynamodb = k.client(server, "dynamodb")
        dynamodb.create_table(TableName="leases", Tags=[{"Key": "team", "Value": "a"}], **LEASE_TABLE)
        dynamodb.update_time_to_live(TableName="leases", TimeToLiveSpecification={"AttributeName": "expires", "Enabled": True})
        dynamodb.update_continuous_backups(
            TableName="leases", PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True}
        )
        for number in range(50):
            dynamodb.put_item(TableName="leases", Item=lease(f"s{number}", counter=number))
        dynamodb.delete_item(TableName="leases", Key={"leaseKey": {"S": "s0"}})
        before = dynamodb.describe_table(TableName="leases")["Table"]
        server.restart()
        after = dynamodb.describe_table(TableName="leases")["Table"]
        assert after == before
        assert dynamodb.scan(TableName="leases")["Count"] == 49
        ttl = dynamodb.describe_time_to_live(TableName="leases")["TimeToLiveDescription"]
        assert ttl == {"TimeToLiveStatus": "ENABLED", "AttributeName": "expires"}
        backups = dynamodb.describe_continuous_backups(TableName="leases")["ContinuousBackupsDescription"]
        assert backups["PointInTimeRecoveryDescription"]["PointInTimeRecoveryStatus"] == "ENABLED"
        tags = dynamodb.list_tags_of_resource(ResourceArn=after["TableArn"])["Tags"]
        assert tags == [{"Key": "team", "Value": "a"}]


def test_a_restart_keeps_items_outside_an_index_and_tokens():
    with Server() as server:
        dynamodb = k.client(server, "dynamodb")
        dynamodb.create_table(TableName="leases", **LEASE_TABLE)
        dynamodb.put_item(TableName="leases", Item={**lease("free"), "leaseOwner": {"NULL": True}})
        attributes = [{"AttributeName": name, "AttributeType": "S"} for name in ("leaseKey", "leaseOwner")]
        dynamodb.update_table(
            TableName="leases", AttributeDefinitions=attributes, GlobalSecondaryIndexUpdates=[{"Create": OWNER_INDEX}]
        )
        free = {"TableName": "leases", "Key": {"leaseKey": {"S": "free"}}}
        add = {**free, "UpdateExpression": "ADD leaseCounter :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
        dynamodb.transact_write_items(ClientRequestToken="once", TransactItems=[{"Update": add}])
        server.restart()
        dynamodb.transact_write_items(ClientRequestToken="once", TransactItems=[{"Update": add}])
        assert dynamodb.get_item(**free)["Item"]["leaseCounter"] == {"N": "2"}
        assert dynamodb.scan(TableName="leases", IndexName=OWNER_INDEX["IndexName"])["Count"] == 0


def test_requests_beyond_a_limit_are_rejected(dynamodb, table):
    with k.refused("ValidationException", contains="Invalid ConditionExpression"):
        dynamodb.put_item(TableName=table, Item=lease("s"), ConditionExpression="(" * 4000 + "a=b")
    with k.refused("ValidationException", contains="Item size has exceeded"):
        dynamodb.put_item(TableName=table, Item={**lease("s"), "data": {"S": "x" * 410_000}})
    largest = {**lease("s"), "data": {"S": "x" * 409_000}}
    dynamodb.put_item(TableName=table, Item=largest, ConditionExpression="NOT " * 300 + "a<>b")


def test_a_full_table_keeps_its_leases():
    with Server("--table-size-max", "100KiB") as server:
        dynamodb = k.client(server, "dynamodb")
        dynamodb.create_table(TableName="leases", **LEASE_TABLE)
        dynamodb.put_item(TableName="leases", Item=lease("s"))
        large = {**lease("large"), "data": {"S": "x" * 90_000}}
        dynamodb.put_item(TableName="leases", Item=large)
        with k.refused("LimitExceededException", contains="AWS_ENDPOINT_URL_DYNAMODB"):
            dynamodb.put_item(TableName="leases", Item={**large, "leaseKey": {"S": "larger"}})
        assert dynamodb.scan(TableName="leases", Select="COUNT")["Count"] == 2
        # Leases do not grow when they are renewed.
        dynamodb.put_item(TableName="leases", Item=lease("s", counter=2))


def test_the_api_does_not_show_the_stream_of_the_tables(dynamodb, kinesis, table):
    assert not [name for name in kinesis.list_streams()["StreamNames"] if name.startswith("anabranch.")]
    with k.refused("ResourceNotFoundException"):
        kinesis.describe_stream_summary(StreamName="anabranch.internal.tables")
    with k.refused("InvalidArgumentException", contains="reserved"):
        kinesis.create_stream(StreamName="anabranch.internal.mine", ShardCount=1)


def test_tables_can_be_off():
    with Server("--tables", "off") as server, k.refused("UnknownOperationException", contains="--tables off"):
        k.client(server, "dynamodb").list_tables()
