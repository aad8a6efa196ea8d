"""A cluster with a bucket: old records, the loss of the whole installation, and its restore, with the manual's commands."""

from __future__ import annotations

import base64
import json
import os
import shutil
import ssl
import subprocess
import textwrap
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import yaml

from e2e.installation import CHART, Installation, make_namespace, release_with_kinds
from e2e.test_key_rotation import run
from e2e.test_queues import acknowledge, ready_arn, receive
from e2e.test_workload_identity import blocks
from harness import kinesis as k
from harness.bucket_proxy import BucketProxy, Fault
from harness.buckets import ACCESS_KEY, SECRET_KEY, Minio
from harness.clock import Clock, needs_faketime
from harness.cluster import Cluster
from harness.server import Server, binary
from harness.traffic import Producer
from image import anabranch as image

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(900)]


def block(page: str, language: str, text: str) -> str:
    """The one block of the page that contains the text."""
    [found] = [it for it in blocks(f"operate/{page}", language) if text in it]
    return textwrap.dedent(found)


NEW_KEY = block("bucket.md", "console", "/dev/urandom")
SECRETS = block("bucket.md", "console", "create secret")
FIRST_POINT = block("bucket.md", "console", "BackupCurrent")
RESTORED = block("recovery.md", "console", "--for=create")
EMPTY = block("recovery.md", "console", "delete datastreams")
BUCKET = yaml.safe_load(block("bucket.md", "yaml", "objectStore"))["objectStore"]
RESTORE = dict(yaml.safe_load(block("recovery.md", "yaml", "objectStore"))["objectStore"].items() - BUCKET.items())
LOSS_SECONDS_MAX = 15
ORDERS = {"shards": 2, "pool": "shared", "replication": {"factor": 3}, "encryption": {"keyId": "default"}, "localRetention": "1m"}
ORDERS["shardLimits"] = {"readCallsPerSecond": "Unlimited", "readBytesPerSecond": "Unlimited"}
LEASE = {"TableName": "leases", "Key": {"leaseKey": {"S": "shard"}}}


@pytest.fixture(autouse=True)
def whole_again() -> None:
    """These stories have installations of their own."""


@dataclass
class Site:
    cluster: Cluster
    minio: Minio
    proxy: BucketProxy
    folder: Path
    namespaces: list[str] = field(default_factory=list)

    def prepare(self, namespace: str) -> Installation:
        self.namespaces.append(namespace)
        make_namespace(self.cluster, namespace)
        installation = Installation(self.cluster, namespace, [])
        run(installation, f"BUCKET_KEY_ID={ACCESS_KEY} BUCKET_SECRET={SECRET_KEY}\n{SECRETS}", self.folder)
        installation.kubectl("create", "secret", "generic", "bucket-ca", f"--from-file={self.folder}/ca.crt")
        return installation

    def values(self, **more: str) -> str:
        values = {**BUCKET, "endpoint": self.proxy.endpoint, "ca": {"secretName": "bucket-ca"}, **more}
        (self.folder / "values.json").write_text(json.dumps({"objectStore": values}))
        return f"--values={self.folder}/values.json"

    def install(self, namespace: str, *arguments: str) -> Installation:
        return release_with_kinds(self.cluster, namespace, "--set=gateway.replicas=1", *arguments)

    def anabranch(self, *arguments: str | Path) -> str:
        done = subprocess.run(
            [binary(), *arguments], env=os.environ | self.minio.env(), capture_output=True, text=True, timeout=120
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


def certificate(folder: Path, address: str) -> ssl.SSLContext:
    """Also writes `ca.crt`."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2"
    leaf = f"-addext subjectAltName=IP:{address} -addext basicConstraints=CA:FALSE -CA ca.crt -CAkey ca.key"
    for arguments in ("-subj /CN=ca -keyout ca.key -out ca.crt", f"-subj /CN=bucket -keyout tls.key -out tls.crt {leaf}"):
        subprocess.run(f"{new} {arguments}".split(), cwd=folder, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "tls.crt", folder / "tls.key")
    return context


@pytest.fixture
def site(cluster: Cluster, tmp_path: Path) -> Iterator[Site]:
    cluster.load_image("anabranch", lambda file: image.build(file, Path(binary()).parent))
    host = cluster.state.addresses.host_end
    with Minio() as minio, BucketProxy(minio.endpoint, 0.03, host, certificate(tmp_path, host)) as proxy:
        subprocess.run(["bash", "-c", NEW_KEY.removeprefix("$ ")], cwd=tmp_path, check=True)
        made = Site(cluster, minio, proxy, tmp_path)
        yield made
    for namespace in made.namespaces:
        cluster.kubectl("delete", "namespace", "--wait=false", "--ignore-not-found", namespace)


def numbered(kinesis, stream: str) -> dict[int, int]:
    """The sequence number of each record of a `Producer`."""
    records = [record for shard in k.read_stream(kinesis, stream).values() for record in shard]
    return {int(it["Data"].partition(b":")[0]): int(it["SequenceNumber"]) for it in records}


def texts(kinesis, stream: str) -> list[bytes]:
    return [record["Data"] for shard in k.read_stream(kinesis, stream).values() for record in shard]


def status(installation: Installation, *arguments: str) -> str:
    url, key, secret = installation.access()
    env = os.environ | {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret}
    return subprocess.run([binary(), "status", *arguments, "--endpoint-url", url], env=env, capture_output=True, text=True).stdout


def state(installation: Installation) -> dict:
    return json.loads(installation.get("configmap", "anabranch-backup")["data"]["state"])


def stop_operator(installation: Installation) -> None:
    installation.kubectl("scale", "deployment", "anabranch-operator", "--replicas=0")
    installation.kubectl("wait", "--for=delete", "--timeout=60s", "pod", "--selector=app.kubernetes.io/component=operator")


class WithKey(Installation):
    """A client that has the access key of an earlier installation."""

    key: tuple[str, str]

    def access(self) -> tuple[str, str, str]:
        return super().access()[0], *self.key


@needs_faketime
def test_a_cluster_restores_a_single_server_and_stops_when_it_is_replaced(site: Site) -> None:
    flags = ("--object-store", BUCKET["url"], "--backup-interval", "1s")
    # By the clock, this record has expired. Neither restore may count the stop of its server.
    clock = Clock(site.folder / "clock")
    clock.set("-3d")
    with Server(data_dir=site.folder / "first", env=clock.environment()) as server:
        kinesis = k.client(server)
        kinesis.create_stream(StreamName="orders", ShardCount=1)
        k.wait_active(kinesis, "orders")
        kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"server")
        assert server.stop() == 0
    with Server(*flags, data_dir=site.folder / "first", env=site.minio.env()):
        site.anabranch("backup", "now", BUCKET["url"])

    site.prepare("bucket-moved")
    moved = site.install("bucket-moved", site.values(**RESTORE, backupInterval="2s"))
    run(moved, RESTORED, site.folder)
    assert texts(moved.kinesis(), "orders") == [b"server"]
    kinesis = moved.kinesis(attempts=1)
    kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"cluster")
    run(moved, FIRST_POINT, site.folder)

    site.proxy.fault = lambda _: Fault.DENY
    moved.until("the outage is reported", lambda: "AccessDenied" in moved.condition("orders", "BackupCurrent")["message"], 120)
    assert moved.condition("orders", "BackupCurrent")["status"] == "False"
    assert "AccessDenied" in status(moved, "orders")
    kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"outage")

    owner = state(moved)["claim"]
    stop_operator(moved)
    moved.kubectl("delete", "configmap", "anabranch-backup")
    site.proxy.fault = lambda _: None
    moved.kubectl("scale", "deployment", "anabranch-operator", "--replicas=1")
    moved.until("the owner is named", lambda: owner in moved.condition("orders", "BackupCurrent")["message"], 120)
    moved.kubectl("annotate", "configmap", "anabranch-backup", f"anabranch.dev/take-over={owner}")
    run(moved, FIRST_POINT, site.folder)
    moved.kubectl("annotate", "configmap", "anabranch-backup", "anabranch.dev/accept-loss=true")
    annotations = ("get", "configmap", "anabranch-backup", "-o", "jsonpath={.metadata.annotations}")
    moved.until("a complete point ends the acceptance", lambda: "accept-loss" not in moved.kubectl(*annotations))

    site.anabranch("backup", "now", BUCKET["url"])
    # The shard pods must notice by themselves.
    stop_operator(moved)
    site.anabranch("restore", BUCKET["url"], "--data-dir", site.folder / "back", "--recovery-key", site.folder / "recovery-key")
    with Server(*flags, data_dir=site.folder / "back", env=site.minio.env()) as server:
        assert texts(k.client(server), "orders") == [b"server", b"cluster", b"outage"]

    def is_refused() -> bool:
        try:
            kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"late")
        except kinesis.exceptions.ClientError:
            return True
        return False

    moved.until("the replaced cluster refuses puts", is_refused, 120)
    moved.until("the status says so", lambda: "Puts fail" in status(moved, "orders"))
    moved.kubectl("scale", "deployment", "anabranch-operator", "--replicas=1")
    moved.until("the operator notices too", lambda: state(moved)["report"]["status"]["is_superseded"], 120)


def is_emptied(installation: Installation, folder: Path) -> bool:
    """A pool can be deleted only after its status has dropped the streams."""
    try:
        run(installation, EMPTY, folder)
    except subprocess.CalledProcessError:
        return False
    return True


def test_a_release_that_stays_returns_to_an_earlier_time_although_its_operator_is_killed(site: Site) -> None:
    site.prepare("bucket-back")
    back = site.install("bucket-back", site.values(backupInterval="2s"))
    kinesis = back.kinesis()
    kinesis.create_stream(StreamName="copy", ShardCount=1)
    k.wait_active(kinesis, "copy", 120)
    # Its deletion retains the Shard objects.
    back.stream("orders", 1, pool="shared")
    back.pipe("copier", {"stream": "orders", "to": {"stream": {"name": "copy"}}})
    kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"before")
    back.until("the pipe delivers", lambda: texts(kinesis, "copy") == [b"before"], 120)
    # A stop stores the position.
    back.kubectl("patch", "pipe", "copier", "--type=merge", "--patch", '{"spec": {"paused": true}}')
    back.until("the pipe is paused", lambda: "paused" in back.get("pipe", "copier")["status"].get("state", "").lower())
    wanted = json.loads(site.anabranch("backup", "now", BUCKET["url"], "-o", "json"))["time"]
    kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"mistake")
    site.anabranch("backup", "now", BUCKET["url"])

    # The ServiceAccount of the workers stays, and the pipe gets another UID.
    site.proxy.fault = lambda _: Fault.FAIL
    back.kubectl("delete", "pipes", "--all")
    # For 30 seconds the worker looks for positions to remove, which would create the internal stream again.
    time.sleep(40)
    back.until("the namespace is empty", lambda: is_emptied(back, site.folder), 300)
    stop_operator(back)
    site.proxy.fault = lambda _: None
    values = site.values(**RESTORE, restoreTo=wanted, backupInterval="2s")
    # kubectl owns the number of operators since it has stopped them.
    upgraded = back.run_helm("upgrade", str(CHART), "--reuse-values", "--force-conflicts", "--wait=legacy", values)
    assert upgraded.returncode == 0, upgraded.stderr
    # Without volumes, the restore cannot end before the operator is killed.
    back.kubectl("create", "quota", "no-volumes", "--hard=persistentvolumeclaims=0")
    back.kubectl("scale", "deployment", "anabranch-operator", "--replicas=1")
    back.until("the restore runs", lambda: state(back).get("restore"), 120)
    back.kubectl("delete", "pod", "--force", "--grace-period=0", "--selector=app.kubernetes.io/component=operator")
    back.kubectl("delete", "quota", "no-volumes")
    run(back, RESTORED, site.folder)

    kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"after")
    assert texts(kinesis, "orders") == [b"before", b"after"]
    back.kubectl("patch", "pipe", "copier", "--type=merge", "--patch", '{"spec": {"paused": false}}')
    back.until("the pipe continues", lambda: b"after" in texts(kinesis, "copy"), 120)
    assert texts(kinesis, "copy") == [b"before", b"after"]
    run(back, FIRST_POINT, site.folder)


def test_volumes_that_were_rolled_back_are_reported_until_their_loss_is_accepted(site: Site) -> None:
    site.prepare("bucket-older")
    older = site.install("bucket-older", site.values(backupInterval="2s"))
    older.stream("orders", 1, pool="shared")
    kinesis = older.kinesis()
    kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"common")
    run(older, FIRST_POINT, site.folder)
    volumes = [site.cluster.state.directory / "volumes" / it["spec"]["volumeName"] for it in older.get("pvc")["items"]]

    def while_stopped(action) -> None:
        stop_operator(older)
        older.kubectl("scale", "statefulset", "shared-shards", "--replicas=0")
        older.kubectl("wait", "--for=delete", "--timeout=120s", "pod", "--selector=app.kubernetes.io/component=shard")
        for volume in volumes:
            action(volume, site.folder / volume.name)
        older.kubectl("scale", "statefulset", "shared-shards", f"--replicas={len(volumes)}")
        older.kubectl("scale", "deployment", "anabranch-operator", "--replicas=1")
        older.until_the_operator_looked()

    def copy(source: Path, target: Path) -> None:
        shutil.rmtree(target, ignore_errors=True)
        subprocess.run(["cp", "--archive", source, target], check=True)

    def put(data: bytes) -> None:
        older.kubectl("wait", "--for=condition=Ready", "--timeout=120s", "datastream/orders")
        kinesis.put_record(StreamName="orders", PartitionKey="a", Data=data)

    def data_lost() -> str:
        return "{status} {message}".format(**older.condition("orders", "DataLost"))

    def drill(name: str) -> list[bytes]:
        key, data = older.access()[1:], site.folder / name
        command = [binary(), "restore", BUCKET["url"], "--data-dir", data, "--recovery-key", site.folder / "recovery-key"]
        done = subprocess.run([*command, "--read-only"], env=os.environ | site.minio.env(), capture_output=True, timeout=120)
        assert done.returncode in (0, 3), done.stderr
        flags = ("--object-store", BUCKET["url"], "--credentials", str(data / "credentials.yaml"))
        with Server(*flags, data_dir=data, anonymous=False, env=site.minio.env()) as server:
            return texts(k.client(server, access_key=key[0], secret_key=key[1]), "orders")

    while_stopped(copy)
    put(b"lost")
    site.anabranch("backup", "now", BUCKET["url"])
    while_stopped(lambda volume, saved: copy(saved, volume))
    older.until("the rollback is reported", lambda: "split these shards" in data_lost(), 120)
    kinesis.update_shard_count(StreamName="orders", TargetShardCount=2, ScalingType="UNIFORM_SCALING")
    older.until("the loss outlasts the split", lambda: data_lost().startswith("True") and "split" not in data_lost(), 120)
    put(b"later")
    older.kubectl("delete", "pod", "--selector=app.kubernetes.io/component=operator")
    older.until_the_operator_looked()
    assert data_lost().startswith("True")
    assert older.condition("orders", "BackupCurrent")["status"] == "False"
    assert drill("kept") == [b"common", b"lost"]

    older.kubectl("annotate", "configmap", "anabranch-backup", "anabranch.dev/accept-loss=true")
    older.until("the loss is accepted", lambda: data_lost().startswith("False"), 120)
    run(older, FIRST_POINT, site.folder)
    assert drill("accepted") == [b"common", b"later"]


def described(installation: Installation, *objects: str) -> dict[str, dict]:
    describe = installation.kinesis().describe_queue
    return {name: describe(QueueARN=ready_arn(installation, name))["QueueDescription"] for name in objects}


def half_done_queues(installation: Installation) -> dict[str, dict]:
    """A queue of a manifest and one of the API, each with an acknowledged and a waiting record. Describes them, by object."""
    kinesis = installation.kinesis()
    kinesis.create_stream(StreamName="jobs", StreamModeDetails={"StreamMode": "ON_DEMAND"})
    k.wait_active(kinesis, "jobs", 90)
    installation.apply("Queue", "applied", {"stream": "jobs", "queueName": "Of.Manifest"})
    kinesis.create_queue(QueueName="created", StreamConfigurationList=[{"StreamARN": k.stream_arn("jobs")}])
    queues = described(installation, "applied", "created")
    kinesis.put_record(StreamName="jobs", PartitionKey="a", Data=b"done")
    for arn in (it["QueueARN"] for it in queues.values()):
        assert acknowledge(kinesis, arn, installation.until("a record", lambda arn=arn: receive(kinesis, arn)))
    kinesis.put_record(StreamName="jobs", PartitionKey="a", Data=b"waiting")
    return queues


def check_queues_continue(installation: Installation, queues: dict[str, dict]) -> None:
    kinesis = installation.kinesis()
    assert [it["metadata"]["name"] for it in installation.get("queues")["items"]] == list(queues)
    assert described(installation, *queues) == queues
    kinesis.put_record(StreamName="jobs", PartitionKey="a", Data=b"new")
    for arn in (it["QueueARN"] for it in queues.values()):
        received = [it["Data"] for _ in range(4) for it in receive(kinesis, arn)]
        assert sorted(received) == [b"new", b"waiting"]


def test_a_deleted_installation_returns_from_the_bucket(site: Site) -> None:
    encryption = "--set=encryption.keysSecretName=record-keys,pool.minReplicas=3"
    key_file = f"--from-literal=encryption-keys.yaml=default: {base64.b64encode(os.urandom(32)).decode()}"
    site.prepare("bucket-old").kubectl("create", "secret", "generic", "record-keys", key_file)
    old = site.install("bucket-old", encryption)
    old.stream("orders", **ORDERS)
    kinesis, tables = old.kinesis(), old.client("dynamodb")
    for name in ("source", "copy"):
        kinesis.create_stream(StreamName=name, ShardCount=1)
        k.wait_active(kinesis, name, 90)
    old.pipe("copier", {"stream": "source", "to": {"stream": {"name": "copy"}}})
    kinesis.put_record(StreamName="source", PartitionKey="a", Data=b"before")
    consumer = kinesis.register_stream_consumer(StreamARN=k.stream_arn("orders"), ConsumerName="billing")["Consumer"]
    schema = {"KeySchema": [{"AttributeName": "leaseKey", "KeyType": "HASH"}], "BillingMode": "PAY_PER_REQUEST"}
    tables.create_table(TableName="leases", AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}], **schema)
    tables.put_item(TableName="leases", Item={**LEASE["Key"], "checkpoint": {"S": "17"}})
    old.until("the pipe delivers", lambda: texts(kinesis, "copy") == [b"before"], 120)
    queues = half_done_queues(old)
    upgraded = old.run_helm("upgrade", str(CHART), "--reuse-values", site.values())
    assert upgraded.returncode == 0, upgraded.stderr
    run(old, FIRST_POINT, site.folder)
    old.until("the status has the age", lambda: "Newest restore point" in status(old))

    with Producer(old.kinesis(attempts=1), "orders", 200, size=1024) as producer:
        time.sleep(5)
        kinesis.update_shard_count(StreamName="orders", TargetShardCount=3, ScalingType="UNIFORM_SCALING")
        old.until("closed shards have left the volumes", lambda: state(old)["hasSoleCopies"], 240)
        assert "some records exist only in s3://streams/production" in old.try_upgrade("objectStore.url=").stderr
        early, producer.rate = dict(producer.acknowledged), 0
        found = numbered(kinesis, "orders")
        assert all(found.get(number) == it.sequence_number for number, it in early.items())
        key, producer.rate = old.access()[1:], 200
        time.sleep(LOSS_SECONDS_MAX + 5)
        lost_at = time.monotonic()
        # No last upload: from here on, nothing of the old installation reaches the bucket.
        site.proxy.fault = lambda _: Fault.FAIL
        time.sleep(2)
        site.cluster.kubectl("delete", "namespace", "bucket-old", "--timeout=180s")
    site.proxy.fault = lambda _: None

    manifests = site.prepare("bucket-new")
    manifests.apply("DataStream", "orders", ORDERS)
    started = time.monotonic()
    installed = site.install("bucket-new", encryption, site.values(**RESTORE))
    new = WithKey(site.cluster, "bucket-new", installed.helm)
    new.key = key
    run(new, RESTORED, site.folder)
    kinesis = new.kinesis()
    after = kinesis.put_record(StreamName="orders", PartitionKey="a", Data=b"-1:")
    print(f"first put {time.monotonic() - started:.0f} s after the start of the installation")

    restored = numbered(kinesis, "orders")
    missing = [it.at for number, it in producer.acknowledged.items() if restored.get(number) != it.sequence_number]
    print(f"{len(restored)} records restored, {lost_at - min(missing):.1f} s lost")
    assert lost_at - min(missing) <= LOSS_SECONDS_MAX
    assert restored[-1] == int(after["SequenceNumber"]) > max(it.sequence_number for it in producer.acknowledged.values())
    assert len(k.open_shards(kinesis, "orders")) == 3
    assert new.client("dynamodb").get_item(**LEASE)["Item"]["checkpoint"] == {"S": "17"}
    assert (
        kinesis.describe_stream_consumer(ConsumerARN=consumer["ConsumerARN"])["ConsumerDescription"]["ConsumerName"] == "billing"
    )
    check_queues_continue(new, queues)
    kinesis.put_record(StreamName="source", PartitionKey="a", Data=b"after")
    new.until("the pipe continues", lambda: b"after" in texts(kinesis, "copy"), 120)
    assert texts(kinesis, "copy") == [b"before", b"after"]
    new.until("all shards have their replicas", lambda: new.condition("orders", "Degraded").get("status") == "False", 180)
    assert numbered(kinesis, "orders") == restored
    run(new, FIRST_POINT, site.folder)

    # The backup of the restored cluster, on a single server.
    site.anabranch("backup", "now", BUCKET["url"])
    data = site.folder / "drill"
    site.anabranch("restore", BUCKET["url"], "--data-dir", data, "--recovery-key", site.folder / "recovery-key", "--read-only")
    flags = ("--object-store", BUCKET["url"], "--credentials", str(data / "credentials.yaml"))
    with Server(*flags, data_dir=data, anonymous=False, env=site.minio.env()) as server:
        assert numbered(k.client(server, access_key=key[0], secret_key=key[1]), "orders") == restored
