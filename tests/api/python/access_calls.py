"""Every operation that the server dispatches, with a request for each way to address a team, and what that request needs.

The operations come from the source of the dispatchers. Their members come from AWS's models, or from the server's answer to
an unknown member. So a new operation is called without a change here, and is expected to need the action of its own name.
"""

from __future__ import annotations

import base64
import functools
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from pipes.channels import example

import botocore.session

from api.python.access_model import ANY_STREAM, Identity, Resource, arn_of, is_allowed
from api.python.access_teams import SHARD, Client, Response, Team, Teams

DATAPLANE = Path(__file__).parents[3] / "dataplane"
DENIED = "AccessDeniedException"
#: These answer every caller, with only what it may see.
FOR_EVERY_CALLER = {"anabranch:ListPipes", "anabranch:ListPodStatus", "anabranch:ListStreamStatus", "sts:GetCallerIdentity"}
FOR_EVERY_CALLER |= {"anabranch:ListFaults"}
#: These need permissions for each of their objects, and `test_manifest_operations.py` calls them with objects.
FOR_EVERY_CALLER |= {"anabranch:ApplyManifests", "anabranch:DeleteManifests", "anabranch:GetManifests"}
#: The operations that need another action than their own.
ACTIONS = {
    "anabranch:CheckRecord": "kinesis:GetRecords",
    "anabranch:ClearFaults": "anabranch:AddFault",
    "anabranch:DescribeFormat": "kinesis:GetRecords",
    "anabranch:DescribePositions": "kinesis:ListStreamConsumers",
    "anabranch:DescribePurge": "kinesis:DescribeStreamSummary",
    "anabranch:DescribeReplay": "anabranch:UpdatePipe",
    "anabranch:DescribeShardStatus": "kinesis:DescribeStreamSummary",
    "anabranch:DescribeStreamHistory": "kinesis:DescribeStreamSummary",
    "anabranch:DescribeStreamStatus": "kinesis:DescribeStreamSummary",
    "anabranch:DiscardDeadLetters": "anabranch:UpdatePipe",
    "anabranch:FailOver": "anabranch:UpdatePipe",
    "anabranch:FindOriginal": "kinesis:ListStreamConsumers",
    "anabranch:ListConsumers": "kinesis:ListStreamConsumers",
    "anabranch:ListDeadLetters": "kinesis:GetRecords",
    "anabranch:PurgeStream": "kinesis:DeleteStream",
    "anabranch:ReplayDeadLetters": "anabranch:UpdatePipe",
    "anabranch:ResetConsumer": "dynamodb:BatchWriteItem",
    "anabranch:SearchRecords": "kinesis:GetRecords",
    "anabranch:StorePositions": "anabranch:WritePipeState",
}
#: Values that pass the constraints of members, and that change little or fail after the permission was checked.
VALUES = {
    "AttributeDefinitions": [],
    "Data": "eA==",
    "NewStartingHashKey": "0",
    "Key": {"leaseKey": {"S": "x"}},
    "Item": {"leaseKey": {"S": "x"}},
    "KeySchema": [],
    "MetricData": [{"MetricName": "m", "Value": 1}],
    "Position": "TrimHorizon",
    "Prefixes": ["health/", "lease/"],
    "ShardId": SHARD,
    "ShardIteratorType": "TRIM_HORIZON",
    "StartingPosition": {"Type": "TRIM_HORIZON"},
}
#: The record becomes a dead letter at once, and a dead letter stays visible. So no receive has to wait.
RECEIVE = {"WaitTimeSeconds": 1, "Limit": 1, "VisibilityTimeoutSeconds": 0}
#: Optional members that an operation is called with.
OPTIONS = {
    "kinesis:CreateStream": {"ShardCount": 1, "StreamModeDetails": {"StreamMode": "ON_DEMAND"}},
    "kinesis:SubscribeToShard": {"DryRun": True},
    "kinesis:ReceiveQueueRecords": RECEIVE,
    "kinesis:ReceiveDeadLetterQueueRecords": RECEIVE,
    "anabranch:AddFault": {"Fault": "Error"},
    "anabranch:ApplyManifests": {"Manifests": []},
    "anabranch:CheckRecord": {"SequenceNumber": "0", "Checksum": 0},
    "anabranch:DeleteManifests": {"Objects": []},
    "anabranch:FindOriginal": {"MirrorName": "other", "From": 0},
    "anabranch:GetManifests": {"Kind": "DataStream"},
    "anabranch:DescribePositions": {"TargetOriginId": 0},
    "anabranch:DescribeShardStatus": {"ShardId": SHARD},
    "anabranch:ListPipeState": {"Prefixes": VALUES["Prefixes"]},
    "anabranch:ResetConsumer": {"Position": "TrimHorizon"},
    "anabranch:SearchRecords": {"From": "TrimHorizon"},
    "anabranch:StorePositions": {
        "MirrorName": "other",
        "TargetName": "other",
        "AskedAt": 0,
        "Report": {"OriginId": 0, "Time": 0, "Consumers": []},
    },
    "anabranch:WritePipeState": {"Entries": {"skip/other": None}},
}


@dataclass
class Call:
    operation: str
    body: dict
    #: Pairs of an action and a resource. All of them must be allowed.
    needs: list[tuple[str, Resource]]
    #: None if the call is for the whole account.
    team: Team | None


def listed(path: str, macro: str) -> list[str]:
    names = re.search(rf"^{macro}! {{(.*?)}}", (DATAPLANE / path).read_text(), re.DOTALL | re.MULTILINE)
    return re.findall(r"\w+", names[1])


@functools.cache
def operations() -> list[str]:
    """All but the one that issues credentials, which has no caller."""
    own = re.findall(r"(\w+): (?:Reads|Writes) {", (DATAPLANE / "api/gateway/src/own_operations/mod.rs").read_text())
    others = re.findall(r'&str = "(\w+:\w+)"', (DATAPLANE / "api/gateway/src/aws_services/mod.rs").read_text())
    others.remove("sts:AssumeRoleWithWebIdentity")
    return [
        *(f"kinesis:{it}" for it in listed("model/wire/src/action.rs", "actions")),
        *(f"dynamodb:{it}" for it in listed("model/wire/src/dynamodb.rs", "operations")),
        *(f"anabranch:{it}" for it in own),
        *others,
    ]


@functools.cache
def service_model(service: str):
    return botocore.session.get_session().get_service_model(service)


def least_value(name: str, shape) -> object:
    if name in VALUES:
        return VALUES[name]
    least = max(shape.metadata.get("min", 1), 1)
    if shape.type_name == "structure":
        return {it: least_value(it, shape.members[it]) for it in shape.required_members}
    if shape.type_name == "list":
        return [least_value("", shape.member)]
    if shape.type_name == "map":
        return {"x": least_value("", shape.value)}
    if shape.type_name == "string":
        return shape.enum[0] if shape.enum else "x" * least
    return {"boolean": False}.get(shape.type_name, least)


@functools.cache
def form(admin: Client, operation: str) -> tuple[set[str], dict]:
    """The members of an operation, and a request without those that address something."""
    service, name = operation.split(":")
    if service == "anabranch":
        expected = admin.send(operation, {"?": 0}).text.partition("expected")[2]
        return set(re.findall(r"`(\w+)`", expected)), OPTIONS.get(operation, {})
    shape = service_model(service).operation_model(name).input_shape
    options = OPTIONS.get(operation, {}) | ({"MetricData": VALUES["MetricData"]} if service == "cloudwatch" else {})
    return set(shape.members), least_value("", shape) | options


def calls(teams: Teams, operation: str, team: Team) -> list[Call]:
    members, base = form(teams.admin, operation)
    action = ACTIONS.get(operation, operation)
    found = []
    for address, resource, *further in addresses(operation, members, team):
        needs = [(action, resource), *further]
        found.append(Call(operation, base | address, needs, team))
    if found or "ShardIterator" in members:
        return found
    whole = {"dynamodb": "tables", "cloudwatch": "metrics"}.get(operation.split(":")[0], "streams")
    return [Call(operation, base, [] if operation in FOR_EVERY_CALLER else [(action, Resource(whole))], None)]


def addresses(operation: str, members: set[str], team: Team) -> Iterator[tuple]:
    """Each way to address the team: the members, their resource, and further needs."""
    if operation.startswith("dynamodb:"):
        yield from table_addresses(operation, members, team)
        return
    stream = Resource("stream", team.arn, team.stream)
    owner = team.stream if team.exists else ANY_STREAM
    queue, channel = Resource("queue", team.queue_arn, owner), Resource("channel", team.channel_arn, owner)
    consumer = Resource("consumer", team.consumer_arn, team.stream)
    unregistered = Resource("consumer", f"{team.arn}/consumer/shop-reader:0", team.stream, (team.arn, team.consumer_arn))
    if operation == "kinesis:CreateQueue":
        request = {"QueueName": team.name, "StreamConfigurationList": [{"StreamARN": team.arn}]}
        new = Resource("queue", arn_of("queue/*"), team.stream, (team.arn,))
        yield request, new, ("kinesis:AssociateStreamsWithQueue", stream)
        yield request | {"Tags": {"a": "b"}}, new, ("kinesis:AssociateStreamsWithQueue", stream), ("kinesis:TagResource", new)
    elif operation == "kinesis:CreateChannel":
        yield example(0, team.name, team.stream), stream, ("kinesis:AssociateStreamsWithChannel", stream)
    elif operation == "kinesis:RegisterStreamConsumer":
        request = {"StreamARN": team.arn, "ConsumerName": "shop-reader"}
        yield request, stream
        yield request | {"Tags": {"a": "b"}}, stream, ("kinesis:TagResource", stream)
    elif operation == "anabranch:ResetConsumer":
        yield {"ConsumerName": team.name}, Resource("table", arn_of(f"table/{team.name}", "dynamodb"), team.name, (team.arn,))
    elif "PipeName" in members:
        yield {"PipeName": team.name}, Resource("pipe", "(none)", team.stream if team.exists else None, (team.arn,))
    elif "ShardIterator" in members:
        if team.exists:
            yield {"ShardIterator": team.tokens["ShardIterator"]}, stream
    elif "ConsumerName" in members:
        by_name = Resource("stream", team.arn, team.stream, (team.consumer_arn,))
        yield {"StreamARN": team.arn, "ConsumerName": "shop-reader"}, by_name
        yield from (({"ConsumerARN": it.arn}, it) for it in (consumer, unregistered))
    else:
        kinds = {
            "StreamARN": [stream],
            "ConsumerARN": [consumer, unregistered],
            "QueueARN": [queue],
            "ChannelARN": [channel],
            "ResourceARN": [stream, consumer, queue, *([channel] if "Tag" in operation else [])],
        }
        for member in sorted(members & set(kinds)):
            for resource in kinds[member]:
                yield {member: resource.arn}, resource
                yield {member: resource.arn.replace("arn:aws:", "arn:aws-cn:")}, resource
        if "StreamName" in members:
            yield {"StreamName": team.stream}, stream
        if operation == "kinesis:CreateStream":
            yield {"StreamName": team.stream, "Tags": {"a": "b"}}, stream, ("kinesis:AddTagsToStream", stream)
        if operation == "kinesis:ListShards" and team.exists:
            yield {"NextToken": team.tokens["NextToken"]}, stream


def table_addresses(operation: str, members: set[str], team: Team) -> Iterator[tuple]:
    table = Resource("table", arn_of(f"table/{team.name}", "dynamodb"), team.name)
    key = {"Key": VALUES["Key"]}
    if "TableName" in members:
        yield from (({"TableName": it}, table) for it in (team.name, table.arn))
    elif "ResourceArn" in members:
        # The second ARN has a table of the shop where a region belongs.
        disguised = table.arn.replace(":us-east-1:", ":table/shop-app/:")
        yield from (({"ResourceArn": it}, table) for it in (table.arn, disguised))
    elif "RequestItems" in members:
        batch = {"Keys": [VALUES["Key"]]} if "Get" in operation else [{"DeleteRequest": key}]
        yield {"RequestItems": {team.name: batch}}, table
    elif "TransactItems" in members:
        yield {"TransactItems": [{"Get" if "Get" in operation else "Delete": key | {"TableName": team.name}}]}, table


def is_expected_to_pass(teams: Teams, who: Identity, call: Call) -> bool:
    return all(is_allowed(who, action, resource, teams.policies) for action, resource in call.needs)


def check(teams: Teams, who: Identity, call: Call, response: Response) -> None:
    """Compares the response with the model, and looks for marked values in it. Repairs what the call has deleted."""
    context = f"{who}\n{call.operation} {call.body}\n{teams.statements}\n{response.status} {response.text[:2000]}"
    assert response.status < 500, context
    passes = is_expected_to_pass(teams, who, call)
    # DynamoDB itself denies the tags of a missing table. It knows only the root user, who is none of the callers.
    is_denied = response.error == DENIED and ":root is not authorized" not in response.text
    assert is_denied != passes, context
    if call.team and not call.team.exists:
        assert response.error is not None, context
    for team in (teams.shop, teams.payroll):
        for mark in hidden_marks(teams, who, call, team):
            assert mark not in response.text, f"{mark} is revealed\n{context}"
    if response.status == 200 and call.team and re.search(r"kinesis:(Delete|Deregister|PutResourcePolicy)", call.operation):
        teams.repair(call.team)
    if response.status == 200 and call.team and call.operation == "anabranch:PurgeStream":
        teams.fill(call.team)


def hidden_marks(teams: Teams, who: Identity, call: Call, team: Team) -> list[str]:
    """The values of `team` that the response must not have."""

    def may(*actions: str) -> bool:
        return any(is_allowed(who, it, Resource("stream", team.arn, team.stream), teams.policies) for it in actions)

    passes = is_expected_to_pass(teams, who, call)
    is_addressed = call.team is team and passes
    marks = []
    if not may("kinesis:GetRecords") and not (is_addressed and "Receive" in call.operation):
        marks += [team.content, base64.b64encode(team.content.encode()).decode()]
    if not (is_addressed and call.operation.startswith("dynamodb:")):
        marks.append(team.item)
    lists_all = call.team is None and call.needs and passes
    if lists_all or may("kinesis:DescribeStreamSummary", "kinesis:ListStreamConsumers"):
        return marks
    if call.team is not team:
        return [*marks, team.stream]
    # The names of the table and of the pipe begin with that of the stream, so only the whole name is a mark.
    spellings = [f'"{team.stream}"', f"stream/{team.stream}"]
    is_given = any(it in json.dumps(call.body) for it in spellings) or set(call.body) & set(team.tokens)
    return marks if is_given or (passes and call.operation.startswith("kinesis:")) else marks + spellings
