"""The NetworkPolicies of the chart and of the operator, evaluated against a table of required and forbidden connections.

The test cluster enforces no policies. `operator-network.json` has the operator's pods and policies: a unit test of the operator
compares it with what the operator builds.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field

import pytest
from places import NAMESPACE
from test_chart import HERE, with_values

OPERATOR = json.loads((HERE / "operator-network.json").read_text())
NAME = "kubernetes.io/metadata.name"
SYSTEM = "anabranch-system"
RESTRICTED = {
    "clients": [{"namespaceSelector": {"matchLabels": {NAME: "shop"}}}],
    "monitoring": [{"namespaceSelector": {"matchLabels": {NAME: "monitoring"}}}],
}


@dataclass
class Pod:
    namespace: str
    labels: dict = field(default_factory=dict)
    ports: list = field(default_factory=list)


def matches(selector: dict, labels: dict) -> bool:
    assert set(selector) <= {"matchLabels", "matchExpressions"}
    expressions = selector.get("matchExpressions", [])
    assert all(it["operator"] == "In" for it in expressions)
    has_labels = selector.get("matchLabels", {}).items() <= labels.items()
    return has_labels and all(labels.get(it["key"]) in it["values"] for it in expressions)


def is_peer(peer: dict, namespace: str, pod: Pod) -> bool:
    assert peer and set(peer) <= {"namespaceSelector", "podSelector"}
    namespaces = peer.get("namespaceSelector", {"matchLabels": {NAME: namespace}})
    return matches(namespaces, {NAME: pod.namespace}) and matches(peer.get("podSelector", {}), pod.labels)


class Network:
    """Pods and policies, with the semantics of networking.k8s.io/v1."""

    def __init__(self) -> None:
        self.policies: list[tuple[str, dict]] = []
        self.pods = {name: Pod(name) for name in ("shop", "monitoring", "stranger", "dns", "api-server", "target")}
        self.pods["neighbour"] = Pod(NAMESPACE)
        own = {"app.kubernetes.io/part-of": "anabranch", "app.kubernetes.io/component": "gateway"}
        self.pods["foreign-gateway"] = Pod("stranger", own)

    def install(self, values: dict, namespace: str = NAMESPACE, prefix: str = "") -> list[dict]:
        documents = with_values(values, f"--namespace={namespace}")
        for document in documents:
            pod = document if document["kind"] == "Pod" else document.get("spec", {}).get("template")
            if document["kind"] == "NetworkPolicy":
                self.policies.append((namespace, document["spec"]))
            elif pod:
                labels = pod["metadata"]["labels"]
                ports = [port for container in pod["spec"]["containers"] for port in container.get("ports", [])]
                self.pods[prefix + labels["app.kubernetes.io/component"]] = Pod(namespace, labels, ports)
        return documents

    def operate(self, documents: list[dict]) -> None:
        """Adds what the operator builds from the settings that the chart gives it."""
        objects = {(it["kind"], it["metadata"]["name"]): it for it in documents}
        settings = objects["ConfigMap", "anabranch-installation"]["data"]
        peers = settings.get("monitoring-peers")
        if operator := objects.get(("Deployment", "anabranch-operator")):
            env = operator["spec"]["template"]["spec"]["containers"][0]["env"]
            peers = next((it["value"] for it in env if it["name"] == "ANABRANCH_MONITORING_PEERS"), None)
        wanted = (settings["operator-namespace"], peers)
        (built,) = (it["built"] for it in OPERATOR if (it["operatorNamespace"], it["settings"].get("monitoring-peers")) == wanted)
        self.pods |= {name: Pod(NAMESPACE, **pod) for name, pod in built["pods"].items()}
        self.pods["other-pool"] = Pod(NAMESPACE, {**self.pods["shard"].labels, "anabranch.dev/pool": "other"})
        self.policies += [(NAMESPACE, policy) for policy in built["policies"]]

    def allows(self, flow: str) -> bool:
        """`SOURCE TARGET PORT[/PROTOCOL]`, with the port of the target's pod."""
        source, target, port = flow.split()
        source, target = self.pods[source], self.pods[target]
        number, _, protocol = port.partition("/")
        names = {int(number), *(it["name"] for it in target.ports if it["containerPort"] == int(number))}

        def passes(pod: Pod, direction: str, key: str, other: Pod) -> bool:
            policies = [it for namespace, it in self.policies if namespace == pod.namespace and direction in it["policyTypes"]]
            policies = [it for it in policies if matches(it["podSelector"], pod.labels)]
            return not policies or any(
                (not rule.get(key) or any(is_peer(peer, pod.namespace, other) for peer in rule[key]))
                and (
                    not rule.get("ports")
                    or any(it["port"] in names and it.get("protocol", "TCP") == (protocol or "TCP") for it in rule["ports"])
                )
                for policy in policies
                for rule in policy.get(direction.lower(), [])
            )

        return passes(source, "Egress", "to", target) and passes(target, "Ingress", "from", source)

    def check(self, required: list[str], forbidden: list[str]) -> None:
        assert [flow for flow in required if not self.allows(flow)] == [], "blocked"
        assert [flow for flow in forbidden if self.allows(flow)] == [], "allowed"


def network(values: dict) -> Network:
    found = Network()
    found.operate(found.install(values))
    return found


def flows(sources: str, targets: str, ports: str) -> list[str]:
    return [f"{source} {target} {port}" for source in sources.split() for target in targets.split() for port in ports.split()]


def required(api: str = "4567", operator: str = "operator") -> list[str]:
    return [
        # Also for AssumeRoleWithWebIdentity, and for the tables, through which workers coordinate.
        *flows("shop worker test function", "gateway", api),
        # Between pools: for moves, and for the check of a pod that starts.
        *flows(f"gateway shard other-pool {operator}", "shard", "4569"),
        "worker function 9002",
        *flows("worker function", "target", "443 5432"),
        *flows("monitoring", f"gateway worker shard {operator}", "9567"),
        *flows(f"gateway worker shard function test upgrade-crds {operator}", "dns", "53/UDP 53 5353/UDP 5353"),
        # Also for the operator's certificate, the label that turns TLS off, and the keys that sign ServiceAccount tokens.
        *flows(f"gateway worker shard upgrade-crds {operator}", "api-server", "443 6443"),
    ]


def forbidden(operator: str = "operator") -> list[str]:
    return [
        *flows("shop monitoring stranger neighbour foreign-gateway worker function test", "shard", "4569"),
        *flows("shop stranger neighbour gateway shard function", "function", "9001 9002"),
        "worker function 9001",
        *flows(f"gateway {operator}", "target", "80 5432"),
    ]


def outsiders(api: str = "4567") -> list[str]:
    """What only `clients` and `monitoring` forbid."""
    return [
        *flows("stranger neighbour monitoring foreign-gateway", "gateway", api),
        *flows("stranger neighbour shop function", "gateway worker shard operator", "9567"),
    ]


def test_by_default_everybody_reaches_the_api_and_the_metrics():
    network({}).check(required() + outsiders(), forbidden())


@pytest.mark.parametrize("names", [{}, {"nameOverride": "streams", "fullnameOverride": "anabranch"}])
def test_restricted_peers_do_not_exclude_own_pods(names):
    found = network({"networkPolicy": RESTRICTED, "prometheus": {"install": True}, **names})
    scrapes = [*flows("prometheus", "gateway worker shard operator", "9567"), "operator prometheus 9090", "prometheus dns 53/UDP"]
    found.check(required() + scrapes, forbidden() + outsiders() + ["stranger prometheus 9090", "prometheus shard 4569"])


def test_with_only_tls_the_plain_port_is_closed():
    found = network({"networkPolicy": RESTRICTED, "tls": {"secretName": "it", "only": True}})
    closed = [*flows("shop worker", "gateway", "4567"), *flows("shop stranger", "gateway", "9568")]
    found.check([*required("4568"), "monitoring gateway 9568"], forbidden() + outsiders("4568") + closed)


def test_an_operator_in_another_namespace_reaches_the_pods_that_it_manages():
    elsewhere = {"enabled": False, "elsewhere": {"namespace": SYSTEM}}
    found = network({"networkPolicy": RESTRICTED, "operator": elsewhere, "prometheus": {"install": True}})
    found.install({"operator": {"watch": "AllNamespaces"}}, SYSTEM, "system-")
    managed = [*required(operator="system-operator"), "system-operator prometheus 9090"]
    found.check(managed, [*forbidden("system-operator"), *flows("system-gateway system-worker", "shard", "4569")])


def test_the_operator_reaches_a_prometheus_whose_service_has_another_port():
    url = {"url": "http://prometheus.monitoring"}
    network({"prometheus": url}).check(flows("operator", "monitoring", "80 9090"), ["gateway monitoring 9090"])
    found = network({"prometheus": url, "networkPolicy": {"prometheusPorts": [10902]}})
    found.check(["operator monitoring 10902"], ["operator monitoring 9090"])


def test_extra_rules_add_connections_and_remove_none():
    mesh = {"ports": [{"port": 15008}]}
    stranger = [{"namespaceSelector": {"matchLabels": {NAME: "stranger"}}}]
    found = network({"networkPolicy": {"extraIngress": [{**mesh, "from": stranger}], "extraEgress": [{**mesh, "to": stranger}]}})
    own = "gateway operator worker shard function"
    added = [*flows("stranger", own, "15008"), *flows(own, "stranger", "15008"), "shop neighbour 80"]
    found.check(required() + added, [*forbidden(), *flows("shop", own, "15008"), "gateway shop 15008"])
