"""A channel in a cluster: a gateway writes its `Pipe`, and a worker delivers its records."""

from __future__ import annotations

import gzip
import json
from collections.abc import Iterator
from pipes.channels import example

import pytest

from e2e.installation import Installation, install
from harness import kinesis as k
from harness.buckets import ACCESS_KEY, SECRET_KEY, Minio
from harness.cluster import Cluster


@pytest.fixture(autouse=True)
def whole_again() -> None:
    """This story has an installation of its own, for a short data freshness."""


@pytest.fixture
def own(cluster: Cluster) -> Iterator[Installation]:
    yield install(cluster, "channels", "--set=gateway.extraArgs={--channel-freshness-min=1}")
    cluster.kubectl("delete", "namespace", "--wait=false", "channels")


@pytest.mark.nightly
@pytest.mark.every_night
def test_a_channel_delivers_each_record_once_although_its_worker_dies(cluster: Cluster, own: Installation) -> None:
    with Minio(cluster.state.addresses.host_end) as minio:
        entries = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "AWS_ENDPOINT_URL": minio.endpoint}
        own.kubectl(
            "create", "secret", "generic", "channel-role-delivery", *(f"--from-literal={a}={b}" for a, b in entries.items())
        )
        kinesis = own.kinesis()
        kinesis.create_stream(StreamName="clicks", StreamModeDetails={"StreamMode": "ON_DEMAND"})
        k.wait_active(kinesis, "clicks", 180)
        request = example(0, "Clicks_Lake", "clicks", minio.bucket)
        request["S3DestinationConfiguration"]["DataFreshnessInSeconds"] = 1
        arn = kinesis.create_channel(**request)["ChannelDescription"]["ChannelARN"]
        with k.refused("ResourceInUseException"):
            kinesis.create_channel(**request)

        def is_active() -> bool:
            found = kinesis.describe_channel(ChannelARN=arn)["ChannelDescription"]
            return found["ChannelStatus"] == "ACTIVE" and "ChannelStatusReason" not in found

        def put(numbers: range) -> None:
            records = [{"PartitionKey": str(it), "Data": json.dumps({"id": it})} for it in numbers]
            assert kinesis.put_records(StreamName="clicks", Records=records)["FailedRecordCount"] == 0

        def delivered() -> list[int]:
            files = [gzip.decompress(minio.get(key)) for key in minio.keys("kinesis-channel/")]
            return sorted(json.loads(line)["id"] for file in files for line in file.splitlines())

        def count() -> int:
            return kinesis.describe_stream_summary(StreamName="clicks")["StreamDescriptionSummary"]["ChannelCount"]

        put(range(200))
        own.until("the channel is active", is_active, 180)
        own.until("the gateway counts it", lambda: count() == 1)
        kinesis.tag_resource(ResourceARN=arn, Tags={"team": "web"})
        kinesis.update_channel(ChannelARN=arn, S3DestinationConfiguration={"DataFreshnessInSeconds": 2})
        put(range(200, 400))
        own.kubectl("delete", "pod", "--selector", "app.kubernetes.io/component=worker", "--grace-period=0", "--force")
        put(range(400, 600))
        own.until("all records arrive", lambda: len(set(delivered())) == 600, 180)
        own.until("the channel is active again", is_active, 120)
        assert delivered() == list(range(600))
        (pipe,) = own.get("pipes")["items"]
        assert pipe["metadata"]["name"].startswith("channel-clicks-lake-") and pipe["spec"]["batch"]["window"] == "2s"
        assert kinesis.list_tags_for_resource(ResourceARN=arn)["Tags"] == [{"Key": "team", "Value": "web"}]
        with k.refused("ResourceInUseException", contains="has channels"):
            kinesis.delete_stream(StreamName="clicks")
        kinesis.delete_channel(ChannelARN=arn)
        assert own.get("pipes")["items"] == [] and kinesis.list_channels()["ChannelSummaries"] == []
        own.until("the gateway no longer counts it", lambda: count() == 0)
