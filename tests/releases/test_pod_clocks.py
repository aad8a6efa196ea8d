"""Three shard pods, of which one has a wrong clock."""

from __future__ import annotations

import base64

import pytest

from harness import kinesis as k
from harness.clock import needs_faketime
from releases.archive import START, FixedClock
from releases.pods import Pods, append_request, can_unshare, shard
from releases.stored_pods import lead


@needs_faketime
@pytest.mark.skipif(not can_unshare(), reason="this machine does not let tests create a mount namespace")
@pytest.mark.parametrize("error", [365 * 86400, -365 * 86400])
def test_a_leader_with_a_wrong_clock_uses_the_time_of_the_other_two(tmp_path, error):
    (tmp_path / "keys.yaml").write_text(f"default: {base64.b64encode(bytes(32)).decode()}\n")
    right = FixedClock(tmp_path / "clock", START)
    wrong = FixedClock(tmp_path / "wrong-clock", START + error)
    with Pods(tmp_path, tmp_path, right) as pods:
        first = pods.all[0]
        first.env = first.env | wrong.environment()
        for pod in pods.all:
            pod.start()
        members = [pod.replica() for pod in pods.all]
        for pod in pods.all:
            assert not pod.call("Create", shard=shard(0, initial_members=members)).HasField("refused")
        pods.append(0, "first")
        lead(pods, 0, 0)
        k.eventually(lambda: "differs by 365 days" in first.call("Describe").clock_problem, what="the pod is outvoted")
        assert [pod.call("Describe").clock_problem for pod in pods.all[1:]] == ["", ""]
        before = right.now()
        arrival = pods.at_leader("Append", **append_request(0, "second")).appended.arrival_ms / 1000
        assert before - 10 < arrival < right.now() + 10
