"""Upgrades a cluster from the last release to this commit, under load, as docs/operate/upgrade.md describes it.

The CRDs belong to the whole cluster, so a run has a cluster of its own.
"""

import hashlib
import subprocess
from collections import Counter
from pathlib import Path

import pytest
import yaml

from cluster import network
from e2e.installation import CHART, LightLoad, make_namespace, release
from e2e.node_loss import node_to_lose
from e2e.test_internal_tls import until_tls_is_required
from e2e.test_queues import acknowledge, ready_arn, receive
from e2e.zone_clients import SMALL_JVM
from harness.kinesis import open_shards
from harness.server import binary
from harness.traffic import Producer, spread
from harness.waiting import eventually
from image import anabranch as image
from releases.archive import LAST, built
from upgrade.consumer import Consumer

STREAM, COPY = "orders", "orders-copy"
SHARDS = 200
POOL = "shared"
#: The pool has three pods, and also holds the lease tables. It waits for a pod that is lost.
VALUES = (
    "--set=pool.minReplicas=3,pool.maxReplicas=3,pool.shardsPerPod=1000",
    "--set=gateway.defaultReplicationFactor=3,placement.replaceAfterSeconds=600",
    # On two busy cores, a pod without a request gets no CPU time for a minute.
    "--set=defaultResources.shard.requests.cpu=50m,pool.onePodPerNode=true",
)
THREE = {"replication": {"factor": 3}}

pytestmark = pytest.mark.timeout(3600)


def released_image():
    """The default of the release's chart."""
    chart = yaml.safe_load((built(LAST) / "source/charts/anabranch/Chart.yaml").read_text())
    return f"localhost/anabranch:{chart['appVersion']}"


def load_released_image(cluster):
    assert released_image() != image.name(), "raise the version: see RELEASING.md"
    tag = released_image().rpartition(":")[2]
    cluster.load_image(LAST, lambda file: image.build(file, built(LAST) / "bin", tag=tag))


@pytest.fixture
def installation(cluster):
    """The release's own chart and binaries. No value names a tag, so only the version of the chart restarts the pods."""
    folder = built(LAST)
    load_released_image(cluster)
    cluster.load_image("anabranch", lambda file: image.build(file, Path(binary()).parent))
    make_namespace(cluster, "anabranch")
    return release(cluster, "anabranch", *VALUES, chart=folder / "source/charts/anabranch")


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
    subprocess.run([built(LAST) / "bin/anabranch-operator", "apply-crds"], env=kubeconfig, check=True, timeout=120)
    assert crd_versions(installation) == {image.version()}


def all_run(installation, name):
    def runs(pod):
        states = pod["status"].get("containerStatuses", [{}])
        return pod["spec"]["containers"][0]["image"] == name and all(state.get("ready") for state in states)

    pods = [pod for pod in installation.get("pods")["items"] if pod["status"]["phase"] != "Succeeded"]
    sets = installation.get("statefulsets")["items"]
    return all(map(runs, pods)) and all(it["status"].get("readyReplicas") == it["spec"]["replicas"] for it in sets)


def acknowledged(load):
    return {record for records in list(load.acknowledged.values()) for record in list(records)}


def put_for_a_while(installation, load):
    before = len(acknowledged(load))
    installation.until("100 more puts are acknowledged", lambda: len(acknowledged(load)) >= before + 100, 120)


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
    print(f"from {LAST}: {len(acknowledged(load))} puts, {len(load.failures)} failed, slowest {load.slowest_seconds:.2f} s")


def over_all_shards(number):
    """The keys repeat, so that their order can be checked. Each shard gets at least one of them."""
    key = number % (2 * SHARDS)
    return {**spread()(key), "PartitionKey": f"key-{key}"}


def split(installation, load):
    """Splits the shard of a busy key, so that a consumer that began a child too early would get that key out of order."""
    kinesis = installation.kinesis()
    shards = open_shards(kinesis, STREAM)
    hash_key = int(hashlib.md5(b"producer-0").hexdigest(), 16)
    for shard in shards:
        first, last = (int(shard["HashKeyRange"][end]) for end in ("StartingHashKey", "EndingHashKey"))
        if first <= hash_key <= last:
            kinesis.split_shard(StreamName=STREAM, ShardToSplit=shard["ShardId"], NewStartingHashKey=str((first + last) // 2))
    installation.until("the shard is split", lambda: installation.has_shards(STREAM, len(shards) + 1), 120)
    put_for_a_while(installation, load)


def lose_node(installation, load, node):
    with node_to_lose(installation, node):
        installation.cluster.kill_node(node)
        installation.cluster.wait_until_lost(node)
        put_for_a_while(installation, load)
    installation.until("every pod is back", lambda: all_run(installation, image.name()), 300)
    installation.kubectl("wait", "--for=condition=Degraded=False", "--timeout=300s", f"datastream/{STREAM}")


def application(installation, folder, retrieval):
    (folder / retrieval).mkdir()
    java = ("java", *SMALL_JVM, "-DmanyShards=true")
    # The SDK allocates 2 MiB for each subscription, and as much again when it replaces one.
    return Consumer(installation, STREAM, folder / retrieval, heap="2g", retrieval=retrieval, java=java)


def until_none_is_missing(consumer, what, missing):
    """`missing` returns a set."""

    def details():
        return f"{len(missing())} are missing, such as {sorted(missing())[:3]}\n{consumer.log.read_text()[-4000:]}"

    eventually(lambda: not missing(), seconds=240, what=f"{consumer.retrieval}: {what}", pause=1, details=details)


def until_all_shards_are_read(consumer, shards, early_numbers):
    until_none_is_missing(consumer, "the KCL has all leases", lambda: shards - consumer.leases().keys())
    until_none_is_missing(consumer, "the KCL has checkpoints", lambda: early_numbers - set(consumer.numbers("checkpointed")))


def check_once_and_in_order(consumer, stored):
    """`stored` has the records of each partition key."""
    keys = {number: key for key, records in stored.items() for number, _ in records}
    until_none_is_missing(consumer, "the KCL has read everything", lambda: keys.keys() - consumer.numbers())
    numbers = Counter(consumer.numbers())
    leased_again = [shard for shard, count in consumer.leases().items() if count > 1]
    # If the response to a checkpoint is lost, the SDK's retry fails its condition, as with DynamoDB. The KCL then takes the
    # lease again, and goes back to the records for which it has stored no checkpoint.
    excused = Counter(consumer.numbers("processed") if leased_again else [])
    repeated = [number for number, count in numbers.items() if count > 1 + excused[number]]
    again = f"The KCL has taken these leases again: {leased_again}. See {consumer.log}"
    assert not repeated, f"{consumer.retrieval}: {len(repeated)} records came twice, such as {repeated[:3]}. {again}"
    got = {}
    for number in numbers:
        assert number in keys, f"{consumer.retrieval}: the stream does not have the record {number}"
        got.setdefault(keys[number], []).append(number)
    disordered = [key for key, records in stored.items() if got[key] != [number for number, _ in records]]
    assert not disordered, f"{consumer.retrieval}: the records of {disordered[:10]} came out of order"


def check_restart(consumer, kinesis):
    """A new process knows its positions from the lease table alone."""
    checkpointed, printed, leases = set(consumer.numbers("checkpointed")), len(consumer.numbers()), consumer.leases()
    shards = {shard["ShardId"] for shard in open_shards(kinesis, STREAM)}
    last = int(kinesis.put_record(StreamName=STREAM, PartitionKey="last", Data="last")["SequenceNumber"])
    with consumer:
        until_none_is_missing(consumer, "the KCL has its leases again", lambda: shards - (consumer.leases() - leases).keys())
        until_none_is_missing(consumer, "the KCL continues", lambda: {last} - set(consumer.numbers()))
    assert not checkpointed & set(consumer.numbers()[printed:])


def test_no_put_fails_and_consumers_get_each_record_once_and_in_order(installation, tmp_path):
    """Through splits, an upgrade, the loss of a node, a rollback and a second upgrade."""
    doomed = installation.cluster.state.nodes[-1]
    # Otherwise the loss of the node could reset all connections of this machine to the Service.
    network.route_services(installation.cluster.state, avoid=(doomed,))
    installation.until_pods(POOL, 3)
    assert len(set(installation.zones(POOL).values())) == 3
    installation.apply("DataStream", STREAM, {"shards": SHARDS, "pool": POOL, **THREE})
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=300s", f"datastream/{STREAM}")
    installation.stream(COPY, 2, pool=POOL, **THREE)
    installation.pipe("copy", {"stream": STREAM, "to": {"stream": {"name": COPY}}})
    kinesis = installation.kinesis()
    shards = {shard["ShardId"] for shard in open_shards(kinesis, STREAM)}
    early = {f"early-{number}" for number in range(100)}
    put = kinesis.put_records(StreamName=STREAM, Records=[{"PartitionKey": data, "Data": data} for data in early])
    early_numbers = {int(record["SequenceNumber"]) for record in put["Records"]}
    poller, subscriber = (application(installation, tmp_path, retrieval) for retrieval in ("poll", "subscribe"))
    batches = Producer(installation.kinesis(), STREAM, rate=10, keys=over_all_shards, interval=0.5)

    with poller, subscriber:
        queue = half_done_queue(installation)
        for consumer in (poller, subscriber):
            until_all_shards_are_read(consumer, shards, early_numbers)
        installation.until("the pipe has delivered the first records", lambda: early <= set(copied(installation)), 120)

        with LightLoad(installation, STREAM) as load, batches:

            def no_put_failed(step):
                print(f"{step}: the slowest single put so far took {load.slowest_seconds:.2f} s")
                failures = load.failures + batches.failures
                assert not failures and not batches.throttled, f"{step}: {batches.throttled} throttled, failed: {failures[:3]}"

            split(installation, load)
            upgrade_under_load(installation, load)
            no_put_failed("a split and the upgrade")
            assert take(installation, queue, 1) == [b"waiting"]
            split(installation, load)
            lose_node(installation, load, doomed.name)
            split(installation, load)
            no_put_failed("the loss of a node between two splits")
            # The release has the same data format, so there is a way back.
            roll_back(installation)
            put_for_a_while(installation, load)
            no_put_failed("the rollback")
            upgrade(installation)
        no_put_failed("the second upgrade")

        load.check()
        stored = installation.records(STREAM)
        everything = {record for records in stored.values() for record in records}
        assert {(it.sequence_number, batches.data(number)) for number, it in batches.acknowledged.items()} <= everything
        for consumer in (poller, subscriber):
            check_once_and_in_order(consumer, stored)

    check_restart(poller, kinesis)
    assert receive(kinesis, queue) == []
    expected = {data for _, data in everything} | {"last"}
    installation.until("the pipe has delivered everything", lambda: expected <= set(copied(installation)), 300)
    # A pipe delivers at least once, but it repeats only what came after its last checkpoint.
    assert {data: count for data, count in copied(installation).items() if data in early} == dict.fromkeys(early, 1)
