"""The production values keep a client in its zone, and still install in an older cluster or one without zones."""

from __future__ import annotations

import pytest
from places import CHART
from test_chart import rendered


def production_spec(kind: str, name: str, *arguments: str) -> dict:
    documents = rendered(CHART / "values-production.yaml", *arguments)
    return next(it["spec"] for it in documents if (it["kind"], it["metadata"]["name"]) == (kind, name))


@pytest.mark.parametrize(("version", "value"), [("1.30.9", None), ("1.31.0-eks-1", "PreferClose"), ("1.34.0", "PreferClose")])
def test_the_service_uses_the_value_that_all_proxies_know(version: str, value: str | None) -> None:
    assert production_spec("Service", "anabranch", f"--kube-version={version}").get("trafficDistribution") == value


@pytest.mark.parametrize(("zones", "rule"), [("3", "DoNotSchedule"), ("null", "ScheduleAnyway")])
def test_gateways_must_spread_only_if_the_nodes_have_zones(zones: str, rule: str) -> None:
    pod = production_spec("Deployment", "anabranch-gateway", f"--set=pool.requiredZones={zones}")["template"]["spec"]
    assert [it["whenUnsatisfiable"] for it in pod["topologySpreadConstraints"]] == [rule, "ScheduleAnyway"]


@pytest.mark.parametrize(
    ("value", "zones"), [("replicas=3", 3), ("replicas=6", None), ("autoscaling.enabled=true", None), ("nodeSelector.a=b", None)]
)
def test_a_gateway_waits_for_its_zone_only_if_that_blocks_no_other(value: str, zones: int | None) -> None:
    pod = production_spec("Deployment", "anabranch-gateway", f"--set=gateway.replicas=3,gateway.{value}")["template"]["spec"]
    assert pod["topologySpreadConstraints"][0].get("minDomains") == zones


def test_each_zone_has_two_gateways() -> None:
    assert production_spec("Deployment", "anabranch-gateway")["replicas"] == 6


@pytest.mark.parametrize("component", ["operator", "worker"])
def test_operators_and_workers_request_cpu_time_and_spread_over_nodes(component: str) -> None:
    pod = production_spec("Deployment", f"anabranch-{component}")["template"]["spec"]
    assert pod["containers"][0]["resources"]["requests"]["cpu"] == "250m"
    assert "kubernetes.io/hostname" in [it["topologyKey"] for it in pod["topologySpreadConstraints"]]
