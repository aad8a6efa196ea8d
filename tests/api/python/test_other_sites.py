"""A page of another site cannot use an anonymous server through the developer's browser. Programs and local pages can."""

import httpx
import pytest

from harness import credentials
from harness.server import Server
from harness.wire import Wire

PREFLIGHT = {"Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "x-amz-target"}
OTHER_SITE = "https://shop.example"


def allows(wire: Wire, origin: str) -> bool:
    return "access-control-allow-origin" in wire.request("OPTIONS", headers={"Origin": origin, **PREFLIGHT}).headers


@pytest.mark.parametrize(
    "headers",
    [{"Origin": OTHER_SITE}, {"Origin": "null"}, {"Origin": "http://shop.example:4567", "Host": "shop.example:4567"}],
    ids=["site", "sandbox", "rebinding"],
)
def test_another_site_changes_and_reads_nothing(wire, kinesis, stream, headers):
    assert not allows(wire, headers["Origin"])
    answer = wire.json("DeleteStream", {"StreamName": stream}, **headers)
    assert answer.status == 400 and b"--console-hosts" in answer.body
    assert "access-control-allow-origin" not in answer.headers
    assert kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]["StreamStatus"] == "ACTIVE"


@pytest.mark.parametrize("host", ["kinesis:4567", "localhost.localstack.cloud:4566", "kinesis.example.com"])
def test_programs_and_local_pages_may_use_any_host_name(wire, host):
    assert wire.json("ListStreams", {}, Host=host).status == 200
    assert wire.json("ListStreams", {}, Host=host, Origin="http://127.0.0.1:5173").status == 200


def test_a_listed_site_may_call():
    with Server("--console-hosts", "shop.example") as server:
        assert allows(Wire(server), OTHER_SITE)
        assert Wire(server).json("ListStreams", {}, Origin=OTHER_SITE).status == 200


def test_with_access_keys_every_site_may_call(tmp_path):
    with Server("--credentials", str(credentials.write(tmp_path / "keys.yaml")), anonymous=False) as server:
        assert allows(Wire(server), OTHER_SITE)


def test_only_a_browser_needs_a_known_name_for_the_metrics(server):
    def status(agent: str) -> int:
        headers = {"Host": "shop.example", "User-Agent": agent}
        return httpx.get(f"{server.admin}/metrics", headers=headers, trust_env=False).status_code

    assert (status("Prometheus/3.0"), status("Mozilla/5.0")) == (200, 400)
