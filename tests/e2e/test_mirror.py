"""A mirror in a cluster copies a stream of another installation."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from e2e.installation import Installation, make_namespace, release
from e2e.test_pipes import put, records
from harness.cluster import Cluster


@pytest.fixture
def first_site(cluster: Cluster, installation: Installation) -> Iterator[Installation]:
    """The installation of all stories has loaded the image."""
    make_namespace(cluster, "first-site")
    yield release(cluster, "first-site")
    cluster.kubectl("delete", "namespace", "first-site", "--wait=false")


@pytest.mark.nightly
def test_a_mirror_reads_its_secret_and_continues_after_its_worker_dies(
    first_site: Installation, installation: Installation
) -> None:
    first_site.stream("mirrored", 2)
    url, key, secret = first_site.access()
    arn = first_site.kinesis().describe_stream_summary(StreamName="mirrored")["StreamDescriptionSummary"]["StreamARN"]
    source = {"arn": arn, "endpoint": url, "credentials": "first-site"}
    installation.pipe("mirror", {"source": source, "to": {"stream": {"name": "mirrored"}}})
    status = lambda: installation.get("pipe", "mirror").get("status", {})  # noqa: E731
    installation.until("the missing Secret is named", lambda: "the Secret first-site does not exist" in status().get("state", ""))
    keys = (f"--from-literal=AWS_ACCESS_KEY_ID={key}", f"--from-literal=AWS_SECRET_ACCESS_KEY={secret}")
    installation.kubectl("create", "secret", "generic", "first-site", *keys)

    # The workers may create streams, but the author of a Pipe may not be allowed to.
    messages = lambda: [it["message"] for it in status().get("targetDifferences", [])]  # noqa: E731
    installation.until("the missing target is named", lambda: "set to.stream.create" in "".join(messages()))
    installation.kubectl("patch", "pipe", "mirror", "--type=merge", '--patch={"spec": {"to": {"stream": {"create": true}}}}')
    installation.until("the target is created", lambda: status().get("state") == "running" and not messages(), 120)
    assert installation.get("datastream", "mirrored")["spec"]["shards"] == 2

    first, second = ([str(number) for number in range(start, start + 100)] for start in (0, 100))
    put(first_site, "mirrored", *first)
    installation.until("the records arrive", lambda: set(records(installation, "mirrored")) == set(first), 120)
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=60s", "pipe/mirror")
    installation.kubectl("delete", "pod", "--selector", "app.kubernetes.io/component=worker", "--grace-period=0", "--force")
    put(first_site, "mirrored", *second)
    installation.until("another worker continues", lambda: set(records(installation, "mirrored")) == {*first, *second}, 120)
    installation.until("the lag is known", lambda: "<1m" in installation.kubectl("get", "pipe", "mirror"), 120)
