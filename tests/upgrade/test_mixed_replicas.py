"""Replicas of the last release and of this commit in one Raft group, in each role."""

import shutil
import signal

import pytest

from harness.clock import needs_faketime
from harness.kinesis import eventually
from harness.server import binary
from releases.archive import LAST, built, unpack
from releases.pods import Pod, Pods, can_unshare, shard
from releases.stored_pods import lead

#: In the release's archive, the first is trimmed, so a new replica needs its snapshot. The second has its whole log.
SHARDS = (0, 4)

pytestmark = [
    pytest.mark.timeout(900),
    needs_faketime,
    pytest.mark.skipif(not can_unshare(), reason="this machine does not let tests create a mount namespace"),
]


class Group:
    def __init__(self, pods):
        self.pods, self.acknowledged = pods, {number: {} for number in SHARDS}

    def append(self, count):
        for number, acknowledged in self.acknowledged.items():
            for _ in range(count):
                label = f"{number}-{len(acknowledged)}"
                acknowledged[label] = self.pods.append(number, label)

    def lead(self, index):
        for number in SHARDS:
            lead(self.pods, number, index)

    def check(self):
        first, second, third = self.pods.all
        for number, acknowledged in self.acknowledged.items():
            eventually(lambda n=number: (it := first.state(n)) and it == second.state(n) == third.state(n), what="equal replicas")
            ordinals = list(acknowledged.values())
            assert ordinals == list(range(ordinals[0], first.state(number)["nextOrdinal"], 2))

    def replace_disk(self, index):
        pod = self.pods.all[index]
        pod.kill()
        shutil.rmtree(pod.data_dir)
        pod.start()
        for number in SHARDS:
            pod.create(shard(number, is_joining=True))
            self.pods.make_all_voters(number)


@pytest.mark.parametrize("old", [("pool-0",), ("pool-1", "pool-2"), ("pool-0", "pool-1"), ("pool-2",)], ids="+".join)
def test_each_release_leads_follows_catches_up_and_joins(old, tmp_path, monkeypatch):
    released, command = str(built(LAST) / "bin/anabranch"), Pod.command

    def mixed_command(pod):
        return [released if word == binary() and pod.name in old else word for word in command(pod)]

    monkeypatch.setattr(Pod, "command", mixed_command)
    _, clock = unpack(LAST, "pods", tmp_path)
    with Pods(tmp_path, tmp_path, clock) as pods:
        first, second, third = pods.all
        for pod in pods.all:
            pod.start()
        group = Group(pods)
        group.append(2)
        for index in (1, 2, 0):
            group.lead(index)
            group.append(2)

        # A new leader knows nothing of a follower that lacks many entries.
        third.kill()
        group.append(40)
        group.lead(1)
        third.start()
        group.check()

        # A leader dies with an entry that no other replica has, and comes back as a follower.
        group.lead(0)
        group.append(1)
        group.check()
        for pod in (second, third):
            pod.process.send_signal(signal.SIGSTOP)
        for number in SHARDS:
            assert not first.append(number, "lost", seconds=0.5).HasField("appended")
        for pod in pods.all:
            pod.kill()
        second.start()
        third.start()
        group.append(3)
        first.start()
        group.check()

        for leader, joining in ((0, 2), (2, 0)):
            group.lead(leader)
            group.replace_disk(joining)
            group.append(2)
            group.check()
