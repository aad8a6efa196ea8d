"""Every operation of every API against a model of the permissions, for the usual roles and for generated keys and policies."""

from __future__ import annotations

import json
import os
import random
import re
from pathlib import Path
from pipes.channels import server_with

import pytest
from botocore.credentials import Credentials

from api.python.access_calls import calls, check, operations, service_model
from api.python.access_model import OTHER_ACCOUNT, Identity, Statement
from api.python.access_roles import check_all_operations, check_roles, roles
from api.python.access_teams import ROLE_SECRET, Client, Response, Teams
from harness.console import Console
from harness.nightly import NIGHTLY, rounds
from harness.server import ACCOUNT_ID, Server
from harness.waiting import eventually

SEED = int(os.environ.get("ANABRANCH_SEED") or (random.randrange(1 << 32) if NIGHTLY else 1))
ACTIONS = ["*", "kinesis:*", "dynamodb:*", "anabranch:*", "cloudwatch:*", "kinesis:Get*", "kinesis:Describe*", "kinesis:List*"]
ACTIONS += ["kinesis:Create*", "kinesis:Associate*", "kinesis:*Queue*", "kinesis:*Consumer*", "KINESIS:put*", "dynamodb:Batch*"]
NAMES = ["*", "shop-*", "payroll-*", "a*", "?*", "arn:*:*:*:*:*", "arn:aws:dynamodb:*:*:table/payroll-*"]
NAMES += [f"arn:aws:kinesis:*:*:{it}" for it in ("stream/shop-*", "stream/*shop*", "stream/payroll-*/*", "queue/*", "channel/*")]
QUEUE_ACTIONS = ["kinesis:DescribeQueue", "kinesis:ReceiveQueueRecords", "kinesis:RestoreDeadLetterQueueRecords"]


def generated_key(number: int) -> Identity:
    rng = random.Random(f"{SEED}/{number}")

    def rule() -> dict:
        lists = rng.choice([["streams"], ["tables"], ["streams", "tables"]])
        actions = rng.sample(ACTIONS[:4], 1) if rng.random() < 0.5 else rng.sample(ACTIONS, 3)
        return {"actions": actions} | {it: ["*"] if rng.random() < 0.4 else rng.sample(NAMES, rng.randint(1, 2)) for it in lists}

    allow = None if rng.random() < 0.15 else [rule() for _ in range(rng.choice([0, 1, 1, 2, 2, 3]))]
    return Identity(f"key-{number}", allow, OTHER_ACCOUNT if rng.random() < 0.3 else ACCOUNT_ID)


def generated_policies(rng: random.Random, teams: Teams, who: Identity) -> dict:
    def statement(part: str) -> Statement:
        effect = rng.choice(["Allow", "Deny"])
        named = [who.arn, who.account, ACCOUNT_ID, f"arn:aws:iam::{who.account}:user/other"]
        if (part, effect) == ("queue_arn", "Allow"):
            return Statement(effect, rng.choice(named), rng.choice(QUEUE_ACTIONS))
        action = rng.choice([it for it in ACTIONS if it == "*" or it.lower().startswith("kinesis:")] + ["*", "kinesis:*"])
        return Statement(effect, rng.choice([*named, "*"]), action)

    places = [(team.stream, part) for team in (teams.shop, teams.payroll) for part in ("arn", "consumer_arn", "queue_arn")]
    return {place: [statement(place[1]) for _ in range(rng.choice([0, 1, 2]))] for place in places}


KEYS = [generated_key(number) for number in range(rounds(32, 400))]
PARTNER = Identity("unlimited-partner", None, OTHER_ACCOUNT)
ADMIN, AUDITED = Identity("admin", None), Identity("audited", None)


def write_keys(folder: Path, *users: Identity) -> str:
    keys = [
        {"accessKeyId": who.name, "secretAccessKey": f"secret-of-{who.name}", "accountId": who.account}
        | ({} if who.allow is None else {"allow": who.allow})
        for who in users
    ]
    (folder / "keys.json").write_text(json.dumps(keys))
    return str(folder / "keys.json")


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    folder = tmp_path_factory.mktemp("access")
    keys = write_keys(folder, ADMIN, AUDITED, PARTNER, *roles("user"), *KEYS)
    with server_with(folder, {"channel-role-delivery": ROLE_SECRET}, "--credentials", keys, anonymous=False) as server:
        yield server


@pytest.fixture(scope="module")
def created_teams(server) -> Teams:
    return Teams(client(server, ADMIN))


@pytest.fixture
def teams(created_teams) -> Teams:
    created_teams.admin.connection.close()
    created_teams.set_policies({})
    created_teams.renew_tokens()
    return created_teams


def client(server: Server, who: Identity) -> Client:
    return Client(server.endpoint, Credentials(who.name, f"secret-of-{who.name}"))


def test_the_operations_of_all_dispatchers_are_found():
    of_kinesis = {it.removeprefix("kinesis:") for it in operations() if it.startswith("kinesis:")}
    assert of_kinesis == set(service_model("kinesis").operation_names)
    some = {"dynamodb:Scan", "anabranch:UpdatePipe", "cloudwatch:PutMetricData", "sts:GetCallerIdentity"}
    assert some <= set(operations())


def test_the_usual_roles_reach_only_what_their_rules_name(server, teams):
    clients = [(who, client(server, who)) for who in roles("user")]
    check_roles(teams, clients)
    for who, its_client in [*clients, (PARTNER, client(server, PARTNER))]:
        its_client.connection.close()
        check_all_operations(teams, who, its_client)


def test_generated_keys_and_policies_decide_like_the_model(server, teams):
    print(f"ANABRANCH_SEED={SEED}")
    rng = random.Random(SEED)
    for who in KEYS:
        teams.set_policies(generated_policies(rng, teams, who))
        teams.renew_tokens()
        api, console = client(server, who), Console(server)
        console.call("session", AccessKeyId=who.name, SecretAccessKey=f"secret-of-{who.name}")
        for operation in operations():
            team = rng.choice([teams.shop, teams.payroll] * 3 + teams.missing)
            call = rng.choice(calls(teams, operation, team) or calls(teams, operation, teams.payroll))
            service, name = operation.split(":")
            if service in ("kinesis", "anabranch") and rng.random() < 0.3:
                status, output = console.request("POST", name, call.body)
                check(teams, who, call, Response(status, json.dumps(output)))
            else:
                check(teams, who, call, api.send(operation, call.body))
    assert teams.payroll.content not in server.log() and teams.payroll.item not in server.log()


def test_the_marked_values_are_there_to_be_found(teams):
    for operation, mark in [
        ("anabranch:SearchRecords", teams.payroll.content),
        ("anabranch:ListPipes", teams.payroll.content),
        ("anabranch:ListPipeState", teams.payroll.content),
        ("anabranch:ResetConsumer", f'{teams.payroll.stream}"'),
        ("dynamodb:Scan", teams.payroll.item),
    ]:
        assert mark in teams.admin.send(operation, calls(teams, operation, teams.payroll)[0].body).text, operation


def test_no_operation_finds_an_internal_stream(teams):
    for team in teams.internal:
        for operation in operations():
            for call in calls(teams, operation, team):
                if call.team is not None:
                    response = teams.admin.send(operation, call.body)
                    assert response.error not in (None, "DryRunOperationException"), (call, response.text[:500])


def test_every_change_leaves_an_audit_line(server, teams):
    reads = r":(Check|Describe|Find|Get|List|BatchGet|TransactGet|Query|Scan|Subscribe|Receive)"
    of_records = r":(PutRecord|PutMetricData|AcknowledgeQueueRecords|Update\w*QueueRecordsVisibility)"
    expected = {it for it in operations() if not re.search(f"{reads}|{of_records}", it)}
    expected.add("anabranch:ListDeadLetters")
    audited = client(server, AUDITED)
    for operation in operations():
        call = calls(teams, operation, teams.shop)[0]
        audited.send(operation, call.body)
        teams.repair(teams.shop)

    def logged() -> set[str]:
        return set(re.findall(r'anabranch::audit.* user=\S+/audited operation="(\S+)"', server.log()))

    eventually(lambda: logged() >= expected, seconds=20, what="all lines", details=lambda: expected - logged())
    assert logged() == expected
    assert re.search(rf'user=\S+/audited operation="kinesis:AddTagsToStream".* resource="{teams.shop.arn}"', server.log())


def test_repeated_writes_share_a_line_but_a_failed_one_hides_none(server, teams):
    start = len(server.log())
    write = {"TableName": teams.payroll.name, "Key": {"leaseKey": {"S": "audited"}}}
    audited = client(server, AUDITED)
    for condition in ("attribute_exists(a)", "attribute_not_exists(a)") * 2:
        audited.send("dynamodb:DeleteItem", write | {"ConditionExpression": condition})
    audited.send("kinesis:DeleteStream", {"StreamName": "last"})
    eventually(lambda: "stream/last" in server.log()[start:], what="the last line")
    assert re.findall(r'operation="dynamodb:DeleteItem" outcome="(\w+)"', server.log()[start:]) == ["failed", "succeeded"]


def test_an_error_repeats_a_bounded_part_of_its_input(teams):
    long = "x" * 200_000
    for operation in operations():
        call = calls(teams, operation, teams.missing[0]) or calls(teams, operation, teams.shop)
        texts = [member for member, value in call[0].body.items() if isinstance(value, str) and member != "Data"]
        for body in [{long: 0}, *(call[0].body | {member: long} for member in texts)]:
            if len(body) > 1 or long not in body or operation.startswith("anabranch:"):
                response = teams.admin.send(operation, body)
                assert len(response.text) < 66 * 1024, (operation, response.text[:200])


def test_the_cause_of_a_problem_of_the_backup_needs_all_streams(tmp_path):
    """A cause can name any stream. This backup lacks the keys, because there is no recovery key."""
    shop, nothing = (who for who in roles("user") if who.name in ("shop", "nothing"))
    (tmp_path / "bucket").mkdir()
    flags = ["--credentials", write_keys(tmp_path, ADMIN, shop, nothing), "--object-store", (tmp_path / "bucket").as_uri()]
    (keys := tmp_path / "encryption-keys.yaml").write_text(f"default: {'A' * 43}=")
    with Server(*flags, "--encryption-keys", str(keys), "--backup-interval", "200ms", anonymous=False) as server:
        admin = client(server, ADMIN)
        admin.call("kinesis:CreateStream", StreamName="shop-orders", ShardCount=1)
        encryption = {"StreamName": "shop-orders", "EncryptionType": "KMS", "KeyId": "alias/orders"}
        eventually(lambda: admin.send("kinesis:StartStreamEncryption", encryption).status == 200, what="the encryption")
        cause = eventually(lambda: admin.call("anabranch:ListStreamStatus")["Backup"].get("Error"), what="the problem")
        for operation, body in (("ListStreamStatus", {}), ("DescribeStreamStatus", {"StreamName": "shop-orders"})):
            assert cause in admin.send(f"anabranch:{operation}", body).text
            seen = client(server, shop).send(f"anabranch:{operation}", body).text
            assert "The backup lacks secrets" in seen and cause not in seen
        assert client(server, nothing).call("anabranch:ListStreamStatus").get("Backup") is None
