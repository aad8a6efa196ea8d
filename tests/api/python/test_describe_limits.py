"""DescribeLimits."""

from harness import kinesis as k
from harness.server import Server


def test_counts_follow_the_streams():
    """On a server of its own, because the streams of an earlier test count until their deletion is complete."""
    with Server() as server:
        kinesis = k.client(server)
        before = kinesis.describe_limits()
        assert {"ShardLimit", "OpenShardCount", "OnDemandStreamCount", "OnDemandStreamCountLimit"} <= set(before)
        kinesis.create_stream(StreamName="provisioned", ShardCount=3)
        k.wait_active(kinesis, "provisioned")
        assert kinesis.describe_limits()["OpenShardCount"] == before["OpenShardCount"] + 3
        kinesis.create_stream(StreamName="on-demand", StreamModeDetails={"StreamMode": "ON_DEMAND"})
        k.wait_active(kinesis, "on-demand")
        assert kinesis.describe_limits()["OnDemandStreamCount"] == before["OnDemandStreamCount"] + 1


def test_the_account_has_awss_quota_for_the_region(limited):
    assert limited.describe_limits()["ShardLimit"] == 20000
    assert limited.describe_limits()["OnDemandStreamCountLimit"] == 50
