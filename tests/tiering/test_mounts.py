"""The server starts before the volume of its bucket is mounted. A rename stands in for the mount."""

from __future__ import annotations

import shutil
import signal

import pytest

from harness import kinesis as k
from tiering.tiered import Tiered

OFFLOADED = "anabranch_tier_offloaded_bytes_total"
WARNING = "the bucket has no file system of its own"


@pytest.mark.parametrize(
    ("moment", "content"),
    [("running", "lost+found"), ("stopped", "lost+found"), ("stopped", None), ("stopped", "owners/0000000002-00000000000000ff")],
)
def test_a_volume_that_hides_the_objects_is_named_and_stops_trims(tiered: Tiered, moment: str, content: str | None) -> None:
    tiered.start()
    tiered.put(3)
    tiered.offload()
    assert WARNING in tiered.server.log()
    bucket, hidden = tiered.scratch / "bucket", tiered.scratch / "hidden"
    if moment == "stopped":
        assert tiered.server.stop() == 0
    else:
        tiered.server.process.send_signal(signal.SIGSTOP)
    bucket.rename(hidden)
    if content:
        (bucket / content).mkdir(parents=True)
    if moment == "stopped":
        tiered.server.start()
    else:
        tiered.server.process.send_signal(signal.SIGCONT)
    offloaded = tiered.metric(OFFLOADED)
    tiered.put(3)
    tiered.pass_local_retention()
    k.eventually(lambda: "mounted over them" in tiered.problems(), what="the cause")
    with k.refused("InternalFailure"):
        tiered.read()
    assert tiered.metric(OFFLOADED) == offloaded
    assert [it for it in bucket.rglob("*") if it.is_file()] == []

    tiered.server.kill()
    shutil.rmtree(bucket / "owners", ignore_errors=True)
    shutil.copytree(hidden, bucket, dirs_exist_ok=True)
    tiered.server.start()
    tiered.wait_for(OFFLOADED, 1)
    assert tiered.read() == tiered.written
