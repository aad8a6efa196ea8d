"""The chart against a real API server on which nothing runs: every object is taken, and what must outlive a release does."""

from __future__ import annotations

import json
import os
import subprocess

import pytest
from places import CASES, CHART, KUBERNETES, NAMESPACE

from cluster.kubectl import Kubectl, KubectlError


def helm(kubectl: Kubectl, *arguments: object) -> str:
    command = [os.environ["HELM"], "--kubeconfig", kubectl.kubeconfig, "--namespace", NAMESPACE, *arguments]
    done = subprocess.run([str(part) for part in command], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.stem)
def test_every_object_is_taken(kubectl, case):
    """Kinds, fields and values by the API server's own schemas; hooks and tests too. Prometheus' own it does not know."""
    unknown = ("--set=podMonitor.enabled=false", "--set=prometheusRules.enabled=false")
    values = ("--values", case, *unknown, f"--kube-version={KUBERNETES}")
    rendered = helm(kubectl, "template", "anabranch", CHART, *values)
    apply = ("apply", "--filename=-", f"--namespace={NAMESPACE}", "--dry-run=server", "--validate=strict")
    kubectl(*apply, stdin=rendered)


def test_installs_upgrades_and_leaves_what_holds_data(kubectl):
    told = helm(kubectl, "install", "anabranch", CHART)
    assert "kubectl wait" in told
    pool = kubectl.get("shardpool", "shared", f"--namespace={NAMESPACE}")
    assert pool["spec"]["shardsPerPod"] == 100

    # The Job that updates definitions would wait for a node for ever here; the cluster tests run it.
    helm(kubectl, "upgrade", "anabranch", CHART, "--no-hooks", "--set=pool.storage.size=20Gi", "--set=gateway.replicas=3")
    assert kubectl.get("shardpool", "shared", f"--namespace={NAMESPACE}")["spec"]["storage"]["size"] == "20Gi"
    assert kubectl.get("deployment", "anabranch-gateway", f"--namespace={NAMESPACE}")["spec"]["replicas"] == 3

    with pytest.raises(AssertionError, match="release anabranch is already installed in namespace kinesis"):
        helm(kubectl, "install", "another", CHART)

    helm(kubectl, "uninstall", "anabranch")
    with pytest.raises(KubectlError, match="NotFound"):
        kubectl.get("deployment", "anabranch-gateway", f"--namespace={NAMESPACE}")
    assert kubectl.get("shardpool", "shared", f"--namespace={NAMESPACE}")["metadata"]["uid"] == pool["metadata"]["uid"]
    assert "anabranch.dev/version" in kubectl.get("crd", "datastreams.anabranch.dev")["metadata"]["annotations"]
    shard_pod = f"--as=system:serviceaccount:{NAMESPACE}:anabranch-shard"
    assert kubectl.get("serviceaccount", "anabranch-shard", f"--namespace={NAMESPACE}")
    assert kubectl("auth", "can-i", "watch", "endpointslices", shard_pod, f"--namespace={NAMESPACE}").strip() == "yes"

    helm(kubectl, "install", "anabranch", CHART)
    helm(kubectl, "uninstall", "anabranch")


def test_an_upgrade_names_the_running_deployments_before_the_previous_release(kubectl):
    here = f"--namespace={NAMESPACE}"
    upgrade = ("upgrade", "anabranch", CHART, "--no-hooks", "--dry-run=server")
    helm(kubectl, "install", "anabranch", CHART)
    try:
        deployments = ("anabranch-operator", "anabranch-gateway", "anabranch-worker")
        kubectl("label", "deployment", *deployments, "helm.sh/chart=anabranch-0.6.0", "--overwrite", here)
        helm(kubectl, *upgrade)

        kubectl("label", "deployment", *deployments, "helm.sh/chart=anabranch-0.5.0", "--overwrite", here)
        kubectl("scale", "deployment", "anabranch-operator", "--replicas=0", here)
        with pytest.raises(AssertionError, match=r"before 0\.6\.0: anabranch-gateway, anabranch-worker\. Upgrade to 0\.6\.0"):
            helm(kubectl, *upgrade)

        kubectl("delete", "deployment", *deployments, here)
        helm(kubectl, *upgrade)
    finally:
        helm(kubectl, "uninstall", "anabranch", "--no-hooks")


KUBERNETES_GROUPS = ("rbac.authorization", "coordination", "discovery", "events", "networking")
CLUSTER_WIDE = "clusterroles,validatingadmissionpolicies,validatingadmissionpolicybindings"


def delegate(kubectl: Kubectl, namespace: str, cluster_role: str | None, rule: dict | None) -> None:
    """A new namespace, in which the user `tenant` has a ClusterRole, a Role with one rule, or both."""
    kubectl("create", "namespace", namespace)
    here = f"--namespace={namespace}"
    if cluster_role:
        kubectl("create", "rolebinding", "built-in", f"--clusterrole={cluster_role}", "--user=tenant", here)
    if rule:
        role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "own"}, "rules": [rule]}
        kubectl.apply(json.dumps(role), here)
        kubectl("create", "rolebinding", "own", "--role=own", "--user=tenant", here)


def cluster_wide_objects(kubectl: Kubectl, namespace: str) -> list[str]:
    return [name for name in kubectl("get", CLUSTER_WIDE, "--output=name").split() if f"/{namespace}-anabranch-" in name]


def everything_in(*groups: str) -> dict:
    return {"apiGroups": groups, "resources": ["*"], "verbs": ["*"]}


OWNERS = {
    "wildcards": (None, everything_in("*")),
    "groups": (None, everything_in("", "apps", "policy", "anabranch.dev", *(f"{it}.k8s.io" for it in KUBERNETES_GROUPS))),
    "cluster-admin": ("cluster-admin", None),
}


@pytest.mark.parametrize("owner", OWNERS)
def test_a_user_without_cluster_wide_permissions_installs_and_upgrades(kubectl, owner):
    """With and without `crds.upgrade=false` in the first installation."""
    namespace = f"tenant-{owner}"
    delegate(kubectl, namespace, *OWNERS[owner])
    release = ("anabranch", CHART, f"--namespace={namespace}", "--kube-as-user=tenant")
    told = helm(kubectl, "install", *release, "--skip-crds")
    assert "The namespace has an owner of its own" in told and "WARNING: Any user who may create a Pipe" in told
    helm(kubectl, "upgrade", *release, "--reuse-values", "--set=crds.upgrade=false")
    helm(kubectl, "uninstall", "anabranch", *release[2:])
    helm(kubectl, "install", *release, "--skip-crds", "--set=crds.upgrade=false")
    helm(kubectl, "upgrade", *release, "--reuse-values", "--set=gateway.replicas=3")
    helm(kubectl, "uninstall", "anabranch", *release[2:])


def test_an_administrator_gets_the_cluster_wide_objects_beside_users_who_cannot_install(kubectl):
    delegate(kubectl, "team", "admin", {"apiGroups": ["anabranch.dev"], "resources": ["pipes"], "verbs": ["*"]})
    # The second installation finds the Roles that the first has left.
    for _ in range(2):
        assert "owner of its own" not in helm(kubectl, "install", "anabranch", CHART, "--namespace=team", "--skip-crds")
        assert len(cluster_wide_objects(kubectl, "team")) == 12
        helm(kubectl, "uninstall", "anabranch", "--namespace=team")


def test_in_the_namespace_of_an_owner_an_administrator_gets_them_by_a_value_or_an_upgrade(kubectl):
    delegate(kubectl, "owned", "cluster-admin", None)
    helm(kubectl, "install", "anabranch", CHART, "--namespace=owned", "--set=worker.admissionPolicy=true")
    assert [name.rpartition("-")[2] for name in cluster_wide_objects(kubectl, "owned")] == ["pipes", "pods"] * 2
    helm(kubectl, "upgrade", "anabranch", CHART, "--namespace=owned", "--reuse-values", "--no-hooks")
    assert len(cluster_wide_objects(kubectl, "owned")) == 12
    helm(kubectl, "uninstall", "anabranch", "--namespace=owned")


def test_the_issuer_of_the_certificate_changes_only_while_tls_is_off(kubectl):
    def upgrade(values: str) -> None:
        helm(kubectl, "upgrade", "anabranch", CHART, "--no-hooks", f"--set={values}")

    helm(kubectl, "install", "anabranch", CHART)
    try:
        with pytest.raises(AssertionError, match="cannot change while TLS is on"):
            upgrade("internalTls.secretName=own,internalTls.mode=Permissive")
        upgrade("internalTls.managed=false")
        with pytest.raises(AssertionError, match="cannot change from Off to Strict"):
            upgrade("internalTls.secretName=own")
        upgrade("internalTls.secretName=own,internalTls.mode=Permissive")
        with pytest.raises(AssertionError, match="cannot change while TLS is on"):
            upgrade("internalTls.mode=Permissive")
        upgrade("internalTls.secretName=")
    finally:
        helm(kubectl, "uninstall", "anabranch")


def test_a_pool_that_streams_use_is_not_deleted(kubectl):
    helm(kubectl, "install", "anabranch", CHART)
    pool = ("shardpool", "shared", f"--namespace={NAMESPACE}")

    def is_denied(*more: str) -> bool:
        try:
            kubectl("delete", *pool, "--dry-run=server", *more)
        except KubectlError as error:
            assert "streams use this ShardPool" in str(error)
            return True
        return False

    def set_streams(count: int) -> None:
        kubectl("patch", *pool, "--subresource=status", "--type=merge", f'--patch={{"status":{{"streams":{count}}}}}')

    try:
        set_streams(1)
        kubectl.until("the policy is in effect", is_denied, 30)
        assert not is_denied("--as=system:serviceaccount:kube-system:generic-garbage-collector")
        kubectl("annotate", *pool, "anabranch.dev/allow-deletion=true")
        assert not is_denied()
        kubectl("annotate", *pool, "anabranch.dev/allow-deletion-")
        set_streams(0)
        assert not is_denied()
    finally:
        helm(kubectl, "uninstall", "anabranch")


def test_an_operator_elsewhere_may_do_here_what_it_was_granted_and_nothing_in_other_namespaces(kubectl):
    """As the API server sees it, which is asked for the ServiceAccount that would be the operator's."""
    system = "anabranch-system"
    kubectl("create", "namespace", system)
    helm(kubectl, "install", "anabranch", CHART, f"--namespace={system}", "--set=operator.watch=AllNamespaces")
    elsewhere = f"--set=operator.enabled=false,operator.elsewhere.namespace={system},internalTls.secretName=between-pods"
    helm(kubectl, "install", "anabranch", CHART, elsewhere)

    def may(verb: str, what: str, *more: str) -> bool:
        who = f"--as=system:serviceaccount:{system}:anabranch-operator"
        try:
            return kubectl("auth", "can-i", verb, what, who, *more).strip() == "yes"
        except KubectlError:
            return False

    here, there = f"--namespace={NAMESPACE}", "--namespace=default"
    for verb, what in (("create", "statefulsets.apps"), ("update", "leases"), ("get", "secret/between-pods")):
        assert may(verb, what, here), (verb, what)
        assert not may(verb, what, there), (verb, what)
    assert may("watch", "configmap/anabranch-installation", "--all-namespaces")
    for verb, what in (("watch", "configmaps"), ("list", "secrets"), ("get", "secret/anabranch-credentials"), ("create", "pods")):
        assert not may(verb, what, here), (verb, what)
    helm(kubectl, "uninstall", "anabranch")
    helm(kubectl, "uninstall", "anabranch", f"--namespace={system}")
