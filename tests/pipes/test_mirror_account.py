"""A mirror uses little of the quotas of its source's account, calls the hosts of that account, and can assume a role there."""

from __future__ import annotations

import contextlib
import datetime
import json
import re
import ssl
import time
from collections.abc import Iterator
from pipes.mirrors import MIRROR, Mirror, OtherSite, create, manifest, owner
from pipes.programs import PipeProcess
from pipes.stand_ins import Answer, Authority, Moto, Request, StandIn, forward
from pipes.test_formats import listed
from pipes.workers import call
from urllib.parse import parse_qsl

import pytest

from harness import kinesis as k
from harness.credentials import Key
from harness.forward_proxy import ForwardProxy
from harness.server import Server
from harness.waiting import eventually

ROLE = "arn:aws:iam::123456789012:role/mirror"
#: The source does not know this key. It can only assume the role.
CALLER = Key("AKIACALLER0000000000", "secret", "caller")


@pytest.fixture(scope="module")
def site() -> Iterator[OtherSite]:
    with OtherSite() as running:
        yield running


def issue_keys(request: Request) -> Answer:
    """STS, where the role requires an external ID. Its keys are those of a mirror, and last four seconds."""
    form = dict(parse_qsl(request.body.decode()))
    action = form["Action"]
    if action == "AssumeRole" and (form["RoleArn"], form.get("ExternalId")) != (ROLE, "a:b"):
        return 403, {}, "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>"
    key = MIRROR if action == "AssumeRole" else CALLER
    end = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=4)
    members = {"AccessKeyId": key.access_key, "SecretAccessKey": key.secret_key, "Expiration": end.isoformat()}
    keys = "".join(f"<{name}>{value}</{name}>" for name, value in members.items())
    return 200, {}, f"<{action}Response><{action}Result><Credentials>{keys}</Credentials></{action}Result></{action}Response>"


@pytest.fixture
def sts(monkeypatch) -> Iterator[StandIn]:
    with contextlib.closing(StandIn(issue_keys)) as running:
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", running.url)
        yield running


@pytest.mark.parametrize("caller", ["Secret", pytest.param("workers", marks=pytest.mark.nightly)])
def test_a_mirror_assumes_its_role_in_the_region_of_the_worker_and_renews_it(
    site, server, start_pipe, sts, caller, monkeypatch, tmp_path
):
    mirror = Mirror(site, server)
    mirror.write()
    source = mirror.spec | {"roleArn": ROLE, "externalId": "a:b"}
    if caller == "workers":
        (tmp_path / "token").write_text("token")
        monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
        monkeypatch.setenv("AWS_ROLE_ARN", "workers")
        source["credentials"] = None
    monkeypatch.setenv("AWS_REGION", "eu-west-1")
    start_pipe(manifest(mirror.name, source, mirror.target, CALLER))
    mirror.wait_for_copies()
    signers = lambda: [it.signer() for it in list(sts.requests) if b"Action=AssumeRole&" in it.body]  # noqa: E731
    eventually(lambda: len(signers()) > 1, what="renewed keys")
    assert set(signers()) == {(CALLER.access_key, "eu-west-1", "sts", None)}


@pytest.mark.usefixtures("sts")
def test_a_wrong_external_id_is_named_and_the_key_of_the_caller_is_not_used(site, server, start_pipe):
    mirror = Mirror(site, server)
    mirror.write()
    start_pipe(mirror.manifest(roleArn=ROLE, externalId="wrong"))
    mirror.wait_for(f"cannot assume {ROLE}")
    assert "check source.externalId" in mirror.listed()["State"]
    assert mirror.copies() == []


@pytest.mark.parametrize("denying_region", ["eu-west-1", "us-east-1"])
def test_a_denial_is_shown_although_sts_rejects_the_other_region(site, server, start_pipe, monkeypatch, denying_region):
    def answer(request: Request) -> Answer:
        is_denied = f"/{denying_region}/sts/" in request.headers["authorization"]
        error = "<Code>AccessDenied</Code>" if is_denied else "<Message>Credential should be scoped to a valid region.</Message>"
        return 403, {}, f"<ErrorResponse><Error>{error}</Error></ErrorResponse>"

    mirror = Mirror(site, server)
    with contextlib.closing(StandIn(answer)) as sts:
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", sts.url)
        monkeypatch.setenv("AWS_REGION", "eu-west-1")
        start_pipe(mirror.manifest(roleArn=ROLE))
        mirror.wait_for("AccessDenied")


@pytest.mark.nightly
def test_a_role_of_moto_reads_the_stream_of_its_own_account(server, start_pipe, monkeypatch):
    """moto gives the keys of a role the account of that role."""
    role = "arn:aws:iam::111122223333:role/mirror"
    with Moto() as moto:
        keys = moto.client("sts").assume_role(RoleArn=role, RoleSessionName="owner")["Credentials"]
        there = k.client(moto, access_key=keys["AccessKeyId"], secret_key=keys["SecretAccessKey"])
        name = k.unique_name("mirror")
        arn = create(there, name, 1)
        assert ":111122223333:" in arn
        there.put_record(StreamName=name, PartitionKey="key", Data=b"data")
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", moto.url)
        start_pipe(manifest(name, {"arn": arn, "endpoint": moto.endpoint, "roleArn": role, "externalId": "a:b"}))
        eventually(lambda: listed(server, name).get("Counts", {}).get("Delivered") == 1, what="the copy")


def test_each_call_goes_to_its_host_of_the_account(site, server, start_pipe, monkeypatch, tmp_path):
    """The proxy leads all hosts of AWS to one server on loopback, which passes the calls on to the source."""
    control, data = (f"000000000000.{plane}-kinesis-fips.us-east-1.amazonaws.com" for plane in ("control", "data"))
    authority = Authority(tmp_path)
    signed = ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    authority.issue("aws", "/CN=aws", *signed, "-addext", f"subjectAltName=DNS:{control},DNS:{data}")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "aws.crt", tmp_path / "aws.key")
    trust = {"ca": (tmp_path / "ca.crt").read_text()}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "trust"}, "stringData": trust}

    mirror = Mirror(site, server)
    mirror.write()
    aws = StandIn(lambda request: forward(request, site.port), tls)
    with contextlib.closing(aws), ForwardProxy({443: aws.server_port}) as proxy:
        for name, value in {"HTTPS_PROXY": proxy.url, "https_proxy": proxy.url, "NO_PROXY": "", "no_proxy": ""}.items():
            monkeypatch.setenv(name, value)
        monkeypatch.setenv("AWS_USE_FIPS_ENDPOINT", "true")
        start_pipe(f"{json.dumps(secret)}\n---\n" + mirror.manifest(endpoint=None, tls={"ca": {"name": "trust", "key": "ca"}}))
        mirror.wait_for_copies()
    calls = {(it.headers["x-amz-target"].rpartition(".")[2], it.headers["host"]) for it in aws.requests}
    assert calls - {("DescribePositions", control), ("DescribePurge", control)} == {
        ("DescribeStreamSummary", control),
        ("ListShards", control),
        ("GetShardIterator", data),
        ("GetRecords", data),
    }


def descriptions(site: Server, outcome: str = "") -> int:
    pattern = rf'gateway_requests_total{{action="DescribeStreamSummary".*{outcome}.*}} (\d+)'
    return sum(map(int, re.findall(pattern, site.metrics())))


@pytest.mark.nightly
def test_fifty_mirrors_on_three_workers_leave_the_quota_to_others_and_have_a_short_lag(tmp_path):
    """Ten more mirrors never start, because their sources do not exist."""
    with OtherSite("--control-plane-limits") as site, Server() as server, contextlib.ExitStack() as workers:
        names = [f"stream-{number}" for number in range(60)]
        for name in names[:50]:
            k.patiently(owner(site).create_stream, StreamName=name, ShardCount=1)
        texts = [manifest(name, {"arn": k.stream_arn(name), "endpoint": site.endpoint}) for name in names]
        (tmp_path / "mirrors.yaml").write_text("---\n".join(texts))
        started = time.monotonic()
        for number in range(3):
            workers.callback(PipeProcess(server, tmp_path / f"{number}.log", ("--file", str(tmp_path / "mirrors.yaml"))).kill)

        def lags() -> list[int]:
            found = (it.get("Mirror", {}).get("LagSeconds") for it in call(server, "ListPipes")["Pipes"])
            return [lag for lag in found if lag is not None]

        eventually(lambda: sum(lag <= 8 for lag in lags()) == 50, seconds=120, what="a short lag of each mirror", details=lags)
        assert descriptions(site, "LimitExceeded") == 0
        assert 50 <= descriptions(site) <= 10 * (time.monotonic() - started)
