"""The repository of docs/deploy/gitops.md, synced in a loop under load.

The story begins with the CRDs of the last release, so it needs a cluster of its own.
"""

from __future__ import annotations

import shutil
from collections import Counter
from pathlib import Path

import pytest

from e2e.installation import Installation, load_image, make_namespace
from e2e.production import VALUES, create_certificate
from e2e.test_queues import acknowledge, ready_arn, receive
from gitops.sync import Sync
from harness.cluster import Cluster
from harness.traffic import Producer
from image import anabranch as image
from releases.archive import LAST, built
from upgrade.test_upgrade import all_run, crd_versions, load_released_image, released_image, take

pytestmark = pytest.mark.timeout(3600)
LOCAL = ("image.repository=localhost/anabranch", "image.pullPolicy=Never", "region=us-east-1")
#: Records a second that a shard accepts: so few that a busy machine can offer more.
SHARD = 10


def edit(file: Path, old: str, new: str) -> None:
    text = file.read_text()
    assert old in text
    file.write_text(text.replace(old, new))


@pytest.fixture
def sync(cluster: Cluster, tmp_path: Path) -> Sync:
    repository = shutil.copytree(image.ROOT / "examples/gitops", tmp_path / "platform")
    edit(repository / "streams/orders.yaml", "  shards: 1\n", f"  shards: 1\n  shardLimits: {{writeRecordsPerSecond: {SHARD}}}\n")
    load_released_image(cluster)
    load_image(cluster)
    make_namespace(cluster, "streams")
    return Sync(Installation(cluster, "streams", [], ca=tmp_path / "tls.crt"), repository, (*VALUES, *LOCAL))


def is_ready(installation: Installation) -> bool:
    objects = installation.get("shardpools,datastreams,streamconsumers,queues,pipes")["items"]
    conditions = (found.get("status", {}).get("conditions", []) for found in objects)
    return all(any((it["type"], it["status"]) == ("Ready", "True") for it in listed) for listed in conditions)


def open_shards(installation: Installation) -> int:
    return installation.get("datastream", "orders")["status"]["shards"]["open"]


def settle(sync: Sync, producer: Producer, image_name: str) -> None:
    """Waits for the rollout and for more puts, and checks that only the load has resharded the stream."""
    installation = sync.installation
    sync.until(f"all pods run {image_name}", lambda: all_run(installation, image_name) and is_ready(installation))
    before = len(producer.acknowledged)
    sync.until("more puts are acknowledged", lambda: len(producer.acknowledged) > before + 100)
    triggers = {it["spec"]["trigger"] for it in installation.get("reshards")["items"]}
    assert triggers <= {"WriteLoadHigh", "WriteLoadUneven", "Adopted"}


def prune_and_revert(sync: Sync) -> None:
    kustomization = sync.repository / "streams/kustomization.yaml"
    edit(kustomization, "[orders.yaml, audit.yaml]", "[audit.yaml]")
    sync.streams()
    kinesis = sync.installation.kinesis()
    sync.until("the stream is gone", lambda: "orders" not in kinesis.list_streams()["StreamNames"])
    edit(kustomization, "[audit.yaml]", "[orders.yaml, audit.yaml]")
    sync.streams()


def stored(installation: Installation, stream: str) -> list[tuple[int, str]]:
    return [record for records in installation.records(stream).values() for record in records]


def check_readers(installation: Installation, queue: str, expected: set[str]) -> None:
    """The pipe and the queue deliver all of `expected`, and do not repeat the first record."""
    kinesis = installation.kinesis()
    received: set[str] = set()

    def copied() -> Counter[str]:
        return Counter(data for _, data in stored(installation, "audit"))

    def has_received_all() -> bool:
        while records := receive(kinesis, queue):
            received.update(it["Data"].decode() for it in acknowledge(kinesis, queue, records))
        return expected <= received

    installation.until("the pipe has delivered everything", lambda: expected <= set(copied()), 300)
    installation.until("the queue has delivered everything", has_received_all, 300)
    assert copied()["first"] == 1 and "first" not in received


def test_an_upgrade_a_reverted_prune_and_a_rollback_lose_nothing(sync: Sync, tmp_path: Path) -> None:
    installation = sync.installation
    released = built(LAST) / "source"
    sync.chart(released)
    create_certificate(installation, tmp_path)
    sync.streams()
    sync.until("everything is ready", lambda: all_run(installation, released_image()) and is_ready(installation))
    queue = ready_arn(installation, "shipping")
    installation.kinesis().put_record(StreamName="orders", PartitionKey="first", Data="first")
    assert take(installation, queue, 1) == [b"first"]

    with Producer(installation.kinesis(), "orders", SHARD / 5, interval=0.5) as producer:
        sync.chart(image.ROOT)
        settle(sync, producer, image.name())
        producer.rate = 2 * SHARD
        sync.until("the autoscaler has split the shard", lambda: open_shards(installation) > 1)
        settle(sync, producer, image.name())
        assert not producer.failures, producer.failures[:3]
        shards = open_shards(installation)

        producer.rate = SHARD
        prune_and_revert(sync)
        settle(sync, producer, image.name())
        # Puts fail while the stream does not exist.
        producer.failures.clear()

        sync.chart(released)
        settle(sync, producer, released_image())
    assert not producer.failures, producer.failures[:3]
    assert crd_versions(installation) == {image.version()}
    assert open_shards(installation) >= shards
    summary = installation.kinesis().describe_stream_summary(StreamName="orders")["StreamDescriptionSummary"]
    assert summary["RetentionPeriodHours"] == 7 * 24
    acknowledged = {(it.sequence_number, producer.data(number)) for number, it in producer.acknowledged.items()}
    assert acknowledged <= set(stored(installation, "orders"))
    check_readers(installation, queue, {data for _, data in acknowledged})
