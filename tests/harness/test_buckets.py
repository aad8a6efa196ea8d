"""The faults of the proxy are what they claim to be, on both S3 servers."""

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError, ConnectionClosedError

from harness.bucket_proxy import BucketProxy, Fault
from harness.buckets import ACCESS_KEY, SECRET_KEY
from harness.server import REGION


@pytest.mark.nightly
def test_a_failed_put_stores_nothing_and_a_put_with_a_lost_response_does(s3_server):
    with BucketProxy(s3_server.endpoint) as proxy:
        keys = {"aws_access_key_id": ACCESS_KEY, "aws_secret_access_key": SECRET_KEY}
        config = Config(retries={"total_max_attempts": 1})
        client = boto3.client("s3", REGION, endpoint_url=proxy.endpoint, config=config, **keys)
        proxy.fault = lambda request: {"proxy/failed": Fault.FAIL, "proxy/lost": Fault.LOSE_RESPONSE}.get(request.key)
        with pytest.raises(ClientError, match="ServiceUnavailable"):
            client.put_object(Bucket=s3_server.bucket, Key="proxy/failed", Body=b"1")
        with pytest.raises(ConnectionClosedError):
            client.put_object(Bucket=s3_server.bucket, Key="proxy/lost", Body=b"2")
        client.put_object(Bucket=s3_server.bucket, Key="proxy/stored", Body=b"345")
        assert client.get_object(Bucket=s3_server.bucket, Key="proxy/stored", Range="bytes=-2")["Body"].read() == b"45"
        listed = client.list_objects_v2(Bucket=s3_server.bucket, Prefix="proxy/")["Contents"]
        assert [found["Key"] for found in listed] == ["proxy/lost", "proxy/stored"]
        assert proxy.counts("proxy/") == {"PUT": 3, "GET": 1, "LIST": 1}
