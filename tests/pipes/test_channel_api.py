"""The operations of channels through boto3: defaults, refusals, tags, permissions, and what they mean for streams."""

from __future__ import annotations

import copy
import json
import subprocess
from collections.abc import Iterator
from pipes.channels import ROLE, Channel, role, server_with
from pipes.programs import Store

import pytest

from harness import kinesis as k
from harness.server import Server, binary

SCHEMA = json.dumps({"properties": {"at": {"type": "string", "format": "date-time"}, "page": {"type": "string"}}})
PAIR = {"access_key": "AKIAADMIN", "secret_key": "admin-secret"}


@pytest.fixture(scope="module")
def store() -> Iterator[Store]:
    with Store() as running:
        yield running


@pytest.fixture(scope="module")
def server(store, tmp_path_factory) -> Iterator[Server]:
    folder = tmp_path_factory.mktemp("channels")
    allow = lambda *actions: [{"actions": [f"kinesis:{it}" for it in actions], "streams": ["channel-*"]}]  # noqa: E731
    users = {
        "team": allow("*"),
        "other": allow("*"),
        "creator": allow("CreateChannel"),
        "stranger": [{"actions": ["*"], "streams": ["x"]}],
    }
    keys = [{"accessKeyId": name, "secretAccessKey": "a-secret", "userName": name, "allow": it} for name, it in users.items()]
    (folder / "keys.json").write_text(json.dumps([*keys, {"accessKeyId": "AKIAADMIN", "secretAccessKey": "admin-secret"}]))
    secrets = {
        "channel-role-delivery": role(
            store, callers="arn:aws:iam::000000000000:user/tea* arn:aws:iam::000000000000:user/creator"
        ),
        "channel-role-my-tables": role(store, catalog=f"http://127.0.0.1:{store.port}"),
        "channel-role-no-keys": {"AWS_ENDPOINT_URL": "http://127.0.0.1:1"},
        "channel-schemas-web": {"click": SCHEMA, "list": '{"type": "array"}'},
        "of-a-pipe": role(store),
    }
    with server_with(folder, secrets, "--credentials", str(folder / "keys.json"), anonymous=False) as running:
        yield running


@pytest.fixture(scope="module")
def kinesis(server):
    return k.client(server, **PAIR)


@pytest.fixture
def channel(kinesis, store) -> Channel:
    channel = Channel(kinesis, store)
    del channel.destination["DataFreshnessInSeconds"]
    return channel


def test_a_channel_is_created_with_defaults_updated_and_deleted(kinesis, channel):
    created = channel.create(until=None)
    assert created["ChannelStatus"] == "CREATING"
    assert created["ChannelARN"] == f"arn:aws:kinesis:us-east-1:000000000000:channel/{channel.id}"
    bucket = {"BucketARN": "arn:aws:s3:::records", "ExpectedBucketOwner": "000000000000"}
    destination = created["S3DestinationConfiguration"]
    assert destination["DataFreshnessInSeconds"] == 300
    assert destination["DeadLetterQueueS3Configuration"] == bucket | {"ErrorOutputPrefix": "kinesis-channel-errors/"}
    assert destination["StorageConfiguration"]["StorageClass"] == "STANDARD"
    assert destination["StorageConfiguration"]["OutputKeyTemplate"].endswith("-!{HH}-!{mm}!{extension}")
    logs = {"Enabled": False, "LogGroupName": f"/aws/kinesis/{channel.name}/{channel.id}", "LogStreamName": "DestinationDelivery"}
    assert created["LoggingConfiguration"] == {"CloudWatchLogs": logs}
    summary = kinesis.describe_stream_summary(StreamName=channel.stream)["StreamDescriptionSummary"]
    assert created["StreamConfigurationList"][0]["StreamCreationTimestamp"] == summary["StreamCreationTimestamp"]
    kinesis.get_waiter("channel_active").wait(ChannelARN=channel.arn, WaiterConfig={"Delay": 1, "MaxAttempts": 60})
    assert channel.until("ACTIVE") == created | {"ChannelStatus": "ACTIVE"}

    for refused, code in [
        ({"S3DestinationConfiguration": {"DataFreshnessInSeconds": 901}}, "ValidationException"),
        ({"S3TablesDestinationConfiguration": {"DataFreshnessInSeconds": 600}}, "InvalidArgumentException"),
    ]:
        with k.refused(code):
            kinesis.update_channel(ChannelARN=channel.arn, **refused)
    updated = kinesis.update_channel(
        ChannelARN=channel.arn,
        S3DestinationConfiguration={"DataFreshnessInSeconds": 900},
        LoggingConfiguration={"CloudWatchLogs": {"Enabled": True, "LogStreamName": "mine"}},
    )["ChannelDescription"]
    assert (updated["ChannelStatus"], updated["S3DestinationConfiguration"]["DataFreshnessInSeconds"]) == ("UPDATING", 900)
    assert updated["LoggingConfiguration"]["CloudWatchLogs"] == logs | {"Enabled": True, "LogStreamName": "mine"}
    assert channel.until("ACTIVE") == updated | {"ChannelStatus": "ACTIVE"}

    kinesis.delete_channel(ChannelARN=channel.arn)
    assert channel.create()["ChannelId"] != created["ChannelId"]
    for call in (kinesis.describe_channel, kinesis.update_channel, kinesis.delete_channel):
        with k.refused("ResourceNotFoundException"):
            call(ChannelARN=created["ChannelARN"])


def test_a_stream_with_a_channel_counts_it_and_stays_on_demand(kinesis, channel, store):
    count = lambda: kinesis.describe_stream_summary(StreamName=channel.stream)["StreamDescriptionSummary"]["ChannelCount"]  # noqa: E731
    before = kinesis.describe_limits()["ChannelCount"]
    channel.create(until=None)
    assert (count(), kinesis.describe_limits()["ChannelCount"]) == (1, before + 1)
    provisioned = {"StreamARN": k.stream_arn(channel.stream), "StreamModeDetails": {"StreamMode": "PROVISIONED"}}
    with k.refused("ResourceInUseException", contains="has channels"):
        kinesis.update_stream_mode(**provisioned)
    with k.refused("ResourceInUseException", contains="has channels"):
        kinesis.delete_stream(StreamName=channel.stream, EnforceConsumerDeletion=True)
    with k.refused(
        "LimitExceededException", contains="channels with destination type S3 that can be associated with stream arn:"
    ):
        kinesis.create_channel(**channel.request | {"ChannelName": "second"})
    elsewhere = Channel(kinesis, store).request["StreamConfigurationList"]
    with k.refused("ResourceInUseException", contains="already exists"):
        kinesis.create_channel(**channel.request | {"StreamConfigurationList": elsewhere})
    kinesis.delete_channel(ChannelARN=channel.arn)
    assert count() == 0
    kinesis.update_stream_mode(**provisioned)
    with k.refused("ValidationException", contains="Provisioned mode. Please enable On-demand mode to use this feature."):
        channel.create()
    k.wait_active(kinesis, channel.stream)
    kinesis.delete_stream(StreamName=channel.stream)


def changed(request: dict, path: str, value: object) -> dict:
    request = target = copy.deepcopy(request)
    *parents, last = (int(it) if it.isdigit() else it for it in path.split("."))
    for step in parents:
        target = target[step]
    if value is None:
        del target[last]
    else:
        target[last] = value
    return request


def assert_refusals(channel: Channel, rows: list[tuple[str, object, str, str]]) -> None:
    for path, value, code, text in rows:
        with k.refused(f"{code}Exception", contains=text):
            channel.kinesis.create_channel(**changed(channel.request, path, value))
    listed = channel.kinesis.list_channels(StreamFilter=[{"StreamARN": k.stream_arn(channel.stream)}])
    assert listed["ChannelSummaries"] == []


def test_an_invalid_channel_to_a_bucket_is_refused(channel):
    template, streams = "S3DestinationConfiguration.StorageConfiguration.OutputKeyTemplate", "StreamConfigurationList"
    letters = {"BucketARN": "arn:aws:s3:::records", "ExpectedBucketOwner": "000000000000", "ErrorOutputPrefix": "a/../"}
    alias = {"EncryptionType": "KMS", "KeyId": "arn:aws:kms:us-east-1:000000000000:alias/aws/kinesis"}
    templates = ["/a!{extension}", "a//b!{extension}", "a..b!{extension}", "./a!{extension}", "!{shard}!{extension}", "a/!{yyyy"]
    templates += ["!{extension}/a", "no-extension", "a!{extension:.JSON}", "!{channel-name}" * 60 + "!{extension}"]
    assert_refusals(
        channel,
        [
            *[(template, it, "Validation", "OutputKeyTemplate") for it in templates],
            (
                template,
                "a/../b",
                "Validation",
                "must not contain consecutive periods, period-only path segments, or start with /",
            ),
            (template, "a//b", "Validation", "must not contain consecutive slashes (//)"),
            (template, "!{foo", "Validation", "contains an unclosed variable placeholder"),
            (template, "!{yyyy}/!{partition-id}", "Validation", "contains invalid variable: !{partition-id}"),
            ("S3DestinationConfiguration", None, "InvalidArgument", "Exactly one"),
            ("S3DestinationConfiguration.DataFreshnessInSeconds", 299, "Validation", "between 300 and 900."),
            ("S3DestinationConfiguration.DeadLetterQueueS3Configuration", letters, "Validation", "ErrorOutputPrefix"),
            (streams, channel.request[streams] * 2, "Validation", "should contain exactly 1 stream."),
            (f"{streams}.0.StreamARN", k.stream_arn("no-such"), "ResourceNotFound", "no-such"),
            (f"{streams}.0.RecordConfiguration.RecordFormatType", "GSR_JSON", "Validation", "GSR_JSON"),
            ("EncryptionConfiguration", alias, "Validation", "KeyId"),
            ("Tags", {"aws:a": "b"}, "InvalidArgument", "aws:"),
            ("ServiceExecutionRoleARN", ROLE.replace("delivery", "of-a-pipe"), "InvalidArgument", "channel-role-of-a-pipe"),
            ("ServiceExecutionRoleARN", ROLE.replace("delivery", "no-keys"), "InvalidArgument", "AWS_ACCESS_KEY_ID"),
        ],
    )


def test_an_invalid_channel_to_a_table_is_refused(kinesis, store):
    channel = Channel(kinesis, store, schema="click")
    del channel.destination["DataFreshnessInSeconds"]
    channel.request["ServiceExecutionRoleARN"] = ROLE.replace("delivery", "service-role/My_Tables")
    records, table = "StreamConfigurationList.0.RecordConfiguration", "S3TablesDestinationConfiguration.S3TablesConfigurationList"
    schema = channel.records["GSRSchemaARN"]
    assert_refusals(
        channel,
        [
            (f"{records}.RecordFormatType", "STRING", "Validation", "JSON or GSR_JSON"),
            (f"{records}.GSRSchemaARN", None, "Validation", "GSRSchemaARN"),
            (f"{records}.GSRSchemaARN", schema.replace("/click", "/none"), "ResourceNotFound", "channel-schemas-web"),
            (f"{records}.GSRSchemaARN", schema.replace("/click", "/list"), "Validation", "must describe an object"),
            (table, [channel.table] * 2, "Validation", "should contain exactly 1 table configuration."),
            (f"{table}.0.PartitionSpec", None, "Validation", "PartitionSpec"),
            (f"{table}.0.PartitionSpec.PartitionFields.0.SourceName", "page", "Validation", "date-time"),
            (f"{table}.0.TableBucketARN", "arn:aws:s3tables:us-east-1:111111111111:bucket/abc", "Validation", "account"),
            ("ServiceExecutionRoleARN", ROLE, "InvalidArgument", "the entry catalog"),
        ],
    )


def test_channels_are_listed_in_pages_and_by_stream(kinesis, store):
    channels = [Channel(kinesis, store) for _ in range(3)]
    for channel in channels:
        del channel.destination["DataFreshnessInSeconds"]
        channel.create(until=None)
    streams = [{"StreamARN": k.stream_arn(it.stream)} for it in channels]
    pages = kinesis.get_paginator("list_channels").paginate(StreamFilter=streams, PaginationConfig={"PageSize": 2})
    pages = [page["ChannelSummaries"] for page in pages]
    assert [len(page) for page in pages] == [2, 1]
    assert [it["ChannelName"] for page in pages for it in page] == sorted(it.name for it in channels)
    (stream,) = pages[1][0]["Streams"]
    assert pages[1][0]["ChannelDestinationType"] == "S3"
    assert len(kinesis.list_channels(StreamFilter=[stream])["ChannelSummaries"]) == 1
    assert kinesis.list_channels(StreamFilter=[stream | {"StreamCreationTimestamp": 1}])["ChannelSummaries"] == []
    with k.refused("ValidationException", "Invalid NextToken."):
        kinesis.list_channels(NextToken="damaged")


def test_a_command_lists_the_channels(server, channel):
    channel.create()
    env = {"AWS_ACCESS_KEY_ID": PAIR["access_key"], "AWS_SECRET_ACCESS_KEY": PAIR["secret_key"]}
    table = subprocess.check_output([binary(), "channels", "--endpoint-url", server.endpoint], env=env, text=True, timeout=60)
    assert [channel.name, channel.stream, "s3", "active"] in [line.split()[:4] for line in table.splitlines()]


def test_a_channel_has_tags(kinesis, channel):
    channel.request["Tags"] = {"team": "web", "stage": "test"}
    channel.create()
    kinesis.tag_resource(ResourceARN=channel.arn, Tags={"stage": "production", "cost": "1"})
    kinesis.untag_resource(ResourceARN=channel.arn, TagKeys=["team"])
    with k.refused("InvalidArgumentException"):
        kinesis.tag_resource(ResourceARN=channel.arn, Tags={f"k{number}": "v" for number in range(49)})
    tags = kinesis.list_tags_for_resource(ResourceARN=channel.arn)["Tags"]
    assert tags == [{"Key": "cost", "Value": "1"}, {"Key": "stage", "Value": "production"}]
    assert channel.describe()["ChannelStatus"] == "ACTIVE"
    with k.refused("ResourceNotFoundException"):
        kinesis.list_tags_for_resource(ResourceARN=f"{channel.arn}0")


def test_a_caller_needs_the_stream_and_the_role(server, channel):
    team, other, creator, stranger = (
        k.client(server, access_key=it, secret_key="a-secret") for it in ("team", "other", "creator", "stranger")
    )
    for client, missing in [(stranger, "CreateChannel"), (creator, "AssociateStreamsWithChannel"), (other, "iam:PassRole")]:
        with k.refused("AccessDeniedException", contains=missing):
            client.create_channel(**channel.request)
    arn = team.create_channel(**channel.request)["ChannelDescription"]["ChannelARN"]
    for name in (arn, arn.replace("arn:aws:", "arn:aws-cn:")):
        for call in (stranger.describe_channel, stranger.update_channel, stranger.delete_channel):
            with k.refused("AccessDeniedException"):
                call(ChannelARN=name)
        with k.refused("AccessDeniedException"):
            stranger.tag_resource(ResourceARN=name, Tags={"a": "b"})
    with k.refused("AccessDeniedException"):
        team.list_channels()
    team.delete_channel(ChannelARN=arn)
    with k.refused("ResourceNotFoundException"):
        team.describe_channel(ChannelARN=arn)
