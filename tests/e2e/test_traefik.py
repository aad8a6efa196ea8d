"""The Ingress of docs/deploy/expose.md, served by a Traefik that runs beside the cluster and watches its API."""

from __future__ import annotations

import base64
import json
import os
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import httpx
import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import BotoCoreError, ClientError

from api.python.test_event_stream import SHARD, frames
from cluster.binaries import SETUP
from e2e.installation import Installation
from e2e.test_expose import INGRESS, create_certificate
from harness.ports import free_port
from harness.service import Service
from harness.traffic import Producer
from harness.waiting import eventually

pytestmark = pytest.mark.nightly
INGRESS_CLASS = """
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: traefik}
spec: {controller: traefik.io/ingress-controller}
"""


@pytest.fixture
def traefik(installation: Installation) -> Iterator[str]:
    """Its URL."""
    if not shutil.which("micromamba"):
        pytest.skip("Traefik comes from conda-forge, which needs micromamba")
    prefix = subprocess.check_output([SETUP / "conda.sh", "conda/traefik", "traefik=3.7.1"], text=True).strip()
    port = free_port()
    command = [
        f"{prefix}/bin/traefik",
        "--global.checkNewVersion=false",
        "--global.sendAnonymousUsage=false",
        f"--entryPoints.websecure.address=127.0.0.1:{port}",
        f"--providers.kubernetesIngress.namespaces={installation.namespace}",
    ]
    # Inside a pod, Traefik would prefer that pod's cluster to KUBECONFIG.
    variables = {"KUBECONFIG": str(installation.cluster.kubectl.kubeconfig), "KUBERNETES_SERVICE_HOST": ""}
    installation.cluster.kubectl.apply(INGRESS_CLASS)
    with Service(command, port=port, env=variables) as service:
        yield f"https://localhost:{port}"
        print(service.log_tail())


def subscribe(installation: Installation, url: str, consumer: str) -> Iterator[bytes]:
    """The data of the records, over HTTP/2 as the KCL reads them."""
    body = json.dumps({"ConsumerARN": consumer, "ShardId": SHARD, "StartingPosition": {"Type": "TRIM_HORIZON"}})
    headers = {"Content-Type": "application/x-amz-json-1.1", "X-Amz-Target": "Kinesis_20131202.SubscribeToShard"}
    request = AWSRequest("POST", f"{url}/", headers, body)
    _, access_key, secret_key = installation.access()
    SigV4Auth(Credentials(access_key, secret_key), "kinesis", "us-east-1").add_auth(request)
    trust = ssl.create_default_context(cafile=installation.ca)
    with (
        httpx.Client(http2=True, verify=trust, trust_env=False, timeout=60) as client,
        client.stream("POST", url, content=body, headers=dict(request.headers)) as response,
    ):
        assert (response.status_code, response.http_version) == (200, "HTTP/2"), response.read()
        for _, payload in frames(response.iter_raw()):
            yield from (base64.b64decode(it["Data"]) for it in json.loads(payload).get("Records", []))


def test_puts_and_a_subscription_pass_through_traefik(installation: Installation, traefik: str, tmp_path: Path) -> None:
    installation.stream("proxied", 1, pool="shared", deletionPolicy="Delete", shardLimits={"writeBytesPerSecond": "Unlimited"})
    installation.apply("StreamConsumer", "proxied", {"stream": "proxied"})
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=90s", "streamconsumer/proxied")
    outside = replace(installation, ca=create_certificate(installation, "kinesis-example-tls", "DNS:localhost", tmp_path))
    installation.kubectl("apply", "--filename=-", stdin=INGRESS.replace("kinesis.example.com", "localhost"))
    kinesis = outside.kinesis(traefik)
    eventually(kinesis.list_streams, seconds=120, what="Traefik has the route", tolerated=(BotoCoreError, ClientError))

    received = subscribe(outside, traefik, installation.get("streamconsumer", "proxied")["status"]["consumerARN"])
    # The second record is put after the first has arrived, which a proxy that buffers the response would prevent.
    for data in (b"first", b"second"):
        kinesis.put_record(StreamName="proxied", PartitionKey="k", Data=data)
        assert next(received) == data
    large = [os.urandom(500_000).hex().encode() for _ in range(10)]
    put = kinesis.put_records(StreamName="proxied", Records=[{"PartitionKey": "k", "Data": data} for data in large])
    assert put["FailedRecordCount"] == 0
    assert all(next(received) == data for data in large)
    received.close()

    with Producer(kinesis, "proxied", 10) as producer:
        installation.kubectl("rollout", "restart", "deployment/anabranch-gateway")
        installation.kubectl("rollout", "status", "deployment/anabranch-gateway", "--timeout=180s")
        before = len(producer.acknowledged)
        installation.until("the new gateways take puts", lambda: len(producer.acknowledged) > before + 50)
    assert not producer.failures, producer.failures[:3]
