"""The operator reads the same load from Prometheus, VictoriaMetrics and the pods, and says when a source fails.

Two namespaces have pods and a stream of the same names. The streams are in dry-run mode, so their shards stay as they are.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import signal
import time
import urllib.request
from collections.abc import Iterator

import pytest

from dashboards.installation import ApiServer, Installation
from dashboards.prometheus import Prometheus, VictoriaMetrics
from harness import kinesis as k
from harness.traffic import Producer, spread

STREAM = "orders"
#: Records per second that a shard accepts.
LIMIT = 100
#: In shards.
LOAD, OTHER_LOAD = 3.0, 0.5
#: Longer than the operator tolerates a gap in Prometheus.
TOLERANCE_SECONDS = 35
LOAD_SHARDS = "anabranch_autoscaler_load_shards"
FAILURES = "anabranch_autoscaler_prometheus_failures_total"
POD_QUERIES = "anabranch_autoscaler_pod_queries_total"
UNMEASURED = "anabranch_autoscaler_unmeasured_shards"
CARRY_OUT = json.dumps({"spec": {"autoscaling": {"dryRun": False}}})


def create_stream(installation: Installation, name: str) -> None:
    spec = {
        "shards": 1,
        "pool": "shared",
        "replication": {"factor": len(installation.pods)},
        "shardLimits": {"writeRecordsPerSecond": LIMIT},
        "autoscaling": {"minShards": 1, "maxShards": 16, "dryRun": True},
    }
    stream = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": {"name": name}, "spec": spec}
    installation.apply(json.dumps(stream))
    installation.wait_ready(f"datastream/{name}")


@contextlib.contextmanager
def under_load(api: ApiServer, namespace: str, pods: int, shards: float) -> Iterator[Installation]:
    installation = Installation(api, namespace, pods)
    installation.start("")
    create_stream(installation, STREAM)
    with Producer(k.client(installation), STREAM, shards * LIMIT, keys=spread()):
        yield installation


@pytest.fixture(scope="module")
def api() -> Iterator[ApiServer]:
    with ApiServer() as running:
        yield running


@pytest.fixture(scope="module")
def shop(api: ApiServer) -> Iterator[Installation]:
    with under_load(api, "shop", 3, LOAD) as installation:
        yield installation


@pytest.fixture(scope="module")
def other(api: ApiServer) -> Iterator[Installation]:
    with under_load(api, "other", 1, OTHER_LOAD) as installation:
        yield installation


def job(*installations: Installation, name: str = "pods", interval: str | None = "5s", without: str = "") -> dict:
    """It adds no label that tells namespaces or pods apart, except the address."""
    ports = [it.admin_ports[pod] for it in installations for pod in it.pods if pod != without]
    timing = {"scrape_interval": interval, "scrape_timeout": interval} if interval else {}
    return {"job_name": name, **timing, "static_configs": [{"targets": [f"127.0.0.1:{port}" for port in ports]}]}


def status(installation: Installation, stream: str = STREAM) -> dict:
    return installation.kubectl.get("datastream", stream, f"--namespace={installation.namespace}")["status"]


def condition(installation: Installation, stream: str = STREAM) -> tuple[str, str]:
    (found,) = (it for it in status(installation, stream)["conditions"] if it["type"] == "MetricsAvailable")
    return found["status"], found["message"]


def leader(installation: Installation, stream: str = STREAM) -> str | None:
    selector = ("--selector", f"anabranch.dev/stream={stream}", f"--namespace={installation.namespace}")
    return installation.kubectl.get("shards", *selector)["items"][0]["status"].get("leader")


def metric(installation: Installation, name: str, stream: str | None = None) -> float | None:
    """Of the running operator. The status could be that of an earlier one."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{installation.admin_ports['operator']}/metrics", timeout=10) as response:
            text = response.read().decode()
    except OSError:
        return None
    labels = f'stream="{stream}"' if stream else ""
    found = re.search(rf"^{name}\{{.*{labels}.*\}} (\S+)$", text, re.MULTILINE)
    return float(found[1]) if found else None


def wait_for_load(installation: Installation, shards: float) -> None:
    def is_near() -> bool:
        return metric(installation, LOAD_SHARDS, STREAM) == pytest.approx(shards, rel=0.15)

    installation.kubectl.until(f"a load of {shards} shards in {installation.namespace}", is_near, 60)


def wait_for_condition(installation: Installation, expected: str, text: str, stream: str = STREAM) -> None:
    def is_expected() -> bool:
        found, message = condition(installation, stream)
        return found == expected and text in message

    try:
        installation.kubectl.until(f"MetricsAvailable is {expected}: {text}", is_expected, 90)
    finally:
        print(condition(installation, stream))


def wait_for_scrapes(server: Prometheus, targets: int) -> None:
    k.eventually(lambda: len(server.query("anabranch_shard_load_reports")) == targets, seconds=120, what="all scrapes")


def wait_until_no_pod_is_asked(installation: Installation) -> None:
    def is_unchanged() -> bool:
        before = metric(installation, POD_QUERIES)
        time.sleep(12)
        return before is not None and metric(installation, POD_QUERIES) == before

    k.eventually(is_unchanged, what="12 s in which Prometheus is the only source")


def assert_stays_available(installation: Installation) -> None:
    time.sleep(TOLERANCE_SECONDS)
    assert condition(installation)[0] == "True", condition(installation)
    assert metric(installation, FAILURES) == 0


def test_without_prometheus_the_pods_are_the_source_and_nothing_is_wrong(shop: Installation) -> None:
    shop.start_operator("")
    wait_for_load(shop, LOAD)
    wait_for_condition(shop, "True", "no Prometheus is configured")
    assert metric(shop, FAILURES) == 0
    assert metric(shop, UNMEASURED, STREAM) == 0


def test_namespaces_and_duplicate_jobs_do_not_mix(shop: Installation, other: Installation, tmp_path) -> None:
    with Prometheus(tmp_path) as prometheus:
        prometheus.start({"scrape_configs": [job(shop, other), job(shop, other, name="again", interval="3s")]})
        wait_for_scrapes(prometheus, 8)
        for installation in (shop, other):
            installation.start_operator(prometheus.url)
        for installation, load in ((shop, LOAD), (other, OTHER_LOAD)):
            wait_until_no_pod_is_asked(installation)
            wait_for_load(installation, load)
            wait_for_condition(installation, "True", "Prometheus and")
            assert metric(installation, FAILURES) == 0


@pytest.mark.parametrize(("kind", "interval"), [(Prometheus, None), (VictoriaMetrics, "5s")], ids=["one minute", "victoria"])
def test_old_samples_are_no_failure(shop: Installation, other: Installation, kind, interval, tmp_path) -> None:
    """Prometheus scrapes once a minute by default, and VictoriaMetrics hides the last 30 s."""
    with kind(tmp_path) as server:
        server.start({"scrape_configs": [job(shop, other, interval=interval)]})
        wait_for_scrapes(server, 4)
        shop.start_operator(server.url)
        wait_for_load(shop, LOAD)
        assert_stays_available(shop)
        with Producer(k.client(shop), STREAM, LOAD * LIMIT, keys=spread(), size=17):
            # Sooner than the samples could show it.
            shop.kubectl.until("the load rises", lambda: metric(shop, LOAD_SHARDS, STREAM) > 1.3 * LOAD, 28)
        assert metric(shop, FAILURES) == 0


def test_victoria_metrics_is_the_only_source_without_its_latency_offset(shop: Installation, tmp_path) -> None:
    with VictoriaMetrics(tmp_path) as server:
        server.start({"scrape_configs": [job(shop)]}, "-search.latencyOffset=2s")
        wait_for_scrapes(server, 3)
        shop.start_operator(f"{server.url}/?extra_label=job=pods")
        wait_until_no_pod_is_asked(shop)
        wait_for_load(shop, LOAD)
        # The parameters of the URL reach the server.
        shop.start_operator(f"{server.url}/?extra_label=job=none")
        wait_for_condition(shop, "False", "no series anabranch_shard_load_reports")


@pytest.mark.parametrize("fault", ["empty", "unscraped leader", "dropped metric", "down"])
def test_what_prometheus_lacks_comes_from_the_pods_and_is_reported(shop: Installation, fault: str, tmp_path) -> None:
    shop.start_operator("")
    wait_for_condition(shop, "True", "no Prometheus is configured")
    pod = leader(shop)
    drop = {"source_labels": ["__name__"], "regex": "anabranch_shard_load", "action": "drop"}
    jobs, text = {
        "empty": ([], "no series anabranch_shard_load_reports of pod"),
        "unscraped leader": ([job(shop, without=pod)], f"no series anabranch_shard_load_reports of pod {pod}"),
        "dropped metric": ([{**job(shop), "metric_relabel_configs": [drop]}], f"series anabranch_shard_load of pod {pod}"),
        "down": (None, "the query of Prometheus fails"),
    }[fault]
    with Prometheus(tmp_path) as prometheus:
        if jobs is not None:
            prometheus.start({"scrape_configs": jobs})
        shop.start_operator(prometheus.url)
        wait_for_load(shop, LOAD)
        wait_for_condition(shop, "False", text)
        assert metric(shop, FAILURES) > 0
        assert metric(shop, UNMEASURED, STREAM) == 0


def test_the_load_is_followed_to_a_new_leader_and_an_idle_shard_is_unknown_meanwhile(shop: Installation, tmp_path) -> None:
    """The last test, because it ends the dry run."""
    create_stream(shop, "idle")
    with Prometheus(tmp_path) as prometheus:
        prometheus.start({"scrape_configs": [job(shop)]})
        wait_for_scrapes(prometheus, 3)
        shop.start_operator(prometheus.url)
        wait_for_load(shop, LOAD)
        pod = leader(shop)
        os.kill(shop.pid(pod), signal.SIGSTOP)
        try:
            wait_for_condition(shop, "False", f"pod {pod} does not respond", "idle")
            assert metric(shop, UNMEASURED, "idle") == 1
            shop.kubectl.until("the status names another leader", lambda: leader(shop) not in (None, pod))
            with Producer(k.client(shop), STREAM, LOAD * LIMIT, keys=spread(), size=17):
                wait_for_load(shop, 2 * LOAD)
            assert condition(shop)[0] == "True", condition(shop)
            assert metric(shop, FAILURES) == 0
            # A silent pod does not keep a stream from being split where its load is.
            shop.kubectl("patch", "datastream", STREAM, "--namespace=shop", "--type=merge", "--patch", CARRY_OUT)
            shop.kubectl.until("a reshard starts", lambda: metric(shop, "anabranch_autoscaler_reshards_total", STREAM))
        finally:
            shop.kill(pod)
            shop.start_pod(pod)
        wait_for_condition(shop, "True", "Prometheus and", "idle")
        shop.kubectl.until("the stream is split", lambda: status(shop)["shards"]["open"] >= LOAD)
        wait_for_load(shop, LOAD)
