"""Upgrades a cluster from a release to this commit, under load, as docs/operate/upgrade.md describes it.

The CRDs belong to the whole cluster, so a run has a cluster of its own and upgrades from one release: that of
ANABRANCH_UPGRADE_FROM, by default the latest.
"""

import os
import subprocess
from collections import Counter
from pathlib import Path

import pytest
import yaml

from e2e.installation import CHART, Load, make_namespace, release
from e2e.test_internal_tls import until_tls_is_required
from e2e.test_queues import acknowledge, ready_arn, receive
from harness.server import binary
from image import anabranch as image
from releases.archive import LAST, built
from upgrade.consumer import Consumer

RELEASE = os.environ.get("ANABRANCH_UPGRADE_FROM", LAST)
#: The first release has neither lease tables nor pipes.
HAS_CONSUMERS = RELEASE != "31664f8"
HAS_QUEUES = RELEASE not in ("31664f8", "743f1a3")
STREAM, COPY = "orders", "orders-copy"
THREE = {"replication": {"factor": 3}}
RELEASE_MARKS = [] if RELEASE == LAST else [pytest.mark.old_release]

pytestmark = [pytest.mark.timeout(3600), *RELEASE_MARKS]


def released_image():
    """The default of the release's chart."""
    chart = yaml.safe_load((built(RELEASE) / "source/charts/anabranch/Chart.yaml").read_text())
    return f"localhost/anabranch:{chart['appVersion']}"


def load_released_image(cluster):
    assert released_image() != image.name(), "raise the version: see RELEASING.md"
    tag = released_image().rpartition(":")[2]
    cluster.load_image(RELEASE, lambda file: image.build(file, built(RELEASE) / "bin", tag=tag))


@pytest.fixture
def installation(cluster):
    """The release's own chart and binaries. No value names a tag, so only the version of the chart restarts the pods."""
    folder = built(RELEASE)
    load_released_image(cluster)
    cluster.load_image("anabranch", lambda file: image.build(file, Path(binary()).parent))
    make_namespace(cluster, "anabranch")
    # On two busy cores, a pod without a request gets no CPU time for a minute. The value came with the queues.
    requests = ["--set=defaultResources.shard.requests.cpu=50m"] if HAS_QUEUES else []
    return release(cluster, "anabranch", *requests, chart=folder / "source/charts/anabranch")


def crd_versions(installation):
    crds = [it["metadata"] for it in installation.get("crds")["items"] if it["spec"]["group"] == "anabranch.dev"]
    return {it["annotations"]["anabranch.dev/version"] for it in crds}


def upgrade(installation):
    """Returns when every pod runs this commit."""
    done = installation.run_helm("upgrade", str(CHART), "--reset-then-reuse-values", "--timeout=15m")
    assert done.returncode == 0, done.stderr
    assert crd_versions(installation) == {image.version()}

    installation.kubectl("wait", "shardpools", "--all", f"--for=jsonpath={{.status.image}}={image.name()}", "--timeout=900s")
    installation.until("every pod runs the new image", lambda: all_run(installation, image.name()), 300)


def roll_back(installation):
    done = installation.run_helm("rollback", "--timeout=15m")
    assert done.returncode == 0, done.stderr
    name = released_image()
    installation.until("every pod runs the release", lambda: all_run(installation, name), 900)
    # `helm upgrade` to the release's chart would run this command. It must leave the newer CRDs alone.
    kubeconfig = {"KUBECONFIG": str(installation.cluster.kubectl.kubeconfig)}
    subprocess.run([built(RELEASE) / "bin/anabranch-operator", "apply-crds"], env=kubeconfig, check=True, timeout=120)
    assert crd_versions(installation) == {image.version()}


def all_run(installation, name):
    def runs(pod):
        states = pod["status"].get("containerStatuses", [{}])
        return pod["spec"]["containers"][0]["image"] == name and all(state.get("ready") for state in states)

    pods = [pod for pod in installation.get("pods")["items"] if pod["status"]["phase"] != "Succeeded"]
    sets = installation.get("statefulsets")["items"]
    return all(map(runs, pods)) and all(it["status"].get("readyReplicas") == it["spec"]["replicas"] for it in sets)


def acknowledged(*loads):
    return {record for load in loads for records in list(load.acknowledged.values()) for record in list(records)}


def put_for_a_while(installation, load):
    before = len(acknowledged(load))
    installation.until("500 more puts are acknowledged", lambda: len(acknowledged(load)) >= before + 500, 120)


def copied(installation):
    return Counter(data for records in installation.records(COPY).values() for _, data in records)


def take(installation, arn, count):
    """Receives and acknowledges `count` records of a queue, and returns their data."""
    kinesis, taken = installation.kinesis(), []

    def has_all():
        if records := receive(kinesis, arn):
            taken.extend(it["Data"] for it in acknowledge(kinesis, arn, records))
        return len(taken) >= count

    installation.until(f"{count} records of the queue", has_all, 120)
    return taken


def half_done_queue(installation):
    """Returns the ARN of a queue with an acknowledged and a waiting record."""
    installation.stream("jobs", 1)
    installation.apply("Queue", "work", {"stream": "jobs", "startingPosition": {"type": "TrimHorizon"}})
    arn, kinesis = ready_arn(installation, "work"), installation.kinesis()
    kinesis.put_record(StreamName="jobs", PartitionKey="key", Data="acknowledged")
    assert take(installation, arn, 1) == [b"acknowledged"]
    kinesis.put_record(StreamName="jobs", PartitionKey="key", Data="waiting")
    return arn


def upgrade_under_load(installation, load):
    put_for_a_while(installation, load)
    upgrade(installation)
    until_tls_is_required(installation)
    put_for_a_while(installation, load)
    print(f"from {RELEASE}: {len(acknowledged(load))} puts, {len(load.failures)} failed, slowest {load.slowest_seconds:.2f} s")


@pytest.mark.skipif(HAS_CONSUMERS, reason="the test with consumers covers it")
def test_no_put_fails_and_no_record_is_lost(installation):
    installation.stream(STREAM, 1, **THREE)
    with Load(installation, STREAM) as load:
        installation.kubectl("scale", f"datastream/{STREAM}", "--replicas=2")
        installation.until("2 shards", lambda: installation.has_shards(STREAM, 2), 120)
        upgrade_under_load(installation, load)
        installation.kubectl("scale", f"datastream/{STREAM}", "--replicas=3")
        installation.until("3 shards", lambda: installation.has_shards(STREAM, 3), 120)
    load.check()


@pytest.mark.skipif(not HAS_CONSUMERS, reason="the release has neither lease tables nor pipes")
def test_no_put_fails_and_consumers_keep_their_positions(installation, tmp_path):
    installation.stream(STREAM, 2, **THREE)
    installation.stream(COPY, 2, **THREE)
    installation.pipe("copy", {"stream": STREAM, "to": {"stream": {"name": COPY}}})
    kinesis = installation.kinesis()
    early = {f"early-{number}" for number in range(100)}
    put = kinesis.put_records(StreamName=STREAM, Records=[{"PartitionKey": data, "Data": data} for data in early])
    early_numbers = {int(record["SequenceNumber"]) for record in put["Records"]}
    consumer = Consumer(installation, STREAM, tmp_path)
    queue = half_done_queue(installation) if HAS_QUEUES else None

    with consumer:
        installation.until(
            "the KCL has its first checkpoints", lambda: early_numbers <= set(consumer.numbers("checkpointed")), 300
        )
        installation.until("the pipe has delivered the first records", lambda: early <= set(copied(installation)), 120)
        with Load(installation, STREAM) as load:
            upgrade_under_load(installation, load)
        numbers = {number for number, _ in acknowledged(load)}
        installation.until("the KCL has read everything", lambda: numbers <= set(consumer.numbers()), 300)
    load.check()

    if queue:
        assert take(installation, queue, 1) == [b"waiting"]

    # A new process knows its positions from the lease table alone.
    checkpointed, printed = set(consumer.numbers("checkpointed")), len(consumer.numbers())
    last = int(kinesis.put_record(StreamName=STREAM, PartitionKey="last", Data="last")["SequenceNumber"])
    with consumer:
        installation.until("the KCL continues", lambda: last in consumer.numbers(), 300)
    assert not checkpointed & set(consumer.numbers()[printed:])
    assert Counter(number for number in consumer.numbers() if number in early_numbers) == Counter(early_numbers)

    expected = {data for _, data in acknowledged(load)} | {"last"}
    installation.until("the pipe has delivered everything", lambda: expected <= set(copied(installation)), 300)
    # A pipe delivers at least once, but it repeats only what came after its last checkpoint.
    assert {data: count for data, count in copied(installation).items() if data in early} == dict.fromkeys(early, 1)

    # The release has the same data format, so there is a way back.
    with Load(installation, STREAM) as again:
        roll_back(installation)
        print(f"rollback: {len(acknowledged(again))} puts, {len(again.failures)} failed, slowest {again.slowest_seconds:.2f} s")
        # The certificate of the first upgrade is still there.
        upgrade(installation)
    print(f"and the next upgrade: {len(again.failures)} failed, slowest {again.slowest_seconds:.2f} s")
    assert not again.failures, again.failures[:3]
    assert not queue or receive(kinesis, queue) == []
    assert acknowledged(load, again) <= {record for records in installation.records(STREAM).values() for record in records}
