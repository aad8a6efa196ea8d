"""Each alert that needs an operator fires when its condition is caused. The processes have a real API server, and no nodes."""

from __future__ import annotations

import contextlib
import json
import shutil

import pytest

from alerts.monitor import Monitor
from cluster import control_plane
from cluster.disks import Disk
from dashboards.installation import ApiServer, Installation
from dashboards.prometheus import Prometheus
from harness import kinesis as k
from harness.ports import free_port
from harness.traffic import Producer, spread
from health.test_health import PODS, create_stream, observe_stateful_set, patch_pool

#: Longer than the operator's interval between reconciles.
PAUSE_SECONDS = 7

AUTOSCALED = """
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: scaled}
spec: {shards: 1, pool: shared, replication: {factor: 3}, autoscaling: {minShards: 1, maxShards: 2}}
"""

PIPE = """
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: copier}
spec: {stream: orders, to: {stream: {name: copies}}}
"""


@pytest.fixture(scope="module")
def api():
    with ApiServer() as running:
        yield running


@pytest.fixture
def installation(api):
    """Not started yet."""
    made = Installation(api, k.unique_name("alerts"), pods=3)
    yield made
    print(made.log_tail(10))
    for name in made.admin_ports:
        made.kill(name)


def start(installation: Installation, prometheus: str = "") -> Monitor:
    installation.start(prometheus)
    create_stream(installation, "orders", 3, 3)
    kinesis = k.client(installation)
    k.eventually(
        lambda: kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"x"), tolerated=(Exception,), what="a put"
    )
    pods = {pod: f"http://127.0.0.1:{port}" for pod, port in installation.admin_ports.items()}
    return Monitor(pods, installation.namespace, PAUSE_SECONDS)


def test_prometheus_and_two_pods_are_down(installation, tmp_path):
    targets = [f"127.0.0.1:{installation.admin_ports[pod]}" for pod in PODS]
    job = {"job_name": "pods", "scrape_interval": "5s", "static_configs": [{"targets": targets}]}
    with Prometheus(tmp_path) as prometheus:
        monitor = start(installation, prometheus.start({"scrape_configs": [job]}).url)
        installation.apply(AUTOSCALED)
        installation.wait_ready("datastream/scaled")
        with monitor.raises(
            "AnabranchPrometheusUnavailable", "AnabranchLoadUnknown", "AnabranchUnderReplicated", "AnabranchNoMajority"
        ):
            prometheus.kill()
            for pod in PODS[1:]:
                installation.kill(pod)


def test_two_volumes_are_lost(installation):
    with start(installation).raises("AnabranchDataLost"):
        for pod in PODS[1:]:
            installation.kill(pod)
        for pod in PODS[1:]:
            shutil.rmtree(installation.data_directory(pod))
            installation.start_pod(pod)


def test_a_pod_cannot_connect_to_its_peers(installation):
    with start(installation).raises("AnabranchLinkBroken"):
        installation.kill(PODS[0])
        installation.start_pod(PODS[0], port_of_peers=free_port())


def test_a_disk_hangs(api, installation):
    disk = Disk(api.state, installation.namespace)
    with contextlib.ExitStack() as stack:
        stack.callback(disk.remove)
        disk.create()
        data = installation.data_directory(PODS[0])
        data.parent.mkdir()
        (disk.mount / "data").mkdir()
        data.symlink_to(disk.mount / "data")
        monitor = start(installation)
        with Producer(k.client(installation), "orders", 10, keys=spread()), monitor.raises("AnabranchUnderReplicated"):
            stack.enter_context(disk.hanging())


def test_a_paused_pool_has_two_replicas_in_one_zone(installation):
    monitor = start(installation)
    namespace = f"--namespace={installation.namespace}"

    def set_zones(*zones: str) -> None:
        patch = [{"op": "add", "path": f"/endpoints/{index}/zone", "value": zone} for index, zone in enumerate(zones)]
        installation.kubectl("patch", "endpointslice/shared-shards", "--type=json", f"--patch={json.dumps(patch)}", namespace)

    set_zones("a", "b", "c")
    patch_pool(installation, {"requiredZones": 3})
    observe_stateful_set(installation)
    with monitor.raises("AnabranchNotReconciled", "AnabranchShardsExposed"):
        installation.kubectl("annotate", "shardpool/shared", "anabranch.dev/reconciliation-paused=true", namespace)
        set_zones("a", "a", "c")


def test_the_worker_is_gone(installation):
    monitor = start(installation)
    create_stream(installation, "copies", 1, 1)
    installation.apply(PIPE)
    installation.wait_ready("pipe/copier")
    with monitor.raises("AnabranchWorkerDown"):
        installation.kill("worker")


def test_the_api_server_and_the_operator_are_gone():
    with ApiServer() as api:
        installation = Installation(api, pods=3)
        with start(installation).raises("AnabranchOperatorDown", "AnabranchWatchFailing"):
            installation.kill("operator")
            control_plane.stop_api(api.state)
