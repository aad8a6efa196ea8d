"""Values that fit the pods to a cluster: users, addresses, metadata, accounts, volumes, quantities and TLS."""

from __future__ import annotations

import json

import pytest
from places import CHART
from test_chart import pods, template, with_values

ALL_PODS = {"prometheus": {"install": True}}


def named(documents: list[dict], kind: str, name: str) -> dict:
    (found,) = (it for it in documents if (it["kind"], it["metadata"]["name"]) == (kind, name))
    return found


def pod_template(documents: list[dict], component: str) -> dict:
    return named(documents, "Deployment", f"anabranch-{component}")["spec"]["template"]


def env(documents: list[dict], component: str) -> dict:
    return {it["name"]: it.get("value") for it in pod_template(documents, component)["spec"]["containers"][0]["env"]}


@pytest.mark.parametrize(("user", "expected"), [("platform", None), (1000680000, 1000680000), ("1000", 1000)])
def test_all_pods_have_the_chosen_user(user, expected):
    documents = with_values({**ALL_PODS, "podUser": user})
    assert len(pods(documents)) == 6
    for name, pod in pods(documents):
        context = pod["securityContext"]
        assert [context.get(it) for it in ("runAsUser", "runAsGroup", "fsGroup")] == [expected] * 3, name
        assert context["runAsNonRoot"] is True
    assert env(documents, "operator")["ANABRANCH_POD_USER"] == str(user)


@pytest.mark.parametrize(("address", "host"), [("::", "[::]"), ("0.0.0.0", "0.0.0.0")])
def test_all_pods_listen_on_the_chosen_address(address, host):
    documents = with_values({"listenAddress": address, "tls": {"secretName": "it"}})
    args = [arg for _, pod in pods(documents) for arg in pod["containers"][0]["args"] if "listen=" in arg]
    assert [arg.partition("=")[2].rpartition(":")[0] for arg in args] == [host] * 5
    assert env(documents, "operator")["ANABRANCH_POD_LISTEN_ADDRESS"] == address


def test_all_components_take_the_same_pod_values():
    volume, mount = {"name": "ca", "configMap": {"name": "ca"}}, {"name": "ca", "mountPath": "/mnt/ca"}
    own = {
        "podLabels": {"tier": "own"},
        "podAnnotations": {"mesh": "off"},
        "extraVolumes": [volume],
        "extraVolumeMounts": [mount],
    }
    common = {"tier": "all", "team": "shop"}
    documents = with_values({"commonLabels": common, **dict.fromkeys(("gateway", "worker", "operator", "pool"), own)})
    for component in ("gateway", "worker", "operator"):
        found = pod_template(documents, component)
        assert found["metadata"]["labels"].items() >= {"tier": "own", "team": "shop"}.items()
        assert found["metadata"]["annotations"] == {"mesh": "off"}
        assert volume in found["spec"]["volumes"] and mount in found["spec"]["containers"][0]["volumeMounts"]
    expected = {"labels": {"tier": "own"}, "annotations": {"mesh": "off"}, "volumes": [volume], "volumeMounts": [mount]}
    assert named(documents, "ShardPool", "shared")["spec"].items() >= expected.items()
    assert json.loads(env(documents, "operator")["ANABRANCH_POD_LABELS"]) == common


def test_an_existing_service_account_gets_the_role_of_its_pods():
    documents = with_values({"worker": {"serviceAccountName": "to-s3"}, "pool": {"serviceAccountName": "disks"}})
    assert pod_template(documents, "worker")["spec"]["serviceAccountName"] == "to-s3"
    assert named(documents, "ShardPool", "shared")["spec"]["serviceAccountName"] == "disks"
    for account, role in (("to-s3", "anabranch-worker"), ("disks", "anabranch-shard")):
        bindings = [it for it in documents if it["kind"] == "RoleBinding" and it["subjects"][0]["name"] == account]
        assert [it["roleRef"]["name"] for it in bindings] == [role]


def test_numbers_are_resources_of_the_pool():
    resources = {"requests": {"cpu": 0.5, "memory": 1 << 30}, "limits": {"cpu": 2, "memory": "2Gi"}}
    found = named(with_values({"pool": {"resources": resources}}), "ShardPool", "shared")["spec"]["resources"]
    assert found == resources


def test_a_number_is_a_size_of_the_pool():
    pool = named(with_values({"pool": {"storage": {"size": 10 << 30}}}), "ShardPool", "shared")
    assert pool["spec"]["storage"]["size"] == "10737418240"


@pytest.mark.parametrize(
    ("values", "secret", "mode"),
    [
        ({}, "anabranch-internal-tls", "Auto"),
        ({"mode": "Permissive"}, "anabranch-internal-tls", "Permissive"),
        ({"managed": True, "secretName": ""}, "anabranch-internal-tls", "Auto"),
        ({"secretName": "own"}, "own", "Strict"),
        ({"managed": True, "secretName": "own"}, "own", "Strict"),
        ({"secretName": ""}, None, None),
        ({"secretName": "", "mode": "Permissive"}, None, None),
        ({"managed": False}, None, None),
    ],
)
def test_the_operator_issues_the_certificate_unless_values_name_another_or_none(values, secret, mode):
    documents = with_values({"internalTls": values})
    operator, is_managed = env(documents, "operator"), secret == "anabranch-internal-tls"
    assert operator.get("ANABRANCH_INTERNAL_TLS_SECRET") == secret
    assert operator.get("ANABRANCH_INTERNAL_TLS_MODE") == env(documents, "gateway").get("ANABRANCH_INTERNAL_TLS_MODE") == mode
    assert ("ANABRANCH_INTERNAL_TLS_MANAGED" in operator) == is_managed
    assert ("anabranch.dev/internal-tls" in named(documents, "Service", "anabranch")["metadata"]["labels"]) == is_managed
    filled = [it for it in documents if it["metadata"]["name"] == "anabranch-internal-tls"]
    assert [it.get("data") for it in filled] == [None, None] * is_managed


def test_with_only_tls_clients_get_the_ca_and_not_the_key():
    documents = with_values({"tls": {"secretName": "server", "only": True}})
    assert [port["name"] for port in named(documents, "Service", "anabranch")["spec"]["ports"]] == ["kinesis-tls"]
    assert env(documents, "worker")["ANABRANCH_ENDPOINT"] == "https://anabranch.kinesis.svc:443"
    for pod in (pod_template(documents, "worker"), named(documents, "Pod", "anabranch-test")):
        (volume,) = pod["spec"]["volumes"]
        assert volume["secret"] == {"secretName": "server", "items": [{"key": "ca.crt", "path": "ca.crt"}]}


def test_with_only_tls_a_public_certificate_needs_no_ca():
    documents = with_values({"tls": {"secretName": "server", "only": True, "serverName": "k.example.com", "ca": {"key": ""}}})
    assert env(documents, "worker")["ANABRANCH_ENDPOINT"] == "https://k.example.com:443"
    assert "AWS_CA_BUNDLE" not in env(documents, "worker")
    assert "volumes" not in pod_template(documents, "worker")["spec"]


@pytest.mark.parametrize(
    ("values", "count"),
    [
        ({}, 2),
        ({"crds": {"upgrade": False}}, 0),
        ({"crds": {"upgrade": False}, "rbac": {"aggregate": True}}, 2),
        ({"rbac": {"aggregate": False}}, 0),
    ],
)
def test_roles_are_aggregated_where_the_installer_has_cluster_rights(values, count):
    assert sum("aggregate-to-" in str(it["metadata"]["labels"]) for it in with_values(values)) == count


@pytest.mark.parametrize("enabled", [True, False])
def test_a_parent_chart_can_turn_it_off(enabled, tmp_path):
    (tmp_path / "charts").mkdir()
    (tmp_path / "charts" / "anabranch").symlink_to(CHART)
    dependency = {"name": "anabranch", "version": "*", "condition": "anabranch.enabled"}
    parent = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}
    (tmp_path / "Chart.yaml").write_text(json.dumps(parent))
    done = template(tmp_path, f"--set=anabranch.enabled={json.dumps(enabled)}")
    assert done.returncode == 0, done.stderr
    assert ("kind: ShardPool" in done.stdout) == enabled
