"""A mirror in a cluster copies a stream of another installation, and consumers fail over between the two."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator

import pytest
from botocore.exceptions import EndpointConnectionError

from e2e.installation import Installation, make_namespace, release
from e2e.test_pipes import put, records
from harness.cluster import Cluster
from harness.consumers import drain, process
from harness.kinesis import unique_name
from harness.server import binary
from harness.waiting import eventually


@pytest.fixture
def first_site(cluster: Cluster, installation: Installation) -> Iterator[Installation]:
    """The installation of all stories has loaded the image."""
    namespace = unique_name("first-site")
    make_namespace(cluster, namespace)
    yield release(cluster, namespace)
    cluster.kubectl("delete", "namespace", namespace, "--wait=false")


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


def mirror_of(source: Installation, target: Installation, name: str) -> dict:
    """The spec of a mirror at `target`, whose Secret this creates."""
    url, key, secret = source.access()
    keys = (f"--from-literal=AWS_ACCESS_KEY_ID={key}", f"--from-literal=AWS_SECRET_ACCESS_KEY={secret}")
    target.kubectl("create", "secret", "generic", name, *keys)
    arn = source.kinesis().describe_stream_summary(StreamName="orders")["StreamDescriptionSummary"]["StreamARN"]
    return {"source": {"arn": arn, "endpoint": url, "credentials": name}, "to": {"stream": {"name": "orders"}}}


def command(site: Installation, *arguments: str) -> str:
    url, key, secret = site.access()
    env = {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret, "AWS_REGION": "us-east-1"}
    line = [binary(), *arguments, "--endpoint-url", url]
    done = subprocess.run(line, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=240)
    assert done.returncode == 0, done
    return done.stdout


@pytest.mark.nightly
def test_consumers_fail_over_between_two_namespaces_and_back_while_the_manifests_are_applied(
    first_site: Installation, installation: Installation
) -> None:
    first, second = first_site, installation
    for site in (first, second):
        site.stream("orders", 2)
        site.stream("audited", 1)
    audit = {"stream": "orders", "to": {"stream": {"name": "audited"}}}
    pipes = [
        (first, "from-second", mirror_of(second, first, "other-site")),
        (second, "from-first", mirror_of(first, second, "other-site")),
        (first, "audit", audit),
        (second, "audit", audit | {"standby": True}),
    ]

    def sync() -> None:
        for site, name, spec in pipes:
            site.pipe(name, spec)
        for site in (first, second):
            site.apply("Queue", "jobs", {"stream": "orders", "startingPosition": {"type": "TrimHorizon"}})

    written: set[str] = set()
    by_application: set[bytes] = set()
    by_queue: set[bytes] = set()

    def write(site: Installation, name: str) -> None:
        new = [f"{name}-{number}" for number in range(20)]
        put(site, "orders", *new)
        written.update(new)

    def consume(site: Installation) -> None:
        def has_all() -> bool:
            by_application.update(process(site.kinesis(), site.client("dynamodb"), "billing"))
            by_queue.update(drain(site.kinesis(), "jobs"))
            by_pipe = {*records(first, "audited"), *records(second, "audited")}
            return by_pipe == written and by_application == by_queue == {it.encode() for it in written}

        site.until("each consumer has each record", has_all, 120)

    def cut_off(site: Installation, is_cut: bool) -> None:
        selector = {"cut-off": "true" if is_cut else None}
        site.kubectl("patch", "service", "anabranch", "--type=merge", f"--patch={json.dumps({'spec': {'selector': selector}})}")

    try:
        sync()
        for site in (first, second):
            site.kubectl("wait", "--for=condition=Ready", "--timeout=90s", "queue/jobs")
        command(first, "consumers", "reset", "billing", "--stream", "orders", "--to", "trim-horizon", "--create")
        write(first, "early")
        consume(first)
        known = "application billing, pipe audit, queue jobs"
        second.until("the positions are known", lambda: known in command(second, "status", "orders"), 180)
        assert records(second, "audited") == []

        write(first, "late")
        cut_off(first, True)
        first.kubectl("delete", "pod", "--selector", "app.kubernetes.io/component=gateway", "--grace-period=0", "--force")
        assert "has taken 3 consumers" in command(second, "failover")
        sync()
        write(second, "outage")
        second.until("the pipe runs here", lambda: "outage-19" in records(second, "audited"), 120)

        cut_off(first, False)
        first.kubectl("rollout", "status", "deployment/anabranch-gateway", "--timeout=180s")
        eventually(first.kinesis().list_streams, seconds=120, what="the Service", tolerated=(EndpointConnectionError,))
        first.until("the pipe stands by", lambda: "standing by" in command(first, "pipe", "list"), 180)
        consume(second)
        assert "has taken 3 consumers" in command(first, "failover", "--wait", "3m")
        sync()
        second.until("the pipe stands by again", lambda: "standing by" in command(second, "pipe", "list"))
        write(first, "back")
        consume(first)
        command(second, "pipe", "wait", "from-first")
        for site in (first, second):
            assert set(records(site, "orders")) == written
        assert "back-0" not in records(second, "audited")
    finally:
        second.kubectl("delete", "--ignore-not-found", "queue/jobs", "secret/other-site")
