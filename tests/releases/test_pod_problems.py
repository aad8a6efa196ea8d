"""A shard pod tells gateways about a missing key and a failed store."""

from __future__ import annotations

import base64

import pytest

from harness import kinesis as k
from harness.clock import needs_faketime
from releases.archive import START, FixedClock
from releases.pods import Pods, can_unshare, shard


@needs_faketime
@pytest.mark.skipif(not can_unshare(), reason="this machine does not let tests create a mount namespace")
def test_a_pod_reports_a_missing_key_and_a_failed_store(tmp_path):
    keys = tmp_path / "keys.yaml"
    keys.write_text(f"default: {base64.b64encode(bytes(32)).decode()}\n")
    with Pods(tmp_path, tmp_path, FixedClock(tmp_path / "clock", START)) as pods:
        pod = pods.all[0]
        pod.start()

        def problems():
            return list(pod.call("Describe", with_problems=True).problems)

        pod.create(shard(0, initial_members=[pod.replica()]))
        pods.append(0, "secret", key_id="alias/any")
        assert problems() == []
        keys.write_text(f"default: {base64.b64encode(bytes(range(32))).decode()}\n")
        pod.env = pod.env | {"ANABRANCH_FAILPOINTS": "1", "FAILPOINTS": "store-commit-before-write=20*off->return(eio)"}
        pod.restart()
        (missing,) = k.eventually(problems, what="the missing key")
        assert "lacks their key" in missing.text and missing.shard_uid == shard(0)["uid"]
        read = pod.call("Read", shard=shard(0), records_max=1, bytes_max=1 << 20, **{"from": {"trim_horizon": True}})
        assert read.refused.is_damage and read.refused.is_missing_key, read

        pods.append(0, "first")
        for number in range(21):
            pod.append(0, str(number))
        failed = problems()[0]
        assert failed.text.startswith("The store cannot write") and failed.is_error and not failed.shard_uid
