"""What a story does with an installed Anabranch: manifests in, an AWS SDK on the Service, and load that remembers."""

from __future__ import annotations

import base64
import json
import os
import subprocess
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from cluster import binaries
from harness.cluster import Cluster
from harness.kinesis import patiently
from harness.server import binary
from image import anabranch as image

CHART = image.ROOT / "charts" / "anabranch"
#: An operator that leads looks at every disk within this time.
OPERATOR_LOOK_SECONDS = 10
#: Nobody waits for a minute here until a pool is quiet, or for ten until a pod is given up.
SHORT_WAITS = ("--set", "placement.rebalanceAfterSeconds=5,placement.replaceAfterSeconds=10")
#: The arguments of Helm's that an installation starts from. For the chart's own defaults, pass `base=()`.
LIGHT = ("--values", str(Path(__file__).with_name("light-values.yaml")), *SHORT_WAITS)


def target_dir() -> Path:
    cache = Path(os.environ.get("ANABRANCH_CACHE") or Path.home() / ".cache" / "anabranch")
    return Path(os.environ.get("CARGO_TARGET_DIR") or cache / "target")


@dataclass
class Installation:
    cluster: Cluster
    namespace: str
    helm: list[str]
    #: The certificate that clients trust, if the gateways accept only TLS.
    ca: Path | None = None
    read_timeout_seconds: float = 20
    _objects: list[str] = field(default_factory=list)
    _pools: list[str] = field(default_factory=list)

    def kubectl(self, *arguments: object, **options: object) -> str:
        return self.cluster.kubectl(*arguments, "--namespace", self.namespace, **options)

    def get(self, *arguments: object) -> dict:
        return self.cluster.kubectl.get(*arguments, "--namespace", self.namespace)

    def apply(self, kind: str, name: str, spec: dict) -> None:
        document = {"apiVersion": "anabranch.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        self.cluster.kubectl.apply(json.dumps(document), "--namespace", self.namespace)

    def stream(self, name: str, shards: int, **more: object) -> None:
        """A stream that is Ready, until the story ends."""
        self._objects.append(f"datastream/{name}")
        self.apply("DataStream", name, {"shards": shards, "replication": {"factor": 1}, **more})
        self.kubectl("wait", "--for=condition=Ready", "--timeout=90s", f"datastream/{name}")

    def until_gateways_know(self, stream: str, shards: int) -> None:
        """Until each reachable gateway sees the stream at rest with so many open shards.

        A gateway collects the events of its watch for up to half a second, so kubectl can see a status earlier.
        """

        def knows(address: str) -> bool:
            kinesis = self.kinesis(f"http://{address}:4567", attempts=1)
            try:
                summary = kinesis.describe_stream_summary(StreamName=stream)["StreamDescriptionSummary"]
            except ClientError:
                return False
            except BotoCoreError:
                # A story may have stopped this gateway, or cut it off.
                return True
            return (summary["StreamStatus"], summary["OpenShardCount"]) == ("ACTIVE", shards)

        def all_know() -> bool:
            return all(knows(address) for pod in self.gateways() if (address := pod["status"].get("podIP")))

        self.until(f"the gateways know {stream}", all_know)

    def keep_stream(self, name: str) -> None:
        """For a later story."""
        self._objects.remove(f"datastream/{name}")

    def pool(self, name: str, spec: dict) -> None:
        """A pool whose first pods are ready, until a story ends after which no stream uses it."""
        self.apply("ShardPool", name, spec)
        self.until("the pool is known", lambda: self.pool_condition(name, "Ready"))
        self._pools.append(name)
        self.until_pods(name, spec.get("replicas") or spec.get("minReplicas", 1))

    def until_pods(self, pool: str, count: int, seconds: float = 180) -> None:
        self.until(f"{pool} has {count} ready pods", lambda: self.has_pods(pool, count), seconds)

    def has_pods(self, pool: str, count: int) -> bool:
        """Whether the pool has exactly so many pods, and the operator has seen that they are ready."""
        return len(self.shard_pods(pool)) == self.get("shardpool", pool).get("status", {}).get("readyPods") == count

    def shard_pods(self, pool: str) -> list[dict]:
        return self.get("pods", "--selector", f"anabranch.dev/pool={pool}")["items"]

    def zones(self, pool: str) -> dict[str, str]:
        """The zone of each pod that has a node."""
        zones = self.cluster.zones()
        return {pod["metadata"]["name"]: zones[node] for pod in self.shard_pods(pool) if (node := pod["spec"].get("nodeName"))}

    def patch(self, kind: str, name: str, spec: dict) -> None:
        self.kubectl("patch", kind, name, "--type=merge", "--patch", json.dumps({"spec": spec}))

    def pipe(self, name: str, spec: dict) -> None:
        """A pipe, until the story ends."""
        self._objects.append(f"pipe/{name}")
        self.apply("Pipe", name, spec)

    def remove_objects(self) -> None:
        """Those of one story, so that their pods do not take processor time from the next one."""
        if self._objects:
            self.kubectl("delete", "--wait=false", "--ignore-not-found", *dict.fromkeys(self._objects))
            self._objects.clear()
        for name in self._pools.copy():
            if not self.get("shardpool", name)["status"].get("streams"):
                self.kubectl("delete", "--wait=false", "shardpool", name)
                self._pools.remove(name)

    def run_helm(self, command: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        """On the release, until it is done. With `--wait=legacy`, Helm 4 does not wait for the pool."""
        whole = [*self.helm, command, "anabranch", "--wait", "--timeout=5m", *arguments]
        return subprocess.run(whole, capture_output=True, text=True)

    def upgrade(self, *values: str) -> None:
        """To other values, the rest as it was."""
        done = self.try_upgrade(*values)
        assert done.returncode == 0, done.stderr

    def try_upgrade(self, *values: str) -> subprocess.CompletedProcess[str]:
        settings = [part for value in values for part in ("--set", value)]
        return self.run_helm("upgrade", str(CHART), "--reuse-values", *settings)

    def gateways(self) -> list[dict]:
        """The gateways' pods; without those that are on their way out, which drain for some seconds and are not started again."""
        pods = self.get("pods", "--selector", "app.kubernetes.io/component=gateway")["items"]
        return [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]

    def stream_of_tables(self) -> str:
        """The name of the DataStream that replicates the lease tables. Queues have an internal stream of their own."""
        internal = self.get("datastreams", "--selector", "anabranch.dev/internal")["items"]
        (stream,) = (it for it in internal if it["spec"]["streamName"] == "anabranch.internal.tables")
        return stream["metadata"]["name"]

    def condition(self, stream: str, kind: str) -> dict:
        return _condition(self.get("datastream", stream), kind)

    def pool_condition(self, pool: str, kind: str) -> dict:
        return _condition(self.get("shardpool", pool), kind)

    def ready_gateways(self) -> set[str]:
        """Those to which the Service sends requests."""
        slices = self.get("endpointslices", "--selector", "kubernetes.io/service-name=anabranch")["items"]
        endpoints = [endpoint for it in slices for endpoint in it["endpoints"] or []]
        return {endpoint["targetRef"]["name"] for endpoint in endpoints if endpoint["conditions"]["ready"]}

    def both_gateways_answer(self) -> bool:
        """Whether two gateways are behind the Service, so that one of them may go."""
        ready = self.ready_gateways()
        return ready == {pod["metadata"]["name"] for pod in self.gateways()} and len(ready) == 2

    def has_shards(self, stream: str, count: int) -> bool:
        """Whether the stream is at rest with so many open shards."""
        status = self.get("datastream", stream).get("status", {})
        return status.get("phase") == "Active" and status.get("shards", {}).get("open") == count

    def until_rolled_out(self, pool: str, seconds: float = 240) -> None:
        """Until all pods of the pool are ready, with the template that its StatefulSet has now."""

        def is_rolled_out() -> bool:
            (found,) = self.get("statefulsets", "--selector", f"anabranch.dev/pool={pool}")["items"] or [{}]
            status, replicas = found["status"], found["spec"]["replicas"]
            is_observed = status["observedGeneration"] == found["metadata"]["generation"]
            return is_observed and all(status.get(it, 0) == replicas for it in ("replicas", "updatedReplicas", "readyReplicas"))

        self.until(f"the pods of {pool} are rolled out", is_rolled_out, seconds)

    def until(self, what: str, question, seconds: float = 60) -> object:
        return self.cluster.kubectl.until(what, question, seconds)

    def kinesis(self, endpoint: str | None = None, attempts: int | None = None):
        return self.client("kinesis", endpoint, attempts)

    def access(self) -> tuple[str, str, str]:
        """The URL of the Service, the access key ID and the secret key."""
        secret = self.get("secret", "anabranch-credentials")["data"]
        address = self.get("service", "anabranch")["spec"]["clusterIP"]
        access_key, secret_key = (base64.b64decode(secret[name]).decode() for name in ("accessKeyId", "secretAccessKey"))
        scheme = "https" if self.ca else "http"
        return f"{scheme}://{address}", access_key, secret_key

    def client(self, service: str, endpoint: str | None = None, attempts: int | None = None, config: Config | None = None):
        """An unmodified SDK, with its default retries, at the Service's address unless told otherwise."""
        url, access_key, secret_key = self.access()
        retries = {"total_max_attempts": attempts} if attempts else None
        return boto3.client(
            service,
            endpoint_url=endpoint or url,
            region_name="us-east-1",
            aws_access_key_id=access_key,
            aws_secret_access_key=secret_key,
            verify=str(self.ca) if self.ca else None,
            config=Config(read_timeout=self.read_timeout_seconds, connect_timeout=2, retries=retries).merge(config or Config()),
        )

    def until_the_operator_looked(self) -> None:
        """What an operator says of the disks after this was found out after this was called."""

        def renewed() -> str:
            return self.get("lease", "anabranch-operator")["spec"]["renewTime"]

        before = renewed()
        self.until("an operator leads", lambda: renewed() != before, 90)
        time.sleep(OPERATOR_LOOK_SECONDS)

    def records(self, stream: str, url: str | None = None) -> dict[str, list[tuple[int, str]]]:
        """Everything in the stream, parents before children: for each partition key its records in the order of reading."""
        kinesis = self.kinesis(url)
        found: dict[str, list[tuple[int, str]]] = {}
        pages = [kinesis.list_shards(StreamName=stream)]
        while token := pages[-1].get("NextToken"):
            pages.append(kinesis.list_shards(NextToken=token))
        shards = [shard for page in pages for shard in page["Shards"]]
        for shard in sorted(shards, key=lambda shard: shard["ShardId"]):
            where = {"StreamName": stream, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
            iterator = kinesis.get_shard_iterator(**where)["ShardIterator"]
            while iterator:
                answer = patiently(kinesis.get_records, ShardIterator=iterator)
                for record in answer["Records"]:
                    entry = (int(record["SequenceNumber"]), record["Data"].decode())
                    found.setdefault(record["PartitionKey"], []).append(entry)
                iterator = answer.get("NextShardIterator")
                if not answer["Records"] and answer["MillisBehindLatest"] == 0:
                    break
        return found


def _condition(resource: dict, kind: str) -> dict:
    return next((it for it in resource.get("status", {}).get("conditions", []) if it["type"] == kind), {})


def process_of(pod: str) -> int | None:
    """The shard pod's process, where the cluster is on this machine."""
    return process_with(f"--pod-name={pod}")


def process_with(argument: str) -> int | None:
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if argument.encode() in (process / "cmdline").read_bytes().split(b"\0"):
                return int(process.name)
        except OSError:
            continue
    return None


def load_image(cluster: Cluster) -> None:
    cluster.load_image("anabranch", lambda file: image.build(file, Path(binary()).parent))


def install(cluster: Cluster, namespace: str, *more: str, base: tuple[str, ...] = LIGHT) -> Installation:
    """As a user does it: the image, then the chart, with more arguments of Helm's."""
    load_image(cluster)
    make_namespace(cluster, namespace)
    return release_with_kinds(cluster, namespace, *more, base=base)


def release_with_kinds(cluster: Cluster, namespace: str, *more: str, base: tuple[str, ...] = LIGHT) -> Installation:
    """A release that may be the first of the cluster."""
    # The first installation defines the kinds. Helm would not wait for those of another one.
    with cluster.once("kinds") as is_first:
        defines_kinds = is_first
    if not defines_kinds:
        cluster.kubectl.until_established("--filename", CHART / "crds")
    return release(cluster, namespace, *more, base=base)


def make_namespace(cluster: Cluster, name: str) -> None:
    cluster.kubectl("create", "namespace", name)
    cluster.kubectl("label", "namespace", name, "pod-security.kubernetes.io/enforce=restricted")


def release(
    cluster: Cluster, namespace: str, *more: str, base: tuple[str, ...] = LIGHT, chart: Path = CHART, helm_major: int = 4
) -> Installation:
    """The chart in one namespace, with more arguments of Helm's."""
    helm = [str(binaries.helm(helm_major)), "--kubeconfig", str(cluster.kubectl.kubeconfig), "--namespace", namespace]
    # A cluster that was given has the image from a registry of its own: a file of values says which.
    file = os.environ.get("ANABRANCH_E2E_VALUES")
    values = ["--values", file] if file else ["--set", "image.pullPolicy=Never"]
    installation = Installation(cluster, namespace, helm)
    done = installation.run_helm("install", str(chart), *base, *values, *more)
    assert done.returncode == 0, done.stderr
    return installation


@dataclass
class Load:
    """Producers on one stream, each with partition keys of its own and a counter in the data, until told to stop."""

    installation: Installation
    stream: str
    producers: int = 4
    # How often a producer's SDK tries a call; None for its default.
    attempts: int | None = None
    acknowledged: dict[str, list[tuple[int, str]]] = field(default_factory=dict)
    failures: list[Exception] = field(default_factory=list)
    # Of each put, in the order of their ends.
    seconds: list[float] = field(default_factory=list)
    # Between the puts of a producer. It leaves CPU time to the stories beside this one.
    pause_seconds: float = 0.05

    def __enter__(self) -> Load:
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._produce, args=(number,)) for number in range(self.producers)]
        for thread in self._threads:
            thread.start()
        self.installation.until("the producers have begun", lambda: len(self.acknowledged) == self.producers)
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()

    @property
    def slowest_seconds(self) -> float:
        return max(self.seconds, default=0)

    def _produce(self, number: int) -> None:
        kinesis = self.installation.kinesis(attempts=self.attempts)
        key = f"producer-{number}"
        count = 0
        while not self._stop.is_set():
            data = f"{key}:{count}"
            began = time.monotonic()
            try:
                answer = kinesis.put_record(StreamName=self.stream, PartitionKey=key, Data=data)
            except Exception as error:  # noqa: BLE001  whatever it is, the story is about it
                self.failures.append(error)
                continue
            finally:
                self.seconds.append(time.monotonic() - began)
            self.acknowledged.setdefault(key, []).append((int(answer["SequenceNumber"]), data))
            count += 1
            time.sleep(self.pause_seconds)

    def check(self) -> None:
        """No put failed, and every acknowledged record is there, under its number and in its order. One that an SDK repeated
        after a lost answer may be there twice, as on AWS, but never under the acknowledged number."""
        assert not self.failures, self.failures[:3]
        found = self.installation.records(self.stream)
        for key, acknowledged in self.acknowledged.items():
            there = found.get(key, [])
            numbers = [number for number, _ in there]
            assert numbers == sorted(set(numbers)), f"{key}: numbers do not grow"
            assert set(acknowledged) <= set(there), f"{key}: lost {sorted(set(acknowledged) - set(there))[:3]}"
            assert len(there) - len(acknowledged) <= 5, f"{key}: {len(there)} records of {len(acknowledged)} puts"


@dataclass
class LightLoad(Load):
    """For a story that takes minutes, most of which it waits for pods."""

    pause_seconds: float = 0.25
