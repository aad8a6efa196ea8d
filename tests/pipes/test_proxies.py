"""Which connections go through the proxy that the environment names."""

from __future__ import annotations

import base64
import os
import ssl
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from pipes.mirrors import Mirror, OtherSite
from pipes.programs import PipeProcess
from pipes.stand_ins import Authority, manifests, put
from pipes.test_functions import HANDLER

import pytest

from harness import kinesis as k
from harness.credentials import OWNER
from harness.forward_proxy import ForwardProxy, TlsRelay
from harness.ports import free_port
from harness.server import binary
from harness.waiting import eventually

PASSWORD = "s3cret-of-the-proxy"
SHARD = "shardId-000000000000"


@pytest.fixture(scope="module")
def site() -> Iterator[OtherSite]:
    with OtherSite() as running:
        yield running


@pytest.fixture
def start(server, tmp_path: Path) -> Iterator[Callable[..., PipeProcess]]:
    """Starts a worker with a manifest and environment variables."""
    started: list[PipeProcess] = []

    def start(manifest: str, **variables: str) -> PipeProcess:
        (file := tmp_path / "pipes.yaml").write_text(manifest)
        started.append(PipeProcess(server, tmp_path / "log", ("--file", str(file)), {"NO_PROXY": "", **variables}))
        return started[-1]

    yield start
    for worker in started:
        worker.kill()


def with_password(proxy: ForwardProxy) -> str:
    return proxy.url.replace("://", f"://user:{PASSWORD}@")


def server_tls(folder: Path, *protocols: str) -> ssl.SSLContext:
    """With the certificate of the `Authority` in `folder`."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(folder / "server.crt", folder / "server.key")
    context.set_alpn_protocols(protocols)
    return context


def port_of(url: str) -> int:
    return int(url.rpartition(":")[2])


@pytest.mark.parametrize("is_fan_out", [False, True], ids=["polling", "fan-out"])
def test_a_mirror_calls_its_source_through_the_proxy_and_its_own_server_directly(site, server, start, is_fan_out):
    mirror = Mirror(site, server, is_fan_out=is_fan_out)
    mirror.write()
    blocked = free_port()
    with ForwardProxy({blocked: site.port}) as proxy:
        start(mirror.manifest(endpoint=f"http://127.0.0.1:{blocked}"), HTTP_PROXY=with_password(proxy))
        mirror.wait_for_copies()
    authorization = "Basic " + base64.b64encode(f"user:{PASSWORD}".encode()).decode()
    seen = {(it.method, it.target, it.authorization) for it in proxy.requests}
    assert seen == {("POST", f"http://127.0.0.1:{blocked}/", authorization)}


@pytest.mark.parametrize(("proxy_has_tls", "protocols"), [(False, ("h2", "http/1.1")), (True, ("http/1.1",))])
def test_a_subscription_with_tls_takes_a_tunnel_and_prefers_http2(site, server, start, tmp_path, proxy_has_tls, protocols):
    mirror = Mirror(site, server, is_fan_out=True)
    mirror.write()
    Authority(tmp_path)
    blocked = free_port()
    proxy_tls = server_tls(tmp_path, "http/1.1") if proxy_has_tls else None
    with (
        TlsRelay(site.port, server_tls(tmp_path, *protocols)) as source,
        ForwardProxy({blocked: port_of(source.url)}, proxy_tls) as proxy,
    ):
        manifest = mirror.manifest(endpoint=f"https://127.0.0.1:{blocked}")
        start(manifest, ALL_PROXY=with_password(proxy), SSL_CERT_FILE=str(tmp_path / "ca.crt"))
        mirror.wait_for_copies()
    seen = {(it.method, it.target, bool(it.authorization)) for it in proxy.requests}
    assert seen == {("CONNECT", f"127.0.0.1:{blocked}", True)}
    assert source.protocols == set(protocols)


def test_no_proxy_exempts_a_source_and_the_state_names_a_proxy_that_refuses(site, server, start):
    exempt, refused = Mirror(site, server), Mirror(site, server)
    exempt.write()
    with ForwardProxy({}) as proxy:
        texts = [exempt.manifest(), refused.manifest(endpoint=f"https://localhost:{free_port()}")]
        worker = start("---\n".join(texts), ALL_PROXY=with_password(proxy), NO_PROXY="127.0.0.0/8")
        exempt.wait_for_copies()
        refused.wait_for(f"proxy {proxy.url}/: tunnel error: unsuccessful")
    assert PASSWORD not in worker.log()


def test_a_stream_target_with_an_endpoint_uses_the_proxy_unless_no_proxy_exempts_it(server, kinesis, make_stream, start):
    stream, copies = make_stream(), {"127.0.0.1": make_stream(), "localhost": make_stream()}
    put(kinesis, stream, "record")
    targets = [{"name": name, "endpoint": f"http://{host}:{server.port}", "credentials": "keys"} for host, name in copies.items()]
    pipes = {it["name"]: {"stream": stream, "to": {"stream": it}} for it in targets}
    manifest = manifests(pipes, keys={"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret"})
    with ForwardProxy({server.port: server.port}) as proxy:
        start(manifest, HTTP_PROXY=proxy.url, NO_PROXY="localhost")
        for name in copies.values():
            assert [it["Data"] for it in k.read_all(kinesis, name, SHARD, at_least=1)] == [b"record"]
    assert {it.target for it in proxy.requests} == {f"http://127.0.0.1:{server.port}/"}


def test_a_mirror_does_not_bypass_a_proxy_that_denies_its_source(site, server, start):
    mirror = Mirror(site, server)
    mirror.write()
    with ForwardProxy({}) as proxy:
        start(mirror.manifest(), HTTP_PROXY=proxy.url)
        mirror.wait_for("HTTP 403")
    assert {port_of(it.target.rstrip("/")) for it in proxy.requests} == {site.port}


def test_a_function_is_called_directly(kinesis, make_stream, start, start_function):
    stream = make_stream()
    put(kinesis, stream, "record")
    with ForwardProxy({}) as proxy:
        worker = start(manifests({stream: {"to": {"function": {}}}}), HTTP_PROXY=proxy.url)
        function = start_function(HANDLER, worker.runtime_api)
        eventually(function.seen, what="a call of the function", details=worker.log)
    assert proxy.requests == []


def test_a_command_uses_the_proxy_unless_the_endpoint_is_on_loopback_or_exempt(server, make_stream):
    stream = make_stream()

    def describe(host: str, no_proxy: str = "") -> str:
        keys = {"AWS_ACCESS_KEY_ID": OWNER.access_key, "AWS_SECRET_ACCESS_KEY": OWNER.secret_key}
        environment = os.environ | keys | {"HTTP_PROXY": proxy.url, "NO_PROXY": no_proxy}
        command = [binary(), "streams", "describe", stream, "--endpoint-url", f"http://{host}:{server.port}"]
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60).stdout

    # The resolver reads 127.1 as 127.0.0.1. The client takes it for the name of another machine.
    with ForwardProxy({server.port: server.port}) as proxy:
        assert stream in describe("127.0.0.1")
        assert stream in describe("127.1", no_proxy="127.1")
        assert proxy.requests == []
        assert stream in describe("127.1")
    assert {it.target for it in proxy.requests} == {f"http://127.1:{server.port}/"}
