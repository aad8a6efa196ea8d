"""What clients of Kinesis ask other services of AWS, at the same endpoint: their identity, metrics, and nothing else."""

from __future__ import annotations

import datetime
import gzip
import zlib

import pytest

from harness import kinesis as k
from harness.server import Server
from harness.wire import AUTHORIZATION, Wire

CREDENTIALS = """
- accessKeyId: AKIDWORKER
  secretAccessKey: "a-long-secret"
  userName: worker
  allow:
    - {actions: ["kinesis:*"], streams: ["orders"]}
    - {actions: ["dynamodb:*"], tables: ["app", "app-*"]}
    - {actions: ["cloudwatch:PutMetricData"], streams: ["*"]}
"""


def test_the_identity_is_that_of_the_access_key(server):
    identity = k.client(server, "sts").get_caller_identity()
    assert (identity["Account"], identity["Arn"]) == ("000000000000", "arn:aws:iam::000000000000:root")


def test_metrics_of_clients_become_series(server):
    """Large requests are compressed by the SDK."""
    cloudwatch = k.client(server, "cloudwatch")
    metrics = [
        {
            "MetricName": "RecordsProcessed",
            "Dimensions": [{"Name": "ShardId", "Value": f"shard-{number}"}],
            "StatisticValues": {"SampleCount": 3, "Sum": 12, "Minimum": 1, "Maximum": 6},
            "Timestamp": datetime.datetime.now(datetime.UTC),
            "Unit": "Count",
        }
        for number in range(200)
    ]
    cloudwatch.put_metric_data(Namespace="my-app", MetricData=metrics[:1])
    cloudwatch.put_metric_data(Namespace="my-app", MetricData=metrics)
    labels = 'cloudwatch_namespace="my-app",metric="RecordsProcessed",shard_id="shard-0",unit="Count"'
    text = server.metrics()
    assert f"anabranch_cloudwatch_metric_sum{{{labels}}} 24" in text
    assert f"anabranch_cloudwatch_metric_count{{{labels}}} 6" in text
    assert f"anabranch_cloudwatch_metric_max{{{labels}}} 6\n" in text
    with k.refused("UnknownOperationException", contains="Read metrics from Prometheus."):
        cloudwatch.list_metrics()


def test_every_response_of_dynamodb_has_the_checksum_of_its_body(wire):
    for operation, body, status in [
        ("ListTables", {}, 200),
        ("Scan", {"TableName": "no-such"}, 400),
        ("Scan", "{", 400),
        ("No", {}, 400),
    ]:
        headers = {
            "X-Amz-Target": f"DynamoDB_20120810.{operation}",
            "Authorization": AUTHORIZATION.replace("kinesis", "dynamodb"),
        }
        response = wire.json("", body, **headers)
        assert (response.status, response.headers["x-amz-crc32"]) == (status, str(zlib.crc32(response.body)))


def post_form(server, body, **headers):
    """The Query protocol, as older SDKs speak it."""
    sent = Wire(server).headers("", "application/x-www-form-urlencoded; charset=utf-8") | headers
    del sent["X-Amz-Target"]
    return Wire(server).request(body=body, headers=sent)


METRICS_FORM = "Action=PutMetricData&Version=2010-08-01&Namespace=old-app"
GZIP = {"Content-Encoding": "gzip"}


def test_a_compressed_form_of_the_largest_size_is_read(server):
    fields = ["MetricName=Old", *(f"Values.member.{it}=2" for it in range(1, 151))]
    form = METRICS_FORM + "".join(f"&MetricData.member.{number}.{field}" for number in range(1, 161) for field in fields)
    assert 900_000 < len(form) < 2**20
    assert post_form(server, gzip.compress(form.encode()), **GZIP).status == 200
    (line,) = [it for it in server.metrics().splitlines() if it.startswith("anabranch_cloudwatch_metric_sum") and "old-app" in it]
    assert line.endswith(" 48000")


def test_forms_that_expand_are_rejected_with_the_reason():
    def deep(count):
        return METRICS_FORM + "".join(f"&{number}.........=" for number in range(count))

    with Server() as server:
        before = server.resident_mib()
        for body, headers, reason in [
            (deep(100_000), {}, b"more than 50000 members"),
            (deep(800_000), {}, b"larger than 2 MiB"),
            (gzip.compress(bytes(50 << 20)), GZIP, b"larger than 2 MiB"),
            (METRICS_FORM, GZIP, b"not in gzip format"),
        ]:
            answer = post_form(server, body, **headers)
            assert (answer.status, reason in answer.body) == (400, True), answer.body
        assert server.resident_mib() < before + 100


@pytest.mark.parametrize("service", ["events", "s3", "sns"])
def test_other_services_are_told_how_to_keep_their_endpoint(server, service):
    client = k.client(server, service)
    call = {"events": "list_event_buses", "s3": "list_buckets", "sns": "list_topics"}[service]
    with k.refused("UnknownOperationException", contains="AWS_ENDPOINT_URL_KINESIS"):
        getattr(client, call)()


def test_permissions_name_tables(tmp_path):
    path = tmp_path / "credentials.yaml"
    path.write_text(CREDENTIALS)
    with Server("--credentials", str(path), anonymous=False) as server:

        def client(service: str):
            return k.client(server, service, access_key="AKIDWORKER", secret_key="a-long-secret")

        assert client("sts").get_caller_identity()["UserId"] == "worker"
        client("cloudwatch").put_metric_data(Namespace="app", MetricData=[{"MetricName": "m", "Value": 1}])
        dynamodb = client("dynamodb")
        with k.refused("ResourceNotFoundException"):
            dynamodb.describe_table(TableName="app-state")
        with k.refused("AccessDeniedException", contains="dynamodb:DescribeTable on resource: arn:aws:dynamodb"):
            dynamodb.describe_table(TableName="other")
        with k.refused("AccessDeniedException", contains="dynamodb:ListTables"):
            dynamodb.list_tables()
        wrong = k.client(server, "dynamodb", access_key="AKIDWORKER", secret_key="another-secret")
        with k.refused("InvalidSignatureException"):
            wrong.describe_table(TableName="app")
