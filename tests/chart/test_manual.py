"""The values, manifests and figures of the pages in docs/deploy, against what the chart renders."""

from __future__ import annotations

import re

import pytest
import yaml
from places import CHART, ROOT
from test_chart import helm, rendered, with_values

PAGES = ROOT / "docs" / "deploy"
PRODUCTION = CHART / "values-production.yaml"
REQUIREMENTS = (PAGES / "requirements.md").read_text()


def examples(page: str) -> list[dict]:
    return [yaml.safe_load(it) for it in re.findall(r"```yaml\n(.*?)```", (PAGES / page).read_text(), re.DOTALL)]


LOAD_BALANCER, INGRESS, ROUTE, PEERS = examples("expose.md")


def spec(documents: list[dict], kind: str, name: str) -> dict:
    (found,) = (it for it in documents if (it["kind"], it["metadata"]["name"]) == (kind, name))
    return found["spec"]


def gateway_port(documents: list[dict], service_name: str, port: int) -> int:
    """The port of the gateways' container that a port of a Service leads to."""
    service = spec(documents, "Service", service_name)
    pod = spec(documents, "Deployment", "anabranch-gateway")["template"]
    assert service["selector"].items() <= pod["metadata"]["labels"].items()
    (target,) = (it["targetPort"] for it in service["ports"] if it["port"] == port)
    (number,) = (it["containerPort"] for it in pod["spec"]["containers"][0]["ports"] if it["name"] == target)
    return number


def test_the_load_balancer_offers_only_tls_to_the_named_clients():
    documents = with_values(LOAD_BALANCER)
    service = spec(documents, "Service", "anabranch")
    assert service.items() >= LOAD_BALANCER["service"].items()
    assert [it["port"] for it in service["ports"]] == [443]
    assert gateway_port(documents, "anabranch", 443) == 4568


def test_the_ingress_and_the_route_lead_to_the_gateways():
    documents = with_values({})
    ingress = INGRESS["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]
    (route,) = ROUTE["spec"]["rules"][0]["backendRefs"]
    assert gateway_port(documents, ingress["name"], ingress["port"]["number"]) == 4567
    assert gateway_port(documents, route["name"], route["port"]) == 4567


def test_the_peers_extend_those_of_the_production_values():
    documents = with_values(PEERS)
    admitted = spec(documents, "NetworkPolicy", "anabranch-gateway")["ingress"][0]["from"]
    production = yaml.safe_load(PRODUCTION.read_text())["networkPolicy"]["clients"]
    assert all(peer in admitted for peer in [*production, *PEERS["networkPolicy"]["clients"]])


def test_the_rules_for_a_mesh_open_its_tunnel_in_both_directions():
    (mesh,) = (it for it in examples("../internals/kubernetes.md") if "networkPolicy" in it)
    documents = with_values(mesh)
    tunnel = {"ports": [{"port": 15008}]}
    assert tunnel in spec(documents, "NetworkPolicy", "anabranch-extra")["ingress"]
    for component in ("gateway", "operator"):
        assert tunnel in spec(documents, "NetworkPolicy", f"anabranch-{component}")["egress"]


def test_the_production_values_add_no_replicas_but_gateways():
    def counts(values):
        documents = rendered(values)
        gateway = spec(documents, "Deployment", "anabranch-gateway")["template"]["spec"]["containers"][0]
        (factor,) = (it["value"] for it in gateway["env"] if it["name"] == "ANABRANCH_DEFAULT_REPLICATION_FACTOR")
        operators, workers = (spec(documents, "Deployment", f"anabranch-{it}")["replicas"] for it in ("operator", "worker"))
        return int(factor), spec(documents, "ShardPool", "shared")["minReplicas"], operators, workers

    assert counts(CHART / "values.yaml") == counts(PRODUCTION) == (3, 3, 2, 2)


def test_the_required_version_is_the_oldest_that_the_chart_accepts():
    (minor,) = map(int, re.findall(r"Kubernetes 1\.(\d+) or newer", REQUIREMENTS))
    assert helm("template", CHART, f"--kube-version=1.{minor}.0").returncode == 0
    assert "kubeVersion" in helm("template", CHART, f"--kube-version=1.{minor - 1}.0").stderr


def amount(quantity: str | int) -> float:
    """In CPUs or GiB."""
    number, unit = re.fullmatch(r"(\d+)(\D*)", str(quantity)).groups()
    return int(number) / {"": 1, "m": 1000, "Mi": 1024, "Gi": 1}[unit]


@pytest.mark.parametrize("values", [CHART / "values.yaml", PRODUCTION], ids=lambda it: it.stem)
def test_the_resources_are_the_sum_of_the_requests(values):
    documents = rendered(values)
    pool = spec(documents, "ShardPool", "shared")
    pods = [pool] * pool["minReplicas"]
    for deployment in (it["spec"] for it in documents if it["kind"] == "Deployment"):
        pods += deployment["template"]["spec"]["containers"] * deployment["replicas"]
    cpus = sum(amount(pod["resources"]["requests"]["cpu"]) for pod in pods)
    memory = sum(amount(pod["resources"]["requests"]["memory"]) for pod in pods)
    assert f"| {len(pods)} | {cpus:.1f} | {memory:.1f} GiB | {pool['minReplicas']} × {pool['storage']['size']} |" in REQUIREMENTS
