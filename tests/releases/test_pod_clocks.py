"""Three shard pods with wrong clocks."""

from __future__ import annotations

import base64
import os
import shutil
import time
from pathlib import Path

import pytest

from harness import kinesis as k
from harness.clock import needs_faketime
from releases.archive import HOUR, START, FixedClock
from releases.pods import Pods, can_unshare, shard
from releases.stored_pods import api_server, lead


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
            # Without a catalog, a new volume gets no clock history, and never takes an arrival time back.
            pod.env = pod.env | {"ANABRANCH_TRUST_CLOCK": "true"}
            pod.start()
        members = [pod.replica() for pod in pods.all]
        for pod in pods.all:
            pod.create(shard(0, initial_members=members))
        pods.append(0, "first")
        lead(pods, 0, 0)
        k.eventually(lambda: "differs by 365 days" in first.call("Describe").clock_problem, what="the pod is outvoted")
        assert [pod.call("Describe").clock_problem for pod in pods.all[1:]] == ["", ""]
        before = right.now()
        arrival = pods.at_leader(lambda pod: pod.append(0, "second")).appended.arrival_ms / 1000
        assert before - 10 < arrival < right.now() + 10


@needs_faketime
@pytest.mark.nightly
@pytest.mark.skipif(os.geteuid() != 0, reason="the API server needs root")
def test_records_outlast_the_replacement_of_all_volumes_after_a_long_stop(tmp_path):
    (tmp_path / "keys.yaml").write_text(f"default: {base64.b64encode(bytes(32)).decode()}\n")
    clock = FixedClock(tmp_path / "clock", START)
    with api_server(Path(__file__).parents[2], tmp_path) as port, Pods(tmp_path, tmp_path, clock, port) as pods:
        for pod in pods.all:
            pod.start()
        members = [pod.replica() for pod in pods.all]
        for pod in pods.all:
            pod.create(shard(0, initial_members=members))
        pods.append(0, "stays")
        for pod in pods.all:
            k.eventually(lambda pod=pod: "clock history" in pod.log(), what="a clock history")
        stored = k.eventually(lambda: (it := pods.all[0].state(0)) and it["entries"], what="the records")
        for pod in pods.all:
            assert pod.stop() == 0
        clock.move_to(START + 30 * 24 * HOUR)
        for pod in pods.all:
            pod.start()
        for pod in pods.all:
            assert pod.stop() == 0
            shutil.rmtree(pod.data_dir)
            pod.start()
            pod.create(shard(0, is_joining=True))
            pods.make_all_voters(0)
            k.eventually(lambda pod=pod: "30 days ahead" in pod.call("Describe").clock_problem, what="the doubt of the others")
        # Three retention intervals.
        time.sleep(3)
        assert [pod.state(0)["entries"] for pod in pods.all] == [stored] * 3
