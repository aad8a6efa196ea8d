"""The values reach every object, pod and container of the chart, so that each can meet the policies of a cluster."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from places import CASES, CHART
from test_chart import pods, rendered, with_values
from test_pods import ALL_PODS, env, named, pod_template

DISPOSABLE = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"


@pytest.mark.parametrize("case", CASES, ids=lambda case: case.stem)
def test_every_object_and_pod_takes_the_common_values(case: Path) -> None:
    common = "--set=commonLabels.cost=shop,commonAnnotations.owner=ann,defaultScheduling.nodeSelector.team=shop"
    limits = [f"--set={it}.resources.limits.cpu=7" for it in ("gateway", "worker", "operator", "prometheus")]
    documents = rendered(case, common, *limits)
    for document in documents:
        for part in (document, document.get("spec", {}).get("template", document)):
            metadata = part["metadata"]
            assert (metadata["labels"]["cost"], metadata["annotations"]["owner"]) == ("shop", "ann"), document["metadata"]
    for name, pod in pods(documents):
        assert pod["nodeSelector"], name
        assert all(it["resources"]["limits"]["cpu"] == 7 for it in pod.get("initContainers", []) + pod["containers"]), name


def test_the_values_of_a_component_replace_the_common_ones() -> None:
    resources = {"limits": {"cpu": 1}}
    documents = with_values(
        {
            "commonAnnotations": {"mesh": "on"},
            "defaultScheduling": {"nodeSelector": {"team": "shop"}},
            "gateway": {"nodeSelector": {"edge": "yes"}},
            "hooks": {"resources": resources, "podLabels": {"inject": "false"}, "podAnnotations": {"mesh": "off"}},
        }
    )
    for pod in (named(documents, "Job", "anabranch-upgrade-crds")["spec"]["template"], named(documents, "Pod", "anabranch-test")):
        assert (pod["metadata"]["labels"]["inject"], pod["metadata"]["annotations"]["mesh"]) == ("false", "off")
        assert pod["spec"]["containers"][0]["resources"] == resources
    assert pod_template(documents, "gateway")["spec"]["nodeSelector"] == {"edge": "yes"}
    assert json.loads(env(documents, "operator")["ANABRANCH_POD_SCHEDULING"]) == {"nodeSelector": {"team": "shop"}}
    assert json.loads(env(documents, "operator")["ANABRANCH_POD_ANNOTATIONS"]) == {"mesh": "on"}
    assert json.loads(env(documents, "gateway")["ANABRANCH_COMMON_METADATA"]) == {"labels": {}, "annotations": {"mesh": "on"}}


def test_no_pod_keeps_the_cluster_autoscaler_from_removing_its_node() -> None:
    documents = with_values({**ALL_PODS, "worker": {"extraVolumes": [{"name": "cache", "emptyDir": {}}]}})
    for pod in (it["spec"]["template"] for it in documents if "template" in it.get("spec", {})):
        on_disk = [it["name"] for it in pod["spec"].get("volumes", []) if "emptyDir" in it and "medium" not in it["emptyDir"]]
        assert pod["metadata"].get("annotations", {}).get(DISPOSABLE, "") == ",".join(on_disk)


def test_turning_off_the_hook_turns_off_nothing_else() -> None:
    others = [it for it in with_values({}) if not it["metadata"]["name"].endswith("-upgrade-crds")]
    assert with_values({"crds": {"hook": False}}) == others


def test_the_production_values_need_no_cluster_wide_permissions_without_the_upgrade_of_crds() -> None:
    documents = rendered(CHART / "values-production.yaml", "--set=crds.upgrade=false")
    assert [it["kind"] for it in documents if "namespace" not in it["metadata"]] == []
