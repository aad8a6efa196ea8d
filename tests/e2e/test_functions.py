"""The pods of a function: all of them get work, and one whose handler hangs works again."""

from __future__ import annotations

import json
import time
from collections import Counter

import pytest

from e2e import function_image
from e2e.installation import Installation
from harness import argocd

pytestmark = pytest.mark.nightly


def log_of(installation: Installation, pipe: str) -> list[str]:
    selector = f"anabranch.dev/pipe={pipe}"
    return installation.kubectl("logs", "--selector", selector, "--container", "function", "--tail=-1").splitlines()


def test_four_pods_do_the_work_of_four(installation: Installation) -> None:
    """The pods start when the worker already has its connections. One pod makes at most one call a second."""
    installation.cluster.load_image("function", function_image.build)
    installation.stream("jobs", 4)
    for shard in range(4):
        records = [{"PartitionKey": "k", "ExplicitHashKey": str(shard * 2**126 + 2**125), "Data": b"job"}] * 400
        assert installation.kinesis().put_records(StreamName="jobs", Records=records)["FailedRecordCount"] == 0
    installation.kubectl("create", "configmap", "jobs", "--from-literal=MODEL=small")

    def apply(pods: int) -> None:
        function = {"image": function_image.NAME, "args": ["app.slow"], "scale": {"min": pods, "max": pods}}
        function["envFrom"] = [{"configMapRef": {"name": "jobs"}}]
        installation.pipe("slow", {"stream": "jobs", "batch": {"records": 1}, "to": {"function": function}})

    def calls() -> list[dict]:
        return [json.loads(line.removeprefix("call ")) for line in log_of(installation, "slow") if line.startswith("call ")]

    apply(1)
    installation.until("one pod works", lambda: len(calls()) >= 5, 120)
    apply(4)
    installation.until("all pods are called", lambda: len({call["pod"] for call in calls()}) == 4, 120)
    start, seconds = time.time(), 20
    installation.until("the time has passed", lambda: calls() and time.time() > start + seconds + 2)
    counted = Counter(call["pod"] for call in calls() if start <= call["end"] < start + seconds)
    print("calls of each pod:", dict(counted))
    assert counted.total() >= 3.5 * seconds, counted
    assert {call["region"] for call in calls()} == {"us-east-1"}


def test_a_pod_works_again_after_its_handler_has_hung(installation: Installation) -> None:
    installation.cluster.load_image("function", function_image.build)
    installation.stream("hanging", 1)
    function = {"image": function_image.NAME, "args": ["app.handler"], "timeout": "2s", "scale": {"min": 1, "max": 1}}
    installation.pipe("hangs", {"stream": "hanging", "to": {"function": function}})
    for data in ("hang", "after"):
        installation.kinesis().put_record(StreamName="hanging", PartitionKey="k", Data=data)
    installation.until("the next record is processed", lambda: "processed after" in log_of(installation, "hangs"), 90)


def test_old_pods_do_not_hide_a_function_that_cannot_start(installation: Installation) -> None:
    installation.cluster.load_image("function", function_image.build)
    installation.stream("edits", 1)

    def apply(**more: object) -> None:
        function = {"image": function_image.NAME, "args": ["app.handler"], "scale": {"min": 1, "max": 1}, **more}
        installation.pipe("edited", {"stream": "edits", "to": {"function": function}})

    def is_healthy() -> bool:
        return argocd.health(installation.get("pipe", "edited")) == "Healthy"

    def reasons() -> set[str]:
        return {it["reason"] for it in installation.get("pipe", "edited")["status"]["conditions"]}

    apply()
    installation.until("the pipe is healthy", is_healthy, 120)
    apply(envFrom=[{"configMapRef": {"name": "missing"}}])
    installation.until("the old pod works during the rollout", lambda: reasons() >= {"RollingOut", "AsExpected"})
    assert installation.get("pipe", "edited")["status"]["observedGeneration"] == 1
    apply()
    installation.until("the pipe is healthy again", is_healthy, 120)
