"""A gateway applies manifests as custom resources, but lends a caller none of its Kubernetes permissions."""

from __future__ import annotations

import pytest
from botocore.credentials import Credentials

from api.python.access_teams import Client, Response
from api.python.test_manifest_operations import PIPE, SECRET, assert_refused, manifest
from e2e.installation import Installation


@pytest.mark.nightly
def test_a_gateway_applies_and_deletes_only_what_kinesis_could(installation: Installation):
    endpoint, access_key, secret_key = installation.access()

    def send(operation: str, **body: object) -> Response:
        return Client(endpoint, Credentials(access_key, secret_key)).send(f"anabranch:{operation}", body)

    def apply(*manifests: dict) -> None:
        """A call ends early while the stream is not active, and a gateway may not have seen the call before."""
        installation.until("the manifests are applied", lambda: send("ApplyManifests", Manifests=manifests).status == 200)

    stream = manifest("DataStream", "applied", shards=1, retention="7d")
    apply(stream, manifest("Queue", "applied", stream="applied"))
    assert installation.get("datastream", "applied")["spec"]["retention"] == "168h"
    assert installation.get("queue", "applied")["spec"]["stream"] == "applied"
    apply(manifest("DataStream", "applied", retention="7d", autoscaling={"minShards": 2, "maxShards": 4}))
    assert installation.get("datastream", "applied")["spec"]["autoscaling"]["maxShards"] == 4
    installation.until("the minimum applies", lambda: installation.has_shards("applied", 2))

    specs = [{"pool": "other"}, {"podTemplate": {}}, {"durability": "Memory"}]
    placed = [manifest("DataStream", "placed", **spec) for spec in specs]
    for privileged in (*placed, PIPE, SECRET):
        assert_refused(send("ApplyManifests", Manifests=[privileged]), "ValidationException", "kubectl apply")

    objects = [{"Kind": kind, "Name": "applied"} for kind in ("DataStream", "Queue")]
    installation.kubectl("label", "datastream/applied", "kustomize.toolkit.fluxcd.io/name=shop")
    installation.until("the owner", lambda: "Kustomization shop" in send("DeleteManifests", Objects=objects, DryRun=True).text)
    installation.kubectl("label", "datastream/applied", "kustomize.toolkit.fluxcd.io/name-")
    installation.until("the deletion", lambda: send("DeleteManifests", Objects=objects).status == 200)
    installation.until("its end", lambda: "applied" not in installation.kubectl("get", "datastreams,queues", "-o", "name"))
