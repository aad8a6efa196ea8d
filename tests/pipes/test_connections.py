"""Private CAs, client certificates, headers and AWS credentials. Every service is a stand-in on loopback."""

from __future__ import annotations

import base64
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pipes.stand_ins import Authority, Request, StandIn, accept, manifests, put
from urllib.parse import parse_qsl

import pytest

from harness.kinesis import eventually

KEYS = {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_SESSION_TOKEN": "session"}
TOPIC = "arn:aws:sns:eu-central-1:123456789012:alerts"
ALERT = {"labels": {"alertname": "TooHot"}}


@pytest.fixture
def stand_in() -> Iterator[Callable[..., StandIn]]:
    started: list[StandIn] = []
    yield lambda *arguments: started.append(StandIn(*arguments)) or started[-1]
    for it in started:
        it.close()


def aws_targets(url: Callable[[], str], **settings) -> dict[str, dict]:
    """By the name of the service in their signatures."""
    region = {"region": "eu-central-1", **settings}
    return {
        "s3": {"s3": {"bucket": "records", "endpoint": url(), **region}},
        "sns": {"sns": {"topicArn": TOPIC, "endpoint": url(), **settings}},
        "kinesis": {"stream": {"name": "copy", "endpoint": url(), **region}},
        "aoss": {"opensearch": {"url": url(), "index": "logs", "aws": {"service": "aoss", **region}}},
    }


def start_all(kinesis, make_stream, start_pipe, targets: list[dict], **secrets):
    """One process with a pipe to each target, and a record for all."""
    stream = make_stream()
    put(kinesis, stream, ALERT)
    pipes = {f"{stream}-{at}": {"stream": stream, "batch": {"window": "100ms"}, "to": to} for at, to in enumerate(targets)}
    return stream, start_pipe(manifests(pipes, **secrets))


def test_every_target_takes_a_private_ca_and_a_client_certificate(kinesis, make_stream, start_pipe, stand_in, tmp_path):
    authority, servers = Authority(tmp_path), []

    def url() -> str:
        servers.append(stand_in(accept, authority.server_context()))
        return servers[-1].url

    targets = [
        *aws_targets(url, credentials="aws").values(),
        {"http": {"url": url()}},
        {"webhook": {"url": url()}},
        {"alertmanager": {"url": url()}},
        {"iceberg": {"catalog": url(), "table": "web.clicks"}},
    ]
    for target in targets:
        (settings,) = target.values()
        settings["tls"] = {"ca": {"name": "tls", "key": "ca.crt"}, "clientCertificate": "tls"}
    untrusted = stand_in(accept, authority.server_context())
    targets.append({"http": {"url": untrusted.url, "tls": {"clientCertificate": "tls"}}})
    _, process = start_all(kinesis, make_stream, start_pipe, targets, tls=authority.secret(), aws=KEYS)
    eventually(lambda: all(it.requests for it in servers), what="a request to each target")
    process.wait_for("set tls.ca to the CA of the target")
    assert untrusted.requests == []
    signers = [it.requests[0].signer() for it in servers[:4]]
    assert signers == [("access", "eu-central-1", service, "session") for service in ("s3", "sns", "kinesis", "aoss")]


def test_headers_api_keys_and_passwords_come_from_secrets(kinesis, make_stream, start_pipe, stand_in):
    http, with_key, with_password = (stand_in(accept) for _ in range(3))
    token = {"name": "keys", "key": "token"}
    targets = [
        {"http": {"url": http.url, "headers": [{"name": "X-Team", "value": "a"}, {"name": "Authorization", "valueFrom": token}]}},
        {"opensearch": {"url": with_key.url, "index": "logs", "apiKey": token}},
        {
            "opensearch": {
                "url": with_password.url,
                "index": "logs",
                "username": "app",
                "password": {"name": "keys", "key": "word"},
            }
        },
    ]
    start_all(kinesis, make_stream, start_pipe, targets, keys={"token": "abc\n", "word": "def"})
    eventually(lambda: http.requests and with_key.requests and with_password.requests, what="three requests")
    assert [http.requests[0].headers[name] for name in ("x-team", "authorization")] == ["a", "abc"]
    assert with_key.requests[0].headers["authorization"] == "ApiKey abc"
    assert with_password.requests[0].headers["authorization"] == f"Basic {base64.b64encode(b'app:def').decode()}"


class Identity:
    """STS, the agent of EKS Pod Identity and the instance metadata service. Their keys last two seconds."""

    def __init__(self):
        self.issued = 0

    def __call__(self, request: Request):
        if request.path == "/latest/api/token":
            return 200, {}, "proof"
        form = dict(parse_qsl(request.body.decode()))
        proofs = form.get("WebIdentityToken"), request.headers["authorization"], request.headers["x-aws-ec2-metadata-token"]
        if "proof" not in proofs:
            return 403, {}, ""
        if request.path.endswith("/security-credentials/"):
            return 200, {}, "role"
        self.issued += 1
        end = (datetime.now(UTC) + timedelta(seconds=2)).isoformat()
        keys = {"AccessKeyId": f"temporary{self.issued}", "SecretAccessKey": "secret", "Expiration": end}
        if not form:
            return 200, {}, {**keys, "Token": "session"}
        members = "".join(f"<{name}>{value}</{name}>" for name, value in {**keys, "SessionToken": "session"}.items())
        action = form["Action"]
        return (
            200,
            {},
            f"<{action}Response><{action}Result><Credentials>{members}</Credentials></{action}Result></{action}Response>",
        )


@pytest.fixture
def identity(stand_in, monkeypatch) -> StandIn:
    """The process has a key for Anabranch, and its metadata service is the stand-in."""
    server = stand_in(Identity())
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "for-anabranch")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "secret")
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", server.url)
    for name in ("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"):
        monkeypatch.delenv(name, raising=False)
    return server


@pytest.mark.parametrize("source", ["web identity", "container", "instance"])
def test_a_target_without_a_secret_uses_the_role_of_the_process_and_renews_its_keys(
    kinesis, make_stream, start_pipe, stand_in, identity, monkeypatch, tmp_path, source
):
    token = tmp_path / "token"
    token.write_text("proof\n")
    variables = {
        "web identity": {"AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_ROLE_ARN": "role", "AWS_ENDPOINT_URL_STS": identity.url},
        "container": {"AWS_CONTAINER_CREDENTIALS_FULL_URI": identity.url, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token},
        "instance": {"AWS_EC2_METADATA_DISABLED": "false"},
    }
    for name, value in variables[source].items():
        monkeypatch.setenv(name, str(value))
    service = stand_in(accept)
    targets = aws_targets(lambda: service.url)
    if source == "instance":
        # A stream on this machine needs no keys, and does not get those of the node.
        del targets["kinesis"]
    stream, _ = start_all(kinesis, make_stream, start_pipe, list(targets.values()))

    def keys(name: str) -> set[str]:
        signers = [it.signer() for it in list(service.requests)]
        assert all(key.startswith("temporary") and session == "session" for key, _, _, session in signers)
        return {key for key, _, signed_for, _ in signers if signed_for == name}

    eventually(lambda: all(map(keys, targets)), what="a request of each target")
    time.sleep(1.1)
    put(kinesis, stream, ALERT)
    eventually(lambda: len(keys("s3")) > 1 and len(keys("aoss")) > 1, what="renewed keys")


def test_without_a_role_the_key_for_anabranch_stays_in_the_process(kinesis, make_stream, start_pipe, stand_in, identity):
    service = stand_in(accept)
    targets = aws_targets(lambda: service.url)
    del targets["kinesis"]
    stream, process = start_all(kinesis, make_stream, start_pipe, list(targets.values()))
    for at in range(len(targets)):
        is_told = lambda line, at=at: f"{stream}-{at}" in line and "no AWS credentials: set credentials" in line  # noqa: E731
        eventually(lambda is_told=is_told: any(map(is_told, process.log().splitlines())), what="the reason")
    assert service.requests == [] and identity.requests == []


def test_a_catalog_gets_renewed_tokens_or_signatures(kinesis, make_stream, start_pipe, stand_in):
    """The catalog is slow and has no table, so each attempt outlasts a token."""

    def answer(request: Request):
        if request.path.endswith("/oauth/tokens"):
            assert dict(parse_qsl(request.body.decode()))["client_secret"] == "secret"
            return 200, {}, {"access_token": f"token{len(oauth.requests)}", "token_type": "bearer", "expires_in": 1}
        if request.path.endswith("/config"):
            time.sleep(1)
            return 200, {}, {"defaults": {}, "overrides": {}}
        return 404, {}, {"error": {"message": "none", "type": "NoSuchTableException", "code": 404}}

    oauth, glue = stand_in(answer), stand_in(answer)
    signing = {"rest.sigv4-enabled": "true", "rest.signing-name": "glue", "rest.signing-region": "eu-central-1"}
    keys = {"s3.access-key-id": "access", "s3.secret-access-key": "secret"}
    targets = [
        {"iceberg": {"catalog": it.url, "table": "web.clicks", "properties": {**keys, **properties}}}
        for it, properties in ((oauth, {"credential": "client:secret"}), (glue, signing))
    ]
    start_all(kinesis, make_stream, start_pipe, targets)
    eventually(lambda: len(oauth.requests) >= 4 and len(glue.requests) >= 2, what="the requests for the table")
    assert [it.headers["authorization"] for it in oauth.requests[:4]] == [None, "Bearer token1", None, "Bearer token3"]
    assert {it.signer() for it in glue.requests[:2]} == {("access", "eu-central-1", "glue", None)}
