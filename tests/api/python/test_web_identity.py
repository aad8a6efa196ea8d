"""AssumeRoleWithWebIdentity, and the temporary credentials that it returns."""

import datetime
import hashlib
import json
import os
import time

import boto3
import httpx
import pytest
from botocore import UNSIGNED
from botocore.auth import SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

from harness import kinesis as k
from harness.clock import Clock, needs_faketime
from harness.credentials import OWNER
from harness.server import ACCOUNT_ID, REGION, Server
from harness.web_identity import ROLE, SUBJECT, Issuer, encode, pod_environment, trust


@pytest.fixture(scope="module")
def issuers(tmp_path_factory):
    folder = tmp_path_factory.mktemp("issuers")
    return {algorithm: Issuer(folder / algorithm, algorithm) for algorithm in ("RS256", "ES256", "ES384")}


@pytest.fixture(scope="module")
def issuer(issuers):
    return issuers["RS256"]


@pytest.fixture(scope="module")
def trusting(issuers):
    with trust(Server(), *issuers.values()) as server:
        yield server


def assume(server, token, **more):
    sts = k.client(server, "sts", signature_version=UNSIGNED)
    return sts.assume_role_with_web_identity(**{"RoleArn": ROLE, "RoleSessionName": "pod-1", "WebIdentityToken": token, **more})


def client(server, issued, service="kinesis", **other):
    keys = {**issued["Credentials"], **other}
    session = boto3.session.Session(keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"], REGION)
    return session.client(service, endpoint_url=server.endpoint, config=Config(retries={"total_max_attempts": 1}))


def owner(server):
    return k.client(server, access_key=OWNER.access_key, secret_key=OWNER.secret_key)


def test_an_sdk_needs_only_the_environment_of_a_pod(trusting, issuer, tmp_path, monkeypatch):
    (tmp_path / "token").write_text(issuer.token() + "\n")
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name, value in pod_environment(trusting.endpoint, tmp_path / "token").items():
        monkeypatch.setenv(name, value)
    kinesis, name = boto3.session.Session().client("kinesis"), k.unique_name("orders")
    kinesis.create_stream(StreamName=name, ShardCount=1)
    k.wait_active(kinesis, name)
    kinesis.put_record(StreamName=name, PartitionKey="a", Data=b"one")
    assert [it["Data"] for it in k.read_all(kinesis, name, "shardId-000000000000", at_least=1)] == [b"one"]
    with k.refused("AccessDeniedException", contains=":assumed-role/producer/"):
        kinesis.create_stream(StreamName="payments", ShardCount=1)


@pytest.mark.parametrize("algorithm", ["RS256", "ES256", "ES384"])
def test_the_response_names_the_session_and_its_end(trusting, issuers, algorithm):
    token = issuers[algorithm].token(aud="anabranch")
    issued = assume(trusting, token, DurationSeconds=900)
    arn = f"arn:aws:sts::{ACCOUNT_ID}:assumed-role/producer/pod-1"
    assert (issued["AssumedRoleUser"]["Arn"], issued["SubjectFromWebIdentityToken"]) == (arn, SUBJECT)
    assert 840 < (issued["Credentials"]["Expiration"] - datetime.datetime.now(datetime.UTC)).total_seconds() <= 900
    assert client(trusting, issued, "sts").get_caller_identity()["Arn"] == arn
    log = trusting.log()
    assert SUBJECT in log and token not in log and issued["Credentials"]["SecretAccessKey"] not in log


@pytest.mark.parametrize(
    ("claims", "code"),
    [
        ({"aud": ["sts.amazonaws.com", "https://kubernetes.default.svc"]}, "InvalidIdentityToken"),
        ({"aud": None}, "InvalidIdentityToken"),
        ({"exp": None}, "InvalidIdentityToken"),
        ({"exp": int(time.time()) - 1}, "ExpiredTokenException"),
        ({"nbf": int(time.time()) + 86_400}, "InvalidIdentityToken"),
        ({"sub": "system:serviceaccount:shop:default"}, "AccessDenied"),
        ({"sub": "system:serviceaccount:batch-2:checkout"}, "AccessDenied"),
        ({"sub": "shop:checkout"}, "AccessDenied"),
    ],
    ids=["other audience", "no audience", "no expiry", "expired", "early", "other account", "other namespace", "no account"],
)
def test_the_claims_are_checked(trusting, issuer, claims, code):
    with k.refused(code):
        assume(trusting, issuer.token(**claims))


def test_a_role_can_trust_a_whole_namespace(trusting, issuer):
    assert assume(trusting, issuer.token(sub="system:serviceaccount:batch:any"))["Credentials"]


def test_only_the_signature_of_the_issuer_counts(trusting, issuer, tmp_path):
    header, claims, signature = issuer.token().split(".")
    other_claims = issuer.token(sub="system:serviceaccount:batch:any").split(".")[1]
    with_the_same_key_id = Issuer(tmp_path / issuer.key_file.name).token()
    unsigned = f"{encode({'alg': 'none'})}.{claims}."
    for token in (with_the_same_key_id, f"{header}.{other_claims}.{signature}", unsigned, "not a token", "...."):
        with k.refused("InvalidIdentityToken"):
            assume(trusting, token)


def test_an_invalid_request_is_rejected(trusting, issuer):
    token = issuer.token()
    policies = ({"Policy": "{}"}, {"PolicyArns": [{"arn": "arn:aws:iam::aws:policy/ReadOnlyAccess"}]})
    for wrong in ({"DurationSeconds": 899}, {"DurationSeconds": 3601}, {"RoleSessionName": "a/<b>"}, *policies):
        with k.refused("ValidationError"):
            assume(trusting, token, **wrong)
    for role in (ROLE + "s", ROLE.replace(ACCOUNT_ID, "111122223333"), ROLE.replace("role/producer", "user/owner")):
        with k.refused("AccessDenied"):
            assume(trusting, token, RoleArn=role)


def test_the_three_parts_of_the_credentials_belong_together(trusting, issuer):
    one, other = (assume(trusting, issuer.token()) for _ in range(2))
    for part, value, code in (
        ("SessionToken", other["Credentials"]["SessionToken"], "UnrecognizedClientException"),
        ("SessionToken", None, "UnrecognizedClientException"),
        ("SecretAccessKey", other["Credentials"]["SecretAccessKey"], "InvalidSignatureException"),
    ):
        with k.refused(code):
            client(trusting, one, **{part: value}).describe_stream_summary(StreamName="orders-none")


def test_a_presigned_request_carries_the_session_token(trusting, issuer):
    keys = assume(trusting, issuer.token())["Credentials"]
    headers = {"X-Amz-Target": "Kinesis_20131202.DescribeStreamSummary", "Content-Type": "application/x-amz-json-1.1"}
    body = b'{"StreamName": "orders-none"}'
    request = AWSRequest("POST", trusting.endpoint + "/", headers)
    signer = SigV4QueryAuth(Credentials(keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"]), "kinesis", REGION)
    signer.payload = lambda _: hashlib.sha256(body).hexdigest()
    signer.add_auth(request)
    assert "ResourceNotFoundException" in httpx.post(request.url, headers=headers, content=body, trust_env=False).text


def test_a_resource_policy_applies_to_every_session_of_a_role(trusting, issuer):
    kinesis, name = client(trusting, assume(trusting, issuer.token())), k.unique_name("payments")
    owner(trusting).create_stream(StreamName=name, ShardCount=1)
    k.wait_active(owner(trusting), name)
    arn = k.stream_arn(name)
    allow = {
        "Effect": "Allow",
        "Principal": {"AWS": ROLE},
        "Action": ["kinesis:PutRecord", "kinesis:ListShards"],
        "Resource": arn,
    }
    deny = {**allow, "Effect": "Deny", "Principal": "*", "Action": "kinesis:ListShards"}
    deny["Condition"] = {"ArnEquals": {"aws:PrincipalArn": ROLE}}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [allow, deny]})
    owner(trusting).put_resource_policy(ResourceARN=arn, Policy=policy)
    kinesis.put_record(StreamARN=arn, PartitionKey="a", Data=b"one")
    with k.refused("AccessDeniedException", contains="explicit deny"):
        kinesis.list_shards(StreamARN=arn)


@needs_faketime
def test_credentials_outlive_a_restart_and_end_with_their_time_or_their_role(issuer, tmp_path):
    def outcome(sts):
        try:
            return sts.get_caller_identity()["Account"]
        except ClientError as error:
            return error.response["Error"]["Code"]

    clock = Clock(tmp_path / "clock")
    with trust(Server("--clock-skew-max=1h", env=clock.environment()), issuer) as server:
        short, long = (client(server, assume(server, issuer.token(), DurationSeconds=it), "sts") for it in (900, 3600))
        server.restart()
        assert (outcome(short), outcome(long)) == (ACCOUNT_ID, ACCOUNT_ID)
        clock.set("+901")
        assert (outcome(short), outcome(long)) == ("ExpiredTokenException", ACCOUNT_ID)
        roles = server.scratch / "credentials.yaml"
        roles.write_text(roles.read_text().replace("shop/checkout, ", ""))
        k.eventually(lambda: outcome(long) == "UnrecognizedClientException", what="the end of the session")


def test_nothing_is_granted_by_default(issuer, tmp_path):
    (tmp_path / "keys.yaml").write_text(OWNER.yaml())
    with (
        Server(f"--credentials={tmp_path / 'keys.yaml'}", anonymous=False) as server,
        k.refused("InvalidIdentityToken", contains="--web-identity-keys"),
    ):
        assume(server, issuer.token())


@pytest.mark.parametrize(
    ("role", "message"),
    [
        ("{roleName: a, serviceAccounts: [shop/a]}", "missing field `allow`"),
        ("{roleName: a, allow: []}", "missing field `serviceAccounts`"),
        ("{roleName: a, serviceAccounts: ['*/*'], allow: []}", "NAMESPACE/NAME or NAMESPACE/*"),
        ("{roleName: a/b, serviceAccounts: [], allow: []}", "roleName must be"),
        ("{roleName: a, serviceAccounts: [], allow: [], accessKeyId: A}", "a role has no accessKeyId"),
        ("&a {roleName: a, serviceAccounts: [], allow: []}, *a", "entry 2: duplicate role a"),
    ],
)
def test_an_invalid_role_stops_the_start(tmp_path, role, message):
    (tmp_path / "keys.yaml").write_text(f"[{role}]")
    server = Server(f"--credentials={tmp_path / 'keys.yaml'}", anonymous=False)
    with pytest.raises(RuntimeError) as failure:
        server.start()
    server.discard()
    assert message in str(failure.value)


def test_a_server_without_authentication_takes_any_token(server):
    assert client(server, assume(server, "any token")).list_streams()["ResponseMetadata"]["HTTPStatusCode"] == 200
