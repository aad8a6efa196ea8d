"""`ApplyManifests`, `GetManifests` and `DeleteManifests`: their permissions, their refusals, and what they store."""

from __future__ import annotations

import json
import re

import pytest
from botocore.credentials import Credentials

from api.python.access_teams import Client, Response
from harness.server import ACCOUNT_ID, Server
from harness.waiting import eventually

READING = ["kinesis:Describe*", "kinesis:List*", "kinesis:GetResourcePolicy"]
POLICY = {"Statement": [{"Effect": "Deny", "Principal": {"AWS": "999999999999"}, "Action": "kinesis:*", "Resource": "*"}]}
SCALING = {"minShards": 1, "maxShards": 4}
#: For a new object of a kind: fields of its spec, and the one action that they need in addition.
NEEDS = [
    ("DataStream", {}, "CreateStream"),
    ("DataStream", {"retention": "48h"}, "IncreaseStreamRetentionPeriod"),
    ("DataStream", {"tags": {"a": "b"}}, "AddTagsToStream"),
    ("DataStream", {"encryption": {"keyId": "alias/a"}}, "StartStreamEncryption"),
    ("DataStream", {"shardLevelMetrics": ["IncomingBytes"]}, "EnableEnhancedMonitoring"),
    ("DataStream", {"resourcePolicy": POLICY}, "PutResourcePolicy"),
    ("DataStream", {"autoscaling": SCALING}, "UpdateShardCount"),
    ("Queue", {}, "CreateQueue"),
    ("Queue", {}, "AssociateStreamsWithQueue"),
    ("Queue", {"tags": {"a": "b"}}, "TagResource"),
    ("Queue", {"resourcePolicy": POLICY}, "PutResourcePolicy"),
    ("StreamConsumer", {}, "RegisterStreamConsumer"),
    ("StreamConsumer", {"resourcePolicy": POLICY}, "PutResourcePolicy"),
]
CHANGES = ["UpdateStreamMode", "UpdateMaxRecordSize", "UpdateQueue", "DeleteStream", "DeleteQueue", "DeregisterStreamConsumer"]
ACTIONS = {action for _, _, action in NEEDS} | set(CHANGES)


def manifest(kind: str, name: str, **spec: object) -> dict:
    return {"apiVersion": "anabranch.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}


SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "hook"}, "stringData": {"url": "http://127.0.0.1:1/hunter2"}}
PIPE = manifest("Pipe", "hook", stream="shop-base", paused=True, to={"webhook": {"urlFrom": {"name": "hook", "key": "url"}}})


class Caller(Client):
    def __init__(self, server: Server, key: str):
        if key == "admin":
            secret = (server.data_dir / "admin-key").read_text().strip()
            super().__init__(server.endpoint, Credentials("ANABRANCHADMIN", secret), region="local")
        else:
            super().__init__(server.endpoint, Credentials(key, f"secret-of-{key}"))

    def try_apply(self, *manifests: dict, **options: bool) -> Response:
        return self.send("anabranch:ApplyManifests", {"Manifests": manifests, **options})

    def apply(self, *manifests: dict, **options: bool) -> list[dict]:
        return self.call("anabranch:ApplyManifests", Manifests=manifests, **options)["Objects"]

    def try_delete(self, *names: str, **options: bool) -> Response:
        objects = [dict(zip(("Kind", "Name"), name.split(), strict=True)) for name in names]
        return self.send("anabranch:DeleteManifests", {"Objects": objects, **options})

    def get(self, kind: str) -> dict[str, dict]:
        return {it["Name"]: it for it in self.call("anabranch:GetManifests", Kind=kind)["Objects"]}


def assert_refused(response: Response, error: str, *parts: str) -> None:
    assert response.error == error and all(part in response.text for part in parts), response.text


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    rules = {f"no-{missing}": READING + [f"kinesis:{it}" for it in ACTIONS - {missing}] for missing in ACTIONS}
    rules |= {"shop": ["*"], "describing": ["kinesis:Describe*"]}
    keys = [
        {"accessKeyId": name, "secretAccessKey": f"secret-of-{name}", "allow": [{"actions": actions, "streams": ["shop-*"]}]}
        for name, actions in rules.items()
    ]
    credentials = tmp_path_factory.mktemp("keys") / "keys.json"
    credentials.write_text(json.dumps(keys))
    files = tmp_path_factory.mktemp("manifests")
    (files / "owned.yaml").write_text(json.dumps(manifest("DataStream", "shop-owned", autoscaling=SCALING, durability="Memory")))
    with Server("--credentials", str(credentials), "--manifests", str(files), anonymous=False) as running:
        Caller(running, "admin").apply(
            manifest("DataStream", "shop-base"),
            manifest("Queue", "base", stream="shop-base"),
            manifest("StreamConsumer", "base", stream="shop-base"),
            manifest("DataStream", "payroll"),
            manifest("Queue", "salaries", stream="payroll"),
        )
        yield running


def test_a_creation_needs_the_actions_of_all_its_settings(server):
    for kind, spec, action in NEEDS:
        new = manifest(kind, "shop-new", **spec, **({} if kind == "DataStream" else {"stream": "shop-base"}))
        assert_refused(Caller(server, f"no-{action}").try_apply(new), "AccessDeniedException", f"kinesis:{action}")
        assert Caller(server, "no-DeleteStream").apply(new, DryRun=True)[0]["Outcome"] == "Created"
        assert not any("shop-new" in name for name in Caller(server, "shop").get(kind))


def test_a_change_and_a_deletion_need_their_actions(server):
    fields = {"mode": "OnDemand", "maxRecordSize": "2Mi", "shards": 2}
    changes = [manifest("DataStream", "shop-base", **{field: value}) for field, value in fields.items()]
    changes += [manifest("DataStream", "shop-base", **spec) for kind, spec, _ in NEEDS[1:7]]
    changes += [manifest("Queue", "base", stream="shop-base", visibilityTimeout="1m")]
    actions = ["UpdateStreamMode", "UpdateMaxRecordSize", "UpdateShardCount", *(it for _, _, it in NEEDS[1:7]), "UpdateQueue"]
    for changed, action in zip(changes, actions, strict=True):
        assert_refused(Caller(server, f"no-{action}").try_apply(changed), "AccessDeniedException", f"kinesis:{action}")
        assert Caller(server, "no-DeleteStream").apply(changed, DryRun=True)[0]["Outcome"] == "Changed"
    for name, action in zip(["DataStream shop-base", "Queue base", "StreamConsumer shop-base/base"], CHANGES[3:], strict=True):
        assert_refused(Caller(server, f"no-{action}").try_delete(name), "AccessDeniedException", f"kinesis:{action}")


def test_a_team_learns_nothing_about_the_objects_of_another(server):
    shop = Caller(server, "shop")
    assert "payroll" not in shop.get("DataStream") and "salaries" not in shop.get("Queue")
    for name in ("payroll", "payroll-missing"):
        assert shop.try_apply(manifest("DataStream", name), DryRun=True).error == "AccessDeniedException"
        assert shop.try_delete(f"DataStream {name}", DryRun=True).error == "AccessDeniedException"
        assert shop.send("anabranch:GetManifests", {"Kind": "DataStream", "Name": name}).error == "AccessDeniedException"
    taken = shop.try_apply(manifest("Queue", "salaries", stream="shop-base"))
    assert taken.error == "AccessDeniedException" and "payroll" not in taken.text
    shop.apply(manifest("DataStream", "shop-tagged", tags={"cost": "7"}))
    hidden = Caller(server, "describing").get("DataStream")["shop-tagged"]
    assert hidden["Manifest"] is None and "ListTagsForStream" in hidden["Error"]


def test_what_kinesis_cannot_do_needs_the_admin_key(server):
    shop = Caller(server, "shop")
    for privileged in (
        manifest("DataStream", "shop-base", durability="Memory"),
        manifest("DataStream", "shop-base", localRetention="1h"),
        manifest("DataStream", "shop-new", shardLimits={"writeRecordsPerSecond": "Unlimited"}),
        manifest("Queue", "new", stream="shop-base", queueId="0" * 32),
        PIPE,
        SECRET,
    ):
        assert_refused(shop.try_apply(privileged), "AccessDeniedException", "admin-key")
    assert_refused(shop.try_delete("Pipe hook"), "AccessDeniedException", "admin-key")
    assert_refused(shop.send("anabranch:GetManifests", {"Kind": "Pipe"}), "AccessDeniedException", "admin-key")


def test_one_bad_document_keeps_all_from_being_applied(server):
    admin = Caller(server, "admin")
    for bad, *parts in [
        (manifest("DataStream", "a", retension="2d"), "DataStream a: spec.retension", "retention"),
        (manifest("DataStream", "a", shards="many"), "DataStream a: spec.shards"),
        (manifest("DataStream", "anabranch.internal.a"), "reserved"),
        (manifest("DataStream", "shop-first"), "two documents"),
        (manifest("DataStream", "a", mode="OnDemand", warmThroughputMiBps=8), "DataStream a: ", "commitment"),
        (manifest("Queue", "a", stream="missing"), "Queue a: spec.stream"),
        (manifest("Queue", "base", stream="shop-first"), "immutable"),
        (manifest("ShardPool", "a"), "kubectl apply"),
        (PIPE, "no Secret hook"),
        ([], "document 2"),
    ]:
        assert_refused(admin.try_apply(manifest("DataStream", "shop-first"), bad), "ValidationException", *parts)
    assert_refused(admin.try_apply(*[{}] * 501), "ValidationException", "500")
    existing = admin.try_apply(manifest("DataStream", "shop-first"), manifest("DataStream", "payroll"), CreateOnly=True)
    assert_refused(existing, "ResourceInUseException", "payroll already exists")
    assert "shop-first" not in admin.get("DataStream")


def test_an_omitted_field_neither_deletes_records_nor_stops_their_encryption(server):
    admin = Caller(server, "admin")
    kept = {"retention": "7d", "encryption": {"keyId": "alias/kept"}}
    admin.apply(manifest("DataStream", "kept", **kept, resourcePolicy=POLICY))
    for omitted, written in zip(kept, reversed(kept), strict=True):
        partial = manifest("DataStream", "kept", **{written: kept[written]})
        assert_refused(admin.try_apply(partial), "ValidationException", f"spec.{omitted} is missing")

    explicit = [manifest("DataStream", "kept", retention="24h", encryption=None), manifest("Queue", "kept", stream="kept")]
    warnings = " ".join(admin.apply(*explicit, DryRun=True)[0]["Warnings"])
    assert all(it in warnings for it in ("older than 24 hours", "unencrypted", "policy is removed")), warnings
    start = len(server.log())
    assert admin.apply(*explicit)[0]["Manifest"]["spec"] == {"shards": 1}
    eventually(lambda: "DecreaseStreamRetentionPeriod" in server.log()[start:], what="the audit line")
    changes = re.findall(r'operation="kinesis:(\w+)".*kept', server.log()[start:])
    assert changes[-2:] == ["CreateQueue", "DecreaseStreamRetentionPeriod"]


def test_an_object_of_the_manifest_directory_is_not_changed(server):
    admin = Caller(server, "admin")
    owned = admin.get("DataStream")["shop-owned"]
    assert "manifest directory" in owned["Owner"]
    assert owned["Manifest"]["spec"] == {"autoscaling": SCALING, "durability": "Memory"}
    assert admin.apply(owned["Manifest"])[0]["Outcome"] == "Unchanged"
    assert_refused(admin.try_apply(manifest("DataStream", "shop-owned")), "ValidationException", owned["Owner"])
    assert_refused(admin.try_delete("DataStream shop-owned"), "ValidationException", owned["Owner"])


def test_all_kinds_are_applied_audited_and_deleted(server):
    admin = Caller(server, "admin")
    consumer = manifest("StreamConsumer", "all", stream="shop-all", tags={"a": "b"}, resourcePolicy=POLICY)
    queue = manifest("Queue", "all", stream="shop-all", startingPosition={"type": "TrimHorizon"}, deadLetters={"enabled": False})
    stream = manifest(
        "DataStream", "shop-all", shards=2, retention="7d", encryption={"keyId": "alias/all"}, resourcePolicy=POLICY
    )
    documents = [PIPE | {"spec": PIPE["spec"] | {"stream": "shop-all"}}, SECRET, queue, consumer, stream]
    applied = admin.apply(*documents)
    assert [(it["Kind"], it["Outcome"], it["Current"]) for it in applied] == [(it["kind"], "Created", None) for it in documents]
    assert [it["Manifest"] for it in applied[1:]] == [None, queue, consumer, stream]
    assert {it["Outcome"] for it in admin.apply(*documents)} == {"Unchanged"}
    assert admin.get("Secret")["hook"]["Manifest"] is None

    Caller(server, "shop").call("kinesis:PutRecord", StreamName="shop-all", PartitionKey="a", Data="eA==")
    assert_refused(admin.try_delete("DataStream shop-all"), "ResourceInUseException", "its queues: all")
    assert_refused(admin.try_delete("Secret hook"), "ResourceInUseException", "the pipe hook")
    names = ["DataStream shop-all", "Queue all", "Secret hook", "Pipe hook", "Queue missing"]
    eventually(lambda: "Unacknowledged records: 1." in admin.try_delete(*names, DryRun=True).text, what="the backlog")
    assert "registered consumer all" in admin.try_delete(*names, DryRun=True).text
    deleted = json.loads(admin.try_delete(*names).text)["Objects"]
    assert [it["Outcome"] for it in deleted] == ["Deleted"] * 3 + ["NotFound", "Deleted"]
    assert admin.get("Pipe") == admin.get("Secret") == {}
    eventually(lambda: "shop-all" not in admin.get("DataStream"), what="the deletion")

    arn = f"arn:aws:kinesis:us-east-1:{ACCOUNT_ID}:stream/shop-all"
    eventually(lambda: re.search(rf'operation="kinesis:DeleteStream" outcome="succeeded".*{arn}', server.log()), what="the line")
    assert re.search(r'operation="anabranch:ApplyManifests" outcome="succeeded".*Secret hook', server.log())
    assert "hunter2" not in server.log()


def test_the_settings_of_a_stream_take_effect_at_once_and_after_a_restart():
    limits = {"writeRecordsPerSecond": 1}
    stream = manifest("DataStream", "tuned", autoscaling={"minShards": 2, "maxShards": 2}, shardLimits=limits)
    put = {"StreamName": "tuned", "Records": [{"PartitionKey": "a", "Data": "eA=="}] * 20}

    def check(caller: Caller) -> None:
        assert caller.get("DataStream")["tuned"]["Manifest"] == stream
        eventually(lambda: caller.call("kinesis:PutRecords", **put)["FailedRecordCount"], what="the limit")

    with Server() as server:
        admin = Caller(server, "admin")
        admin.apply(manifest("DataStream", "tuned"))
        admin.apply(stream)
        anybody = Caller(server, "anybody")
        check(anybody)
        eventually(lambda: len(anybody.call("kinesis:ListShards", StreamName="tuned")["Shards"]) == 3, what="the split")
        check(Caller(server.restart(), "anybody"))
        eventually(lambda: re.search(r'anabranch_autoscal\w+\{[^}]*stream="tuned"', server.metrics()), what="the autoscaler")
