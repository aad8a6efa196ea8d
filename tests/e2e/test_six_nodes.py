"""The production values on six nodes fail no put on a new connection, and lose and reorder no record.

Producers and a KCL application in each zone use the Service. One node of each zone loses power, a zone is cordoned while a pod
of another restarts, and the bucket hangs after a move. With `-s`, the story prints the puts of each step.
"""

from __future__ import annotations

import base64
import collections
import contextlib
import http.client
import os
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from cluster import network
from cluster.kubectl import KubectlError
from cluster.lifecycle import node_status
from cluster.provisioner import Api
from cluster.state import Node
from e2e.gateway_load import create_table
from e2e.installation import Installation
from e2e.node_loss import operators_node
from e2e.production import install_production
from e2e.put_log import PutLog, TimedPut, summary
from e2e.reader import Reader
from e2e.three_pods import counter_of
from e2e.zone_clients import Connection, ZoneClients, stream_of
from harness.bucket_proxy import BucketProxy, Request
from harness.buckets import ACCESS_KEY, SECRET_KEY, S3Server
from harness.cluster import Cluster
from harness.history import History
from harness.server import REGION
from harness.waiting import eventually

pytestmark = [pytest.mark.nightly, pytest.mark.every_night, pytest.mark.exclusive, pytest.mark.timeout(1500)]

NODES = 6
POOL = "shared"
#: Six gateways, six shard pods and two operators.
PODS = 14
SHARDS = 2
UNLIMITED = {name: "Unlimited" for name in ("readCallsPerSecond", "readBytesPerSecond", "writeBytesPerSecond")}

#: Kubernetes notices the loss of a node after 50 s, and the test cluster 12 s after the last renewal of the node's Lease.
RENEWAL_SECONDS = 38
#: Only the first node stays off until Kubernetes notices. The others return earlier, but after the last attempt of a put.
SHORT_OUTAGE_SECONDS = 20
POLL_SECONDS = 0.25

#: The stream with one shard whose replica moves. Its records fill a chunk of 8 MiB, also after compression.
ARCHIVE = "archive"
ARCHIVE_RECORDS = 26
ARCHIVE_RANDOM_BYTES = 375_000
#: A new replica leaves a chunk in the bucket if its records are two minutes old.
CHUNK_AGE_SECONDS = 130
HANG_SECONDS_MIN = 15


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest) -> Cluster:
    if os.environ.get("KUBECONFIG") or any(item.path != request.path for item in request.session.items):
        pytest.skip("this story needs a cluster of its own: make test PART=six-nodes")
    return Cluster.made(NODES)


@pytest.fixture(autouse=True)
def whole_again() -> None:
    """This story has an installation of its own, which ends with its cluster."""


@pytest.fixture
def bucket(cluster: Cluster, minio: S3Server) -> Iterator[BucketProxy]:
    with BucketProxy(minio.endpoint, host=cluster.state.addresses.host_end) as proxy:
        yield proxy


@pytest.fixture
def production(cluster: Cluster, minio: S3Server, bucket: BucketProxy, tmp_path: Path) -> Installation:
    def create_secrets(pending: Installation) -> None:
        keys = (f"--from-literal=accessKeyId={ACCESS_KEY}", f"--from-literal=secretAccessKey={SECRET_KEY}")
        pending.kubectl("create", "secret", "generic", "bucket-keys", *keys)

    store = {"url": minio.url("six-nodes"), "endpoint": bucket.endpoint, "region": REGION, "credentialsSecretName": "bucket-keys"}
    values = [f"objectStore.{name}={value}" for name, value in store.items()]
    values += [f"pool.minReplicas={NODES}", f"pool.maxReplicas={NODES}"]
    return install_production(cluster, "anabranch", tmp_path, *values, shard_pods=NODES, create_secrets=create_secrets)


def say(text: str) -> None:
    """With the time in UTC, as the logs of the cluster have it."""
    print(f"{clock(time.monotonic())} {text}", flush=True)


def clock(monotonic: float) -> str:
    moment = time.time() - time.monotonic() + monotonic
    return f"{time.strftime('%H:%M:%S', time.gmtime(moment))}.{int(moment % 1 * 10)}"


def pods_of(installation: Installation) -> list[dict]:
    return installation.get("pods", "--selector", "app.kubernetes.io/component in (gateway,shard,operator)")["items"]


def layout(installation: Installation) -> str:
    lines = []
    for pod in pods_of(installation):
        phase = "Terminating" if "deletionTimestamp" in pod["metadata"] else pod["status"]["phase"]
        lines.append(f"  {pod['spec'].get('nodeName')} {pod['metadata']['name']} {phase} {pod['status'].get('podIP')}")
    return "\n".join(sorted(lines))


def gateways_on(installation: Installation, node: Node) -> set[str]:
    return {pod["metadata"]["name"] for pod in installation.gateways() if pod["spec"].get("nodeName") == node.name}


def is_ready(pod: dict) -> bool:
    """Asks the pod itself, because Kubernetes keeps the status from before a loss of power that it has not noticed."""
    if "deletionTimestamp" in pod["metadata"] or not pod["status"].get("podIP"):
        return False
    container = pod["spec"]["containers"][0]
    probe = container["readinessProbe"]["httpGet"]
    port = {it.get("name"): it["containerPort"] for it in container["ports"]}.get(probe["port"], probe["port"])
    try:
        with contextlib.closing(http.client.HTTPConnection(pod["status"]["podIP"], port, timeout=2)) as connection:
            connection.request("GET", probe["path"])
            return connection.getresponse().status == 200
    except (OSError, http.client.HTTPException):
        return False


def until_whole(installation: Installation) -> None:
    def troubles() -> list[str]:
        pods = pods_of(installation)
        found = [f"{pod['metadata']['name']} is not ready" for pod in pods if not is_ready(pod)]
        if len(pods) != PODS:
            found.append(f"there are {len(pods)} pods")
        if len(ready := installation.ready_gateways()) != NODES:
            found.append(f"the Service has {sorted(ready)}")
        for stream in installation.get("datastreams")["items"]:
            conditions = {it["type"]: it for it in stream.get("status", {}).get("conditions", [])}
            for kind, status in (("Ready", "True"), ("Degraded", "False")):
                if conditions.get(kind, {}).get("status") != status:
                    found.append(f"{stream['metadata']['name']} has {kind}: {conditions.get(kind)}")
        return found

    def details() -> str:
        return "\n".join([*troubles(), layout(installation)])

    what = "all pods are ready and all streams are healthy"
    eventually(lambda: not troubles(), seconds=180, what=what, pause=1, tolerated=(KubectlError,), details=details)


def nodes_to_lose(installation: Installation) -> list[Node]:
    """One of each zone. The first has the leading operator, and the others have a gateway."""
    state = installation.cluster.state
    first = state.node(operators_node(installation))
    zones = sorted({node.zone for node in state.nodes} - {first.zone})
    return [first, *(max(state.nodes_in(zone), key=lambda node: len(gateways_on(installation, node))) for zone in zones)]


def fill_archive(installation: Installation) -> dict[int, str]:
    """Returns the records by their sequence numbers, once the bucket has a chunk of them."""
    kinesis = installation.kinesis()
    records = {}
    for _ in range(ARCHIVE_RECORDS):
        data = base64.b64encode(random.randbytes(ARCHIVE_RANDOM_BYTES)).decode()
        records[int(kinesis.put_record(StreamName=ARCHIVE, PartitionKey="k", Data=data)["SequenceNumber"])] = data
    addresses = [pod["status"]["podIP"] for pod in installation.shard_pods(POOL)]
    installation.until("a chunk is uploaded", lambda: any(counter_of(it, "anabranch_tier_uploads_total") for it in addresses), 90)
    return records


@contextlib.contextmanager
def paused_pool(installation: Installation) -> Iterator[None]:
    """The pool then leaves each replica where the story puts it."""
    installation.kubectl("annotate", "shardpool", POOL, "anabranch.dev/reconciliation-paused=true")
    try:
        installation.until("the pool is paused", lambda: installation.pool_condition(POOL, "Reconciled")["reason"] == "Paused")
        yield
    finally:
        installation.kubectl("annotate", "shardpool", POOL, "anabranch.dev/reconciliation-paused-")


def move_leading_replica(installation: Installation, shard: str) -> None:
    """To the other pod of its zone, so that the readers of that zone ask the new replica first."""
    old = installation.until(f"{shard} has a leader", lambda: installation.get("shard", shard)["status"]["leader"])
    zones = installation.zones(POOL)
    (new,) = (pod for pod, zone in zones.items() if zone == zones[old] and pod != old)
    replicas = [new if pod == old else pod for pod in installation.get("shard", shard)["spec"]["replicas"]]
    installation.patch("shard", shard, {"replicas": replicas})

    def has_moved() -> bool:
        return set(installation.get("shard", shard)["status"]["voters"]) == set(replicas)

    installation.until(f"{shard} has moved from {old} to {new} in {zones[new]}", has_moved, 120)


@contextlib.contextmanager
def hanging(bucket: BucketProxy) -> Iterator[None]:
    """The bucket accepts requests, and answers none before the end of the block."""
    is_over = threading.Event()
    held: list[Request] = []

    def hold(request: Request) -> tuple[int, str]:
        held.append(request)
        is_over.wait(600)
        return 503, "<Error><Code>ServiceUnavailable</Code></Error>"

    before, bucket.response = bucket.response, hold
    try:
        yield
        eventually(lambda: held, seconds=30, what="a request to the bucket hangs")
    finally:
        bucket.response = before
        is_over.set()
        say(f"the requests that hung: {collections.Counter(f'{it.kind} {it.key}' for it in held).most_common(12)}")


class Story:
    """A finding does not end the story, so that one run shows all of them."""

    def __init__(self, installation: Installation, zones: list[ZoneClients], log: PutLog) -> None:
        self.findings: list[str] = []
        self._installation = installation
        self._cluster = installation.cluster
        self._api = Api(installation.cluster.state.kubeconfig)
        self._zones = zones
        self._log = log
        self._connections = {producer: kind for zone in zones for producer, kind in zone.producers.items()}

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        """It ends when the installation is whole again, and each producer has stored another record."""
        say(f"--- {name}")
        began = time.monotonic()
        try:
            yield
            until_whole(self._installation)
            self._until_all_produce()
        finally:
            self._report(began)

    def lose_until_noticed(self, node: Node) -> None:
        if (leading := operators_node(self._installation)) != node.name:
            self.findings.append(f"the leading operator has moved from {node.name} to {leading} without a fault")
        with self._off(node, RENEWAL_SECONDS):
            self._cluster.wait_until_lost(node.name)

    def lose_briefly(self, node: Node) -> None:
        with self._off(node, SHORT_OUTAGE_SECONDS):
            pass

    def restart_a_pod_beside_a_cordoned_zone(self, zone: str) -> None:
        installation = self._installation
        nodes = [node.name for node in self._cluster.state.nodes_in(zone)]
        pod = next(name for name, own in installation.zones(POOL).items() if own != zone)
        old = installation.get("pod", pod)["metadata"]["uid"]

        def is_back() -> bool:
            found = installation.get("pod", pod)
            return found["metadata"]["uid"] != old and is_ready(found)

        self._cluster.kubectl("cordon", *nodes)
        try:
            installation.kubectl("delete", "pod", pod, "--wait=false")
            installation.until(f"{pod} is back while {zone} is cordoned", is_back, 120)
        except AssertionError as error:
            self.findings.append(f"{error}\n{installation.kubectl('get', 'pod', pod, '--output=jsonpath={.status.conditions}')}")
        finally:
            self._cluster.kubectl("uncordon", *nodes)

    def read_archive_in_each_zone(self, records: dict[int, str]) -> None:
        clients = [zone.client() for zone in self._zones]
        with ThreadPoolExecutor(len(clients)) as threads:
            list(threads.map(self._read_archive, self._zones, clients, [records] * len(clients)))

    def judge_puts(self) -> None:
        """A put that a producer sends into its old connection to a lost node may fail. No other may."""
        failed = [put for put in self._log.puts if put.error]
        excused = [put for put in failed if self._is_kept(put) and self._log.was_connected_to_lost_node(put)]
        if wrong := [self._describe(put) for put in failed if put not in excused]:
            self.findings.append("\n".join([f"{len(wrong)} puts failed:", *wrong[:20]]))
        say("--- the whole story")
        self._report(since=0)

    @contextlib.contextmanager
    def _off(self, node: Node, unnoticed_seconds: float) -> Iterator[None]:
        """The block begins when the node has been off for this long, and Kubernetes still takes it for ready."""
        gateways = lost = gateways_on(self._installation, node)
        say(f"the pods before the loss:\n{layout(self._installation)}")
        try:
            with self._log.outage(self._cluster.state, node.name):
                lost_at = time.monotonic()
                say(f"{node.name} loses power, with {sorted(gateways)}")
                self._cluster.kill_node(node.name)
                while (seconds := time.monotonic() - lost_at) < unnoticed_seconds:
                    self._renew_lease(node)
                    if gateways and not gateways & self._installation.ready_gateways():
                        say(f"{sorted(gateways)} left the Service {seconds:.1f} s after the loss")
                        gateways = set()
                    time.sleep(POLL_SECONDS if gateways else 1)
                if gateways:
                    self.findings.append(f"{sorted(gateways)} stayed in the Service for {unnoticed_seconds} s without power")
                events = self._installation.get("events", "--field-selector=reason=GatewayLost")["items"]
                if unreported := lost - {event["involvedObject"]["name"] for event in events}:
                    self.findings.append(f"no event reports the deletion of {sorted(unreported)}")
                if node_status(self._cluster.kubectl, node.name) != "True":
                    self.findings.append(f"the test cluster has noticed the loss of {node.name} too early")
                yield
                say(f"the pods after {time.monotonic() - lost_at:.0f} s without {node.name}:\n{layout(self._installation)}")
        finally:
            self._cluster.start_node(node.name)
        self._cluster.wait_until_ready(node.name)

    def _renew_lease(self, node: Node) -> None:
        path = f"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{node.name}"
        self._api.call("PATCH", path, {"spec": {"renewTime": time.strftime("%Y-%m-%dT%H:%M:%S.000000Z", time.gmtime())}})

    def _read_archive(self, zone: ZoneClients, kinesis, records: dict[int, str]) -> None:
        zone.enter()
        history = History()
        reader = Reader(zone.node.zone, kinesis, ARCHIVE, history)
        began = time.monotonic()

        def got() -> list[tuple[int, str]]:
            """Without the second copy of a put that the SDK has repeated."""
            return [record for read in history.reads for record in read.records if record[0] in records]

        try:
            eventually(lambda: reader.poll() or len(got()) >= len(records), what="the reader is at the end", pause=0.5)
        except (AssertionError, BotoCoreError, ClientError) as error:
            self.findings.append(f"a read of {ARCHIVE} in {zone.node.zone} failed while the bucket hung: {error}")
        result = f"{zone.node.zone} has read {len(got())} of {len(records)} records in {time.monotonic() - began:.1f} s"
        say(result)
        if got() != list(records.items()):
            self.findings.append(f"{result}, and they are not those of the puts")

    def _until_all_produce(self) -> None:
        since = time.monotonic()

        def silent() -> set[str]:
            stored = [put for put in list(self._log.puts) if put.began > since and not put.error]
            return self._connections.keys() - {put.producer for put in stored}

        eventually(lambda: not silent(), what="each producer stores a record", pause=0.5, details=silent)

    def _is_kept(self, put: TimedPut) -> bool:
        return self._connections[put.producer] is Connection.KEPT

    def _describe(self, put: TimedPut) -> str:
        connected = ", connected to the lost node" if self._log.was_connected_to_lost_node(put) else ""
        return f"  {clock(put.began)} {put.producer}, after {put.seconds:.1f} s{connected}: {put.error!r}"

    def _report(self, since: float) -> None:
        others = self._log.others(since)
        connected = self._log.connected_to_lost_node(since)
        say(f"on new connections: {summary([put for put in others if not self._is_kept(put)])}")
        say(f"on kept connections: {summary([put for put in others if self._is_kept(put)])}")
        say(f"connected to the lost node: {summary(connected)}")
        for put in [put for put in others + connected if put.error][:10]:
            print(self._describe(put))


def test_production_outlasts_lost_nodes_a_cordoned_zone_and_a_hanging_bucket(
    production: Installation, bucket: BucketProxy, tmp_path_factory: pytest.TempPathFactory
) -> None:
    state = production.cluster.state
    doomed = nodes_to_lose(production)
    survivors = [node for node in state.nodes if node not in doomed]
    # Otherwise the loss of the node through which the machine reaches Services would begin with a pause.
    network.route_services(state, avoid=tuple(doomed))
    streams = {**{stream_of(node.zone): SHARDS for node in survivors}, ARCHIVE: 1}
    for name, shards in streams.items():
        production.stream(name, shards, pool=POOL, replication={"factor": 3}, shardLimits=UNLIMITED)
    # The first table creates the shard of all tables.
    create_table(production.client("dynamodb"))
    log = PutLog()
    zones = [ZoneClients(production, node, log, tmp_path_factory.mktemp(node.zone)) for node in survivors]
    story = Story(production, zones, log)

    with contextlib.ExitStack() as consumers:
        consumers.callback(lambda: print(*story.findings, sep="\n"))
        archive = fill_archive(production)
        filled_at = time.monotonic()
        for zone in zones:
            consumers.enter_context(zone.consuming())
        with contextlib.ExitStack() as producers:
            with story.step("the applications start"):
                for zone in zones:
                    producers.enter_context(zone.producing())
                for zone in zones:
                    zone.until_the_kcl_reads(240)
            with story.step(f"{doomed[0].name}, the node of the leading operator, is off until Kubernetes notices"):
                story.lose_until_noticed(doomed[0])
            for node in doomed[1:]:
                with story.step(f"{node.name} is off for {SHORT_OUTAGE_SECONDS} s"):
                    story.lose_briefly(node)
            with story.step("a zone is cordoned while a pod of another restarts"):
                story.restart_a_pod_beside_a_cordoned_zone(doomed[0].zone)
            time.sleep(max(0, filled_at + CHUNK_AGE_SECONDS - time.monotonic()))
            with story.step("the bucket hangs after a move"), paused_pool(production):
                move_leading_replica(production, f"{ARCHIVE}-0")
                with hanging(bucket):
                    end = time.monotonic() + HANG_SECONDS_MIN
                    story.read_archive_in_each_zone(archive)
                    time.sleep(max(0, end - time.monotonic()))
        story.judge_puts()
        for zone in zones:
            story.findings += zone.contradictions(seconds=150)
    assert not story.findings, "\n".join(story.findings)
