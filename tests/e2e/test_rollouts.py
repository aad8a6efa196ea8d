"""Rollouts and drains never take the majority of a shard, whatever else is wrong."""

from __future__ import annotations

import json
import os
import re
import signal
import time

import pytest

from cluster.kubectl import KubectlError
from e2e.installation import CHART, Installation, LightLoad, process_of

THREE = {"replication": {"factor": 3}}
#: Long enough for several reconciles, and for a pod to be considered lost.
A_WHILE_SECONDS = 20


def pods(installation: Installation, pool: str) -> dict[str, str]:
    """The UIDs of the pods that are not terminating, by name."""
    found = installation.get("pods", "--selector", f"anabranch.dev/pool={pool}")["items"]
    return {it["metadata"]["name"]: it["metadata"]["uid"] for it in found if "deletionTimestamp" not in it["metadata"]}


def replaced(installation: Installation, pool: str, before: dict[str, str]) -> set[str]:
    now = pods(installation, pool)
    return {name for name, uid in before.items() if now.get(name) != uid}


def break_shard_pods(installation: Installation, flag: str) -> None:
    """Gives the operator a flag, and does not wait for the rollout that it blocks."""
    done = installation.run_helm("upgrade", str(CHART), "--reuse-values", "--wait=legacy", f"--set=operator.extraArgs={{{flag}}}")
    assert done.returncode == 0, done.stderr


def change(installation: Installation, stream: str, template: dict) -> None:
    installation.kubectl(
        "patch", "datastream", stream, "--type=merge", "--patch", json.dumps({"spec": {"podTemplate": template}})
    )


def until_reconciled(installation: Installation, stream: str, reason: str) -> str:
    # As long as for a whole rollout: on a busy machine, the operator can lose its lease and restart meanwhile.
    installation.until(reason, lambda: installation.condition(stream, "Reconciled").get("reason") == reason, 240)
    return installation.condition(stream, "Reconciled")["message"]


def until_tools_stop_waiting(installation: Installation, stream: str) -> None:
    """Helm and Flux wait for a stream or a pool that has one of these conditions."""

    def summaries() -> list[dict]:
        lookups = (installation.condition, installation.pool_condition)
        return [found for lookup in lookups for kind in ("Reconciling", "Stalled") if (found := lookup(stream, kind))]

    installation.until("neither Reconciling nor Stalled is left", lambda: not summaries(), 120)


def may_evict(installation: Installation, pod: str) -> bool:
    return evict(installation, pod, dryRun=["All"])


def evict(installation: Installation, pod: str, **options: object) -> bool:
    """What a drain asks for. Returns whether the disruption budget allows it."""
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}, "deleteOptions": options}
    path = f"/api/v1/namespaces/{installation.namespace}/pods/{pod}/eviction"
    try:
        installation.kubectl("create", "--raw", path, "--filename=-", stdin=json.dumps(eviction))
    except KubectlError as error:
        assert "disruption budget" in str(error)
        return False
    return True


@pytest.mark.nightly
def test_a_template_that_cannot_be_scheduled_gets_one_pod_until_it_is_reverted(installation: Installation) -> None:
    installation.stream("misplaced", 2, **THREE)
    # A stream is Ready before all of its pods are, and a rollout begins with a pod that is not.
    installation.until_rolled_out("misplaced")
    assert installation.get("pod", "misplaced-shards-0")["status"]["qosClass"] == "Burstable"
    before = pods(installation, "misplaced")
    with LightLoad(installation, "misplaced") as load:
        change(installation, "misplaced", {"nodeSelector": {"disks": "none"}})
        assert "misplaced-shards-2 cannot start (Unschedulable" in until_reconciled(installation, "misplaced", "RolloutBlocked")
        assert not may_evict(installation, "misplaced-shards-0")
        change(installation, "misplaced", {"nodeSelector": None})
        until_reconciled(installation, "misplaced", "AsExpected")
        installation.until_rolled_out("misplaced")
        until_tools_stop_waiting(installation, "misplaced")
    assert replaced(installation, "misplaced", before) == {"misplaced-shards-2"}
    load.check()

    installation.stream("single", 1)
    change(installation, "single", {"nodeSelector": {"disks": "none"}})
    installation.until("tools wait", lambda: installation.condition("single", "Reconciling").get("reason") == "RolloutBlocked")
    change(installation, "single", {"nodeSelector": None})
    until_tools_stop_waiting(installation, "single")
    assert installation.condition("single", "Ready")["status"] == "True"


@pytest.mark.nightly
def test_a_rollout_waits_for_a_voter_that_is_ready_but_behind(installation: Installation) -> None:
    installation.stream("lagging", 2, **THREE)
    process = process_of("lagging-shards-0")
    if process is None:
        pytest.skip("the pods' processes are on another machine")
    before = pods(installation, "lagging")
    with LightLoad(installation, "lagging") as load:
        installation.until("a drain may take a pod", lambda: may_evict(installation, "lagging-shards-1"))
        os.kill(process, signal.SIGSTOP)
        try:
            installation.until("a drain must wait", lambda: not may_evict(installation, "lagging-shards-1"), 20)
            change(installation, "lagging", {"resources": {"requests": {"cpu": "11m"}}})
            first = installation.until("a pod is restarted", lambda: replaced(installation, "lagging", before))
            assert first == {"lagging-shards-0"}
        finally:
            if process_of("lagging-shards-0") == process:
                os.kill(process, signal.SIGCONT)
        installation.until_rolled_out("lagging")
    assert replaced(installation, "lagging", before) == set(before)
    load.check()


@pytest.mark.nightly
@pytest.mark.exclusive
def test_no_second_pod_stops_while_one_has_no_node(installation: Installation) -> None:
    installation.stream("cordoned", 2, **THREE)
    before, kubectl = pods(installation, "cordoned"), installation.cluster.kubectl
    nodes = kubectl("get", "nodes", "--output", "name").split()
    with LightLoad(installation, "cordoned") as load:
        kubectl("cordon", *nodes)
        try:
            installation.kubectl("delete", "pod", "cordoned-shards-0")
            change(installation, "cordoned", {"resources": {"requests": {"cpu": "11m"}}})
            until_reconciled(installation, "cordoned", "RolloutBlocked")
            time.sleep(A_WHILE_SECONDS)
            assert replaced(installation, "cordoned", before) == {"cordoned-shards-0"}
        finally:
            kubectl("uncordon", *nodes)
        installation.until_rolled_out("cordoned")
    assert replaced(installation, "cordoned", before) == set(before)
    load.check()


@pytest.mark.nightly
def test_without_an_operator_a_drain_waits_for_an_emptied_pod(installation: Installation) -> None:
    installation.stream("unattended", 2, **THREE)
    with LightLoad(installation, "unattended") as load:
        installation.until("a drain may take a pod", lambda: may_evict(installation, "unattended-shards-0"))
        installation.kubectl("scale", "deployment/anabranch-operator", "--replicas=0")
        try:
            operator = ("pods", "--selector", "app.kubernetes.io/component=operator")
            installation.until("no operator runs", lambda: not installation.get(*operator)["items"])
            assert installation.get("poddisruptionbudget", "unattended-shards")["spec"]["maxUnavailable"] == 1
            installation.kubectl("delete", "pvc/data-unattended-shards-2", "pod/unattended-shards-2")
            emptied = ("pods", "--field-selector=metadata.name=unattended-shards-2,status.phase=Running")
            installation.until("the emptied pod runs", lambda: installation.get(*emptied)["items"], 120)
            time.sleep(A_WHILE_SECONDS)
            assert not may_evict(installation, "unattended-shards-0")
        finally:
            installation.kubectl("scale", "deployment/anabranch-operator", "--replicas=1")
        installation.until("the pod is filled", lambda: may_evict(installation, "unattended-shards-0"), 120)
    load.check()


@pytest.mark.nightly
def test_a_pod_that_crashes_stops_a_rollout_and_may_be_drained(installation: Installation) -> None:
    """A flag that the shard pods reject has the effect of an image that does not start."""
    installation.stream("crashing", 2, **THREE)
    before = pods(installation, "crashing")
    with LightLoad(installation, "crashing") as load:
        break_shard_pods(installation, "--shard-arg=--no-such-flag")
        try:
            assert "crashing-shards-2 cannot start" in until_reconciled(installation, "crashing", "RolloutBlocked")
            assert may_evict(installation, "crashing-shards-2") and not may_evict(installation, "crashing-shards-1")
        finally:
            done = installation.run_helm("rollback")
        assert done.returncode == 0, done.stderr
        until_reconciled(installation, "crashing", "AsExpected")
        for pool in ("crashing", "shared"):
            installation.until_rolled_out(pool)
    assert replaced(installation, "crashing", before) == {"crashing-shards-2"}
    load.check()


@pytest.mark.nightly
def test_an_image_that_no_node_can_get_stops_after_one_pod_until_it_is_reverted(installation: Installation) -> None:
    installation.stream("unpulled", 2, **THREE)
    before = pods(installation, "unpulled")
    image = installation.get("shardpool", "unpulled")["status"]["image"]
    with LightLoad(installation, "unpulled") as load:
        break_shard_pods(installation, "--shard-image=localhost/anabranch:missing")
        try:
            message = until_reconciled(installation, "unpulled", "RolloutBlocked")
            assert re.search(r"unpulled-shards-2 cannot start \((ErrImage|ImagePull)", message), message
            time.sleep(A_WHILE_SECONDS)
            assert replaced(installation, "unpulled", before) == {"unpulled-shards-2"}
            assert installation.get("shardpool", "unpulled")["status"]["image"] == image
            assert [installation.condition("unpulled", it)["status"] for it in ("Ready", "Degraded")] == ["True", "True"]
        finally:
            done = installation.run_helm("rollback")
        assert done.returncode == 0, done.stderr
        until_reconciled(installation, "unpulled", "AsExpected")
        for pool in ("unpulled", "shared"):
            installation.until_rolled_out(pool)
    assert replaced(installation, "unpulled", before) == {"unpulled-shards-2"}
    load.check()


@pytest.mark.nightly
def test_a_pod_that_admission_rejects_blocks_a_rollout(installation: Installation) -> None:
    installation.stream("rejected", 1, **THREE)
    change(installation, "rejected", {"priorityClassName": "missing"})
    assert "rejected-shards-2 cannot be created" in until_reconciled(installation, "rejected", "RolloutBlocked")
    change(installation, "rejected", {"priorityClassName": None})
    until_reconciled(installation, "rejected", "AsExpected")
    installation.until_rolled_out("rejected")


@pytest.mark.nightly
def test_a_paused_pool_keeps_its_pods_until_it_is_resumed(installation: Installation) -> None:
    """With the commands of docs/operate/rollouts.md."""
    installation.stream("paused", 1)
    before = pods(installation, "paused")
    installation.kubectl("annotate", "shardpool", "paused", "anabranch.dev/reconciliation-paused=true")
    until_reconciled(installation, "paused", "Paused")
    installation.kubectl("rollout", "restart", "statefulset/paused-shards")
    time.sleep(12)
    assert replaced(installation, "paused", before) == set()
    installation.kubectl("annotate", "shardpool", "paused", "anabranch.dev/reconciliation-paused-")
    installation.kubectl("wait", "shardpool/paused", "--for=condition=Progressing")
    installation.kubectl("wait", "shardpool/paused", "--for=condition=Progressing=False", "--timeout=90s")
    assert replaced(installation, "paused", before) == set(before)
    assert installation.get("statefulset", "paused-shards")["status"]["readyReplicas"] == 1

    installation.kubectl("patch", "shardpool", "paused", "--type=merge", "--patch", '{"spec":{"disruptionBudget":"Disabled"}}')
    installation.until("no limit", lambda: installation.get("pdb", "paused-shards")["spec"]["maxUnavailable"] == "100%")
