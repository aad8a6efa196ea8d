"""Who may use a queue: access keys that are limited to streams, resource policies, and the audit log."""

import dataclasses
import json
import re

import pytest

from api.python.queue_client import Queue, data
from harness import kinesis as k
from harness.credentials import OWNER, STRANGER, Key
from harness.server import Server

DENIED = "AccessDeniedException"
ANY_QUEUE = "arn:aws:kinesis:*:*:queue/*"


def key(user: str, *rules) -> Key:
    return Key(f"AKIA{user.upper()}", f"secret-of-{user}", user, rules=rules)


SHOP = key("shop", (("kinesis:*",), ("orders",)))
NOBODY = key("nobody", (("kinesis:ListStreams",), ("*",)))
UNASSOCIATED = key("unassociated", (("kinesis:*",), (ANY_QUEUE,)))
CREATOR = key(
    "creator", (("kinesis:CreateQueue", "kinesis:DescribeQueue"), (ANY_QUEUE,)), (("kinesis:AssociateStreamsWithQueue",), ("*",))
)


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    keys = tmp_path_factory.mktemp("keys") / "credentials.yaml"
    keys.write_text("\n".join(it.yaml() for it in (OWNER, STRANGER, SHOP, NOBODY, UNASSOCIATED, CREATOR)))
    with Server("--credentials", str(keys), anonymous=False) as server:
        yield server


@pytest.fixture(scope="module")
def owner(server):
    kinesis = client(server, OWNER)
    for name in ("orders", "payments", "with-policy"):
        kinesis.create_stream(StreamName=name, StreamModeDetails={"StreamMode": "ON_DEMAND"})
        k.wait_active(kinesis, name)
    return kinesis


def client(server: Server, key: Key):
    return k.client(server, access_key=key.access_key, secret_key=key.secret_key)


def as_seen_by(server: Server, key: Key, queue: Queue) -> Queue:
    return dataclasses.replace(queue, kinesis=client(server, key))


def user(key: Key) -> dict:
    return {"AWS": f"arn:aws:iam::{key.account}:user/{key.user}"}


def put_policy(owner, arn: str, *statements: tuple) -> str:
    listed = [{"Effect": effect, "Principal": who, "Action": action, "Resource": arn} for effect, who, action in statements]
    policy = json.dumps({"Version": "2012-10-17", "Statement": listed})
    owner.put_resource_policy(ResourceARN=arn, Policy=policy)
    return policy


def test_a_key_for_a_stream_has_its_queues_and_no_others(server, owner):
    shop = client(server, SHOP)
    queue = Queue.create(shop, "orders", Tags={"team": "shop"})
    queue.put(b"a")
    assert queue.acknowledge(queue.take(1)) == (1, [])
    queue.delete()
    with k.refused("ResourceNotFoundException"):
        queue.describe()
    with k.refused(DENIED):
        as_seen_by(server, NOBODY, queue).describe()
    other = as_seen_by(server, SHOP, Queue.create(owner, "payments"))
    for call in (
        other.describe,
        other.receive,
        other.delete,
        lambda: other.acknowledge([{"ReceiptHandle": "h"}]),
        lambda: shop.tag_resource(ResourceARN=other.arn, Tags={"a": "b"}),
        lambda: put_policy(shop, other.arn, ("Allow", user(SHOP), "kinesis:ReceiveQueueRecords")),
        lambda: Queue.create(shop, "payments"),
        lambda: Queue.create(shop, "no-such"),
        shop.list_queues,
    ):
        with k.refused(DENIED):
            call()


def test_a_new_queue_needs_the_permissions_for_its_stream_and_its_tags(server, owner):
    with k.refused(DENIED, contains="kinesis:AssociateStreamsWithQueue"):
        Queue.create(client(server, UNASSOCIATED), "orders")
    with k.refused(DENIED, contains="kinesis:TagResource"):
        Queue.create(client(server, CREATOR), "orders", Tags={"a": "b"})
    with k.refused(DENIED):
        Queue.create(client(server, STRANGER), "orders")
    assert Queue.create(client(server, CREATOR), "orders").describe()["QueueStatus"] == "ACTIVE"


def test_the_policy_of_a_stream_can_deny_new_queues_but_does_not_cover_existing_ones(server, owner):
    queue, arn = Queue.create(owner, "with-policy"), k.stream_arn("with-policy")
    put_policy(owner, arn, ("Allow", user(STRANGER), "kinesis:*"), ("Deny", user(CREATOR), "kinesis:Associate*"))
    with k.refused(DENIED, contains="no resource-based policy"):
        as_seen_by(server, STRANGER, queue).receive()
    for spelling in (arn, arn.replace(":aws:", ":aws-cn:")):
        with k.refused(DENIED, contains="explicit deny"):
            client(server, CREATOR).create_queue(QueueName="denied", StreamConfigurationList=[{"StreamARN": spelling}])


def test_the_policy_of_a_queue_allows_and_denies(server, owner):
    queue = Queue.create(owner, "orders")
    stranger, shop = as_seen_by(server, STRANGER, queue), as_seen_by(server, SHOP, queue)
    receive = "kinesis:ReceiveQueueRecords"
    policy = put_policy(owner, queue.arn, ("Allow", user(STRANGER), receive), ("Deny", user(SHOP), receive))
    assert owner.get_resource_policy(ResourceARN=queue.arn)["Policy"] == policy
    queue.put(b"a", b"b")
    records = stranger.take(1, Limit=1)
    with k.refused(DENIED):
        stranger.acknowledge(records)
    with k.refused(DENIED, contains="explicit deny"):
        shop.receive()
    owner.delete_resource_policy(ResourceARN=queue.arn)
    with k.refused(DENIED):
        stranger.receive()
    assert data(records + shop.take(1)) == [b"a", b"b"]


def test_the_policy_of_a_queue_has_the_restrictions_of_aws(owner):
    arn = Queue.create(owner, "payments").arn
    for who, action in [
        (user(STRANGER), "kinesis:DeleteQueue"),
        (user(STRANGER), "kinesis:*"),
        ("*", "kinesis:DescribeQueue"),
        ({"Service": "lambda.amazonaws.com"}, "kinesis:DescribeQueue"),
    ]:
        with k.refused("InvalidArgumentException", contains="the policy of a queue cannot allow"):
            put_policy(owner, arn, ("Allow", who, action))
    assert owner.get_resource_policy(ResourceARN=arn)["Policy"] == "{}"


def test_only_changes_of_a_queue_are_audited(server, owner):
    before = len(server.log())
    queue = Queue.create(owner, "payments")
    queue.put(b"a")
    queue.acknowledge(queue.take(1))
    owner.update_queue(QueueARN=queue.arn, QueueAttributes={"VisibilityTimeoutSeconds": 1})
    queue.delete()
    k.eventually(lambda: "kinesis:DeleteQueue" in server.log()[before:], what="the last line is written")
    audited = re.findall(r'anabranch::audit.* operation="kinesis:(\w+)" outcome="succeeded"', server.log()[before:])
    assert audited == ["CreateQueue", "UpdateQueue", "DeleteQueue"]
