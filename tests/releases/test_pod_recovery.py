"""What the volumes of shard pods tell without a catalog, and how one of three continues alone."""

from __future__ import annotations

import base64
import os
import shutil
from pathlib import Path

import pytest

from cluster import binaries
from cluster.kubectl import Kubectl
from cluster.state import State
from harness import kinesis as k
from harness.clock import needs_faketime
from releases.archive import HOUR, START, FixedClock, releases, unpack
from releases.pods import NAMESPACE, Pods, can_unshare, shard
from releases.stored_pods import api_server

pytestmark = [
    needs_faketime,
    pytest.mark.skipif(not can_unshare(), reason="this machine does not let tests create a mount namespace"),
]
OPEN, CLOSED = 1, 2


@pytest.mark.parametrize("release", releases("pods"))
def test_the_last_volume_of_a_release_lists_its_logs_and_fills_two_new_ones(release, tmp_path):
    facts, clock = unpack(release, "pods", tmp_path)
    with Pods(tmp_path, tmp_path, clock) as pods:
        # The third lacks the last acknowledged append of shard 0, which has two records.
        *lost, third = pods.all
        kept = facts["states"][0]["nextOrdinal"] - 2
        for pod in lost:
            shutil.rmtree(pod.data_dir)
        for pod in pods.all:
            pod.start()
        logs = {log.shard.id: log for log in third.call("ListLogs").logs}
        assert (logs[1].facts.phase, list(logs[1].children), logs[1].epoch) == (CLOSED, [2, 3], 1)
        assert logs[2].activated_ms >= logs[1].facts.last_arrival_ms and not logs[3].HasField("activated_ms")
        assert [len(log.facts.voters) for log in logs.values()] == [3] * 5

        def force(number, **more):
            return third.call("ForceLeader", uid=shard(number)["uid"], voters=logs[number].facts.voters, **more)

        assert not force(0, close={"epoch": 7, "children": [8, 9]}).HasField("refused")
        assert not force(4).HasField("refused")
        assert "other voters" in force(4).refused.text
        assert not third.append(0, "reuses an ordinal").HasField("appended")
        assert pods.append(4, "new") == facts["states"][4]["nextOrdinal"]

        third.kill()
        third.start()
        for number, expected in ((0, (CLOSED, kept)), (4, (OPEN, facts["states"][4]["nextOrdinal"] + 2))):
            for pod in lost:
                pod.create(shard(number, is_joining=True))
            pods.make_all_voters(number)
            k.eventually(lambda n=number: lost[0].state(n) == lost[1].state(n) == third.state(n), what="equal replicas")
            state = lost[0].state(number)
            assert (state["phase"], state["nextOrdinal"]) == expected
        assert lost[0].state(0)["entries"] == facts["states"][0]["entries"][:-1]
        assert [list(log.children) for log in lost[0].call("ListLogs").logs if log.shard.id == 0] == [[8, 9]]


@pytest.mark.nightly
@pytest.mark.skipif(os.geteuid() != 0, reason="the API server needs root")
def test_records_keep_expiring_after_their_stream_is_gone(tmp_path):
    (tmp_path / "keys.yaml").write_text(f"default: {base64.b64encode(bytes(32)).decode()}\n")
    clock = FixedClock(tmp_path / "clock", START)
    with api_server(Path(__file__).parents[2], tmp_path) as port, Pods(tmp_path, tmp_path, clock, port) as pods:
        pod = pods.all[0]
        pod.env = pod.env | {"ANABRANCH_TRUST_CLOCK": "true"}

        def restart_at(hour):
            assert pod.stop() == 0
            clock.move_to(START + hour * HOUR)
            pod.start()

        pod.start()
        pod.create(shard(0))
        pods.append(0, "expires")
        k.eventually(lambda: pod.call("ListLogs").logs[0].entry.retention_hours == 24, what="the copy of the catalog")
        restart_at(10)
        pods.append(0, "stays")
        entries = pod.state(0)["entries"]
        kubectl = Kubectl(binaries.ensure() / "kubectl", State(tmp_path / "cluster").kubeconfig)
        kubectl("delete", "datastream/expiring", "shard/expiring-0", f"--namespace={NAMESPACE}")
        restart_at(25)
        k.eventually(lambda: pod.state(0)["entries"] == entries[1:], what="the first append expires")
