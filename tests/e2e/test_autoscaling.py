"""Stories of autoscaling: a real Prometheus scrapes the pods, an SDK puts, and shards follow.

What they measure is printed (`-rA`, or `pytest -s`) and kept in docs/internals/autoscaling-evaluation.md.
It is not asserted, since the machine is shared.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from e2e import prometheus_image
from e2e.installation import Installation, process_of
from harness.traffic import Producer
from image.anabranch import ROOT
from upgrade.consumer import Consumer

pytestmark = pytest.mark.timeout(900)

# A tenth of what a shard may take by default, so that a busy machine can offer it too.
LIMITS = {"writeBytesPerSecond": 100 << 10}
RECORD_BYTES = 1600
#: Records a second that a shard accepts.
SHARD = LIMITS["writeBytesPerSecond"] // RECORD_BYTES

PASSWORD = "let-me-ask"
# Of it, as Prometheus keeps passwords.
PASSWORD_BCRYPT = "$2b$06$Ye4enGopv/5Jor4EVas.VeGtCZojPB7L2UAs8NvOAklAyvzieTl0i"


@pytest.fixture(scope="module")
def measured(installation: Installation) -> Iterator[Installation]:
    """The installation with the chart's own Prometheus."""
    installation.cluster.load_image("prometheus", prometheus_image.build)
    installation.upgrade(*prometheus_image.VALUES)
    yield installation


def producer_of(installation: Installation, stream: str, shards: float, **options: object) -> Producer:
    """Offers what so many shards accept. It does not retry a throttled record."""
    return Producer(installation.kinesis(), stream, shards * SHARD, size=RECORD_BYTES, **options)


def autoscaling(installation: Installation, stream: str) -> dict:
    return installation.get("datastream", stream).get("status", {}).get("autoscaling", {})


def open_shards(installation: Installation, stream: str) -> int:
    return installation.get("datastream", stream)["status"]["shards"]["open"]


@pytest.mark.nightly
def test_a_stream_splits_after_its_leader_was_away(installation: Installation) -> None:
    """With the default chart, so it comes before the tests that install Prometheus."""
    unlimited = {"writeBytesPerSecond": "Unlimited", "writeRecordsPerSecond": "Unlimited"}
    installation.stream("returned", 1, replication={"factor": 3}, shardLimits=unlimited)
    kinesis = installation.kinesis()

    def leader() -> str | None:
        (shard,) = installation.get("shards", "--selector", "anabranch.dev/stream=returned")["items"]
        return shard.get("status", {}).get("leader")

    # Another pod may win the first election, but the operator returns the leadership only to the first replica.
    pod = installation.get("shard", "returned-0")["spec"]["replicas"][0]
    installation.until("the first pod leads", lambda: leader() == pod)
    process = process_of(pod)
    if process is None:
        pytest.skip("the pods' processes are on another machine")
    os.kill(process, signal.SIGSTOP)
    try:
        # Another replica counts more bytes than the limit below lets through in the rest of this test.
        for _ in range(30):
            kinesis.put_record(StreamName="returned", PartitionKey="key", Data=os.urandom(1 << 20))
        installation.until("another pod leads", lambda: leader() not in (None, pod), 45)
    finally:
        os.kill(process, signal.SIGKILL)
    installation.until("the first pod leads again", lambda: leader() == pod, 120)

    spec = {"shardLimits": LIMITS, "autoscaling": {"minShards": 1, "maxShards": 8}}
    installation.kubectl("patch", "datastream", "returned", "--type=merge", "--patch", json.dumps({"spec": spec}))
    with producer_of(installation, "returned", 4) as producer:
        installation.until("shards are split", lambda: open_shards(installation, "returned") >= 4, 120)
    assert not producer.failures, producer.failures[:3]
    # The condition is written apart from the number of shards, and names a pod that was slow in the last round.
    source = lambda: installation.condition("returned", "MetricsAvailable")["message"]  # noqa: E731
    installation.until("the source of the load is named", lambda: "no Prometheus is configured" in source())


def reshards(installation: Installation, stream: str) -> list[dict]:
    found = [it for it in installation.get("reshards")["items"] if it["spec"]["stream"] == stream]
    return sorted(found, key=lambda it: it["metadata"]["creationTimestamp"])


def until_measured(installation: Installation, stream: str) -> None:
    """Until the autoscaler has the load from Prometheus."""
    installation.until("its load is seen", lambda: float(autoscaling(installation, stream).get("load") or 0) > 0.3, 120)
    is_available = lambda: installation.condition(stream, "MetricsAvailable")["status"] == "True"  # noqa: E731
    installation.until("Prometheus has its load", is_available, 120)


@pytest.mark.nightly
def test_a_step_is_answered(measured: Installation) -> None:
    settings = {"minShards": 1, "maxShards": 32, "behavior": {"scaleDown": {"stabilizationWindowSeconds": 60}}}
    measured.stream("step", 1, replication={"factor": 3}, shardLimits=LIMITS, autoscaling=settings)
    measured.keep_stream("step")  # For the last story.
    with producer_of(measured, "step", 0.5) as producer:
        until_measured(measured, "step")
        began = time.monotonic()
        producer.rate *= 10
        measured.until("shards are split", lambda: open_shards(measured, "step") >= 5, 120)
        measured.until("nothing was throttled for 20 s", lambda: producer.seconds_without_throttling(began) > 20, 180)
    print(f"step ×10: {max(producer.throttled_at - began, 0):.1f} s to the last throttled put")
    print(*(it["spec"]["reason"] for it in reshards(measured, "step")), sep="\n")
    assert not producer.failures, producer.failures[:3]
    assert reshards(measured, "step")[0]["spec"]["reason"].startswith("WriteLoadHigh: 1 to")
    assert "split into" in autoscaling(measured, "step")["lastDecision"]
    assert "WriteLoadHigh:" in measured.kubectl("get", "events", "--field-selector", "reason=Autoscaling")


@pytest.mark.nightly
def test_the_kcl_follows_a_step(measured: Installation, tmp_path: Path) -> None:
    subprocess.run([ROOT / "tools/setup/packages.sh", "java"], check=True)
    measured.stream("read", 1, replication={"factor": 3}, shardLimits=LIMITS, autoscaling={"minShards": 1, "maxShards": 32})
    arrivals: dict[int, float] = {}

    def note_arrivals() -> int:
        now = time.monotonic()
        arrivals.update(dict.fromkeys(set(consumer.numbers()) - arrivals.keys(), now))
        return len(arrivals)

    with Consumer(measured, "read", tmp_path) as consumer:
        with producer_of(measured, "read", 0.5) as producer:
            measured.until("the KCL reads", lambda: note_arrivals() > max(0, len(producer.acknowledged) - SHARD), 240)
            until_measured(measured, "read")
            began = time.monotonic()
            producer.rate *= 10
            measured.until("shards are split", lambda: note_arrivals() and open_shards(measured, "read") >= 5, 120)
            is_calm = lambda: note_arrivals() and producer.seconds_without_throttling(began) > 20  # noqa: E731
            measured.until("nothing was throttled for 20 s", is_calm, 180)
        records = [it for it in producer.acknowledged.values() if it.at > began]
        has_all = lambda: note_arrivals() and all(it.sequence_number in arrivals for it in records)  # noqa: E731
        measured.until("the KCL has every record", has_all, 180)
    delay = max(arrivals[it.sequence_number] - it.at for it in records)
    print(f"step ×10: {producer.throttled_at - began:.1f} s to the last throttled put, the KCL at most {delay:.1f} s late")
    print(*(it["spec"]["reason"] for it in reshards(measured, "read")), sep="\n")


@pytest.mark.nightly
@pytest.mark.every_night
def test_a_full_pool_grows_for_a_window_and_an_invalid_window_is_reported(installation: Installation) -> None:
    installation.apply(
        "ShardPool", "growing", {"minReplicas": 1, "maxReplicas": 3, "shardsPerPod": 4, "storage": {"size": "1Gi"}}
    )
    installation.until("the pool is known", lambda: installation.pool_condition("growing", "Ready"))
    settings = {"minShards": 4, "maxShards": 16}
    installation.stream("planned", 4, pool="growing", shardLimits=LIMITS, autoscaling=settings)
    start = datetime.now(UTC) + timedelta(minutes=9)
    sale = {"name": "sale", "minShards": 8, "start": f"{start:%FT%R}", "end": f"{start + timedelta(hours=1):%FT%R}"}
    misspelt = {"name": "misspelt", "minShards": 12, "timeZone": "Europe/Berln", "start": "00:00", "end": "24:00"}

    def patch(autoscaling: dict | None) -> None:
        document = json.dumps({"spec": {"autoscaling": autoscaling}})
        installation.kubectl("patch", "datastream", "planned", "--type=merge", "--patch", document)

    patch({"schedule": [sale, misspelt]})
    installation.until("it has the shards of the window", lambda: installation.has_shards("planned", 8), 120)
    assert installation.get("statefulset", "growing-shards")["spec"]["replicas"] > 1
    # The reshard writes the number of shards. The rest of the status is another write, which can conflict with it.
    installation.until("the window is shown", lambda: autoscaling(installation, "planned")["activeWindow"]["name"] == "sale")
    assert "sale" in reshards(installation, "planned")[0]["spec"]["reason"]
    valid = installation.condition("planned", "ScheduleValid")
    assert valid["status"] == "False" and 'schedule[1]: timeZone "Europe/Berln"' in valid["message"], valid
    print(installation.kubectl("describe", "datastream", "planned"))

    patch(None)
    installation.until("the status has no autoscaler", lambda: not autoscaling(installation, "planned"))
    assert not installation.condition("planned", "ScheduleValid") and not installation.condition("planned", "ScalingLimited")


@pytest.mark.nightly
def test_a_flash_is_answered_although_the_operator_dies_under_it(measured: Installation) -> None:
    """Ten times the load at once; the operator is killed as soon as it has asked for the first change, and again later."""
    behavior = {"scaleDown": {"stabilizationWindowSeconds": 600}}
    measured.stream("flash", 2, shardLimits=LIMITS, autoscaling={"minShards": 2, "maxShards": 64, "behavior": behavior})
    asked = lambda: reshards(measured, "flash")  # noqa: E731
    kill = ("delete", "pod", "--selector", "app.kubernetes.io/component=operator", "--grace-period=0", "--force")
    with producer_of(measured, "flash", 0.8) as producer:
        measured.until("its load is seen", lambda: float(autoscaling(measured, "flash").get("load") or 0) > 0.5, 120)
        assert not asked()
        began = time.monotonic()
        producer.rate *= 10
        measured.until("a change is asked for", asked, 120)
        measured.kubectl(*kill)
        measured.until("shards are split", lambda: open_shards(measured, "flash") >= 6, 180)
        measured.kubectl(*kill)
        measured.until("nothing was throttled for 20 s", lambda: producer.seconds_without_throttling(began) > 20, 240)
        took = max(producer.throttled_at - began, 0)
        print(
            f"flash ×10, operator killed twice: {took:.1f} s to the last throttled put, {open_shards(measured, 'flash')} shards"
        )
    assert not producer.failures, producer.failures[:3]
    is_done = lambda it: it.get("status", {}).get("phase") == "Done"  # noqa: E731
    measured.until("what was asked for is done", lambda: all(map(is_done, asked())), 120)
    steps = [re.match(r"WriteLoad\w+: (\d+) to (\d+)", it["spec"]["reason"]) for it in asked()]
    assert all(step and int(step[1]) < int(step[2]) for step in steps), [it["spec"]["reason"] for it in asked()]


@pytest.mark.nightly
def test_a_hot_key_is_named(measured: Installation) -> None:
    measured.stream("hot", 1, shardLimits=LIMITS, autoscaling={"minShards": 1, "maxShards": 16})

    def hot() -> dict:
        """The condition while it holds: it ends during the split that isolates the key, and with the load."""
        condition = measured.condition("hot", "HotKey")
        return condition if condition.get("status") == "True" else {}

    with producer_of(measured, "hot", 2.5, keys=lambda _: {"PartitionKey": "celebrity"}):
        told = measured.until("the key is named", hot, 180)
    assert str(int(hashlib.md5(b"celebrity").hexdigest(), 16)) in told["message"], told
    assert open_shards(measured, "hot") <= 3


@pytest.mark.nightly
def test_without_prometheus_the_pods_are_asked_and_it_is_said(measured: Installation) -> None:
    measured.stream("blind", 1, shardLimits=LIMITS, autoscaling={"minShards": 1, "maxShards": 8})
    measured.kubectl("scale", "deployment/anabranch-prometheus", "--replicas=0")
    try:
        status = lambda: measured.condition("blind", "MetricsAvailable").get("status")  # noqa: E731
        measured.until("it is said", lambda: status() == "False", 120)
        with producer_of(measured, "blind", 2.5):
            measured.until("shards are split all the same", lambda: open_shards(measured, "blind") >= 3, 180)
    finally:
        measured.kubectl("scale", "deployment/anabranch-prometheus", "--replicas=1")
    measured.until("it is well again", lambda: status() == "True", 120)


def guarded_prometheus(installation: Installation, directory: Path) -> str:
    """The chart's Prometheus once more, of the stream `guarded` only, behind TLS and a password; its URL."""
    name = "guarded"
    host = f"{name}.{installation.namespace}.svc"
    # It is its own authority, as in many a house; marked as no authority, since one may not be a server.
    marks = ("-addext", f"subjectAltName=DNS:{host}", "-addext", "basicConstraints=critical,CA:FALSE")
    subject = ("-subj", f"/CN={host}", *marks)
    new_key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", "tls.key")
    command = ["openssl", "req", "-x509", *new_key, *subject, "-days", "2", "-out", "tls.crt"]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    (directory / "web.yml").write_text(
        "tls_server_config: {cert_file: /etc/guard/tls.crt, key_file: /etc/guard/tls.key}\n"
        f"basic_auth_users: {{autoscaler: {PASSWORD_BCRYPT}}}\n"
    )
    pods = {"type": "A", "port": 9567, "refresh_interval": "5s", "names": [f"guarded-shards.{installation.namespace}.svc"]}
    jobs = [{"job_name": "anabranch", "dns_sd_configs": [pods]}]
    settings = {"global": {"scrape_interval": "5s", "scrape_timeout": "5s"}, "scrape_configs": jobs}
    (directory / "prometheus.yml").write_text(json.dumps(settings))
    files = [f"--from-file={file}={directory / file}" for file in ("tls.crt", "tls.key", "web.yml", "prometheus.yml")]
    installation.kubectl("create", "secret", "generic", name, *files)
    answers = ("--from-literal=username=autoscaler", f"--from-literal=password={PASSWORD}")
    installation.kubectl("create", "secret", "generic", f"{name}-user", *answers)
    deployment = installation.get("deployment", "anabranch-prometheus")
    pod = deployment["spec"]["template"]
    pod["metadata"]["labels"] = {**pod["metadata"]["labels"], "app.kubernetes.io/component": name}
    container = pod["spec"]["containers"][0]
    container["args"][0] = "--config.file=/etc/guard/prometheus.yml"
    container["args"].append("--web.config.file=/etc/guard/web.yml")
    container["readinessProbe"] = container["livenessProbe"] = {"tcpSocket": {"port": 9090}}
    container["volumeMounts"] = [{"name": "guard", "mountPath": "/etc/guard"}, {"name": "data", "mountPath": "/prometheus"}]
    pod["spec"]["volumes"] = [{"name": "guard", "secret": {"secretName": name}}, {"name": "data", "emptyDir": {}}]
    selector = {"app.kubernetes.io/component": name}
    labels = {"app.kubernetes.io/component": name}
    objects = [
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": name, "labels": labels},
            "spec": {"replicas": 1, "selector": {"matchLabels": selector}, "template": pod},
        },
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": name, "labels": labels},
            "spec": {"selector": selector, "ports": [{"port": 9090}]},
        },
    ]
    for one in objects:
        installation.cluster.kubectl.apply(json.dumps(one), "--namespace", installation.namespace)
    installation.kubectl("rollout", "status", f"deployment/{name}", "--timeout=120s")
    return f"https://{host}:9090"


@pytest.mark.nightly
def test_a_prometheus_behind_tls_and_a_password_is_asked(measured: Installation, tmp_path: Path) -> None:
    url = guarded_prometheus(measured, tmp_path)
    measured.stream("guarded", 1, shardLimits=LIMITS, autoscaling={"minShards": 1, "maxShards": 8})
    asked = lambda status, sentence: (  # noqa: E731
        (told := measured.condition("guarded", "MetricsAvailable")).get("status") == status and sentence in told["message"]
    )
    known = ["prometheus.basicAuth.secretName=guarded-user", "prometheus.ca.secretName=guarded", "prometheus.ca.key=tls.crt"]
    unknown = ["prometheus.basicAuth.secretName=", "prometheus.ca.secretName=", "prometheus.ca.key=ca.crt"]
    try:
        measured.upgrade("prometheus.install=false", f"prometheus.url={url}")
        measured.until("it is said whom it does not trust", lambda: asked("False", "certificate"), 120)
        measured.upgrade(*known[1:])
        measured.until("it is said that it wants to know who asks", lambda: asked("False", "401"), 120)
        measured.upgrade(*known)
        measured.until("it is asked", lambda: asked("True", ""), 120)
        with producer_of(measured, "guarded", 2.5):
            measured.until("shards are split by what it says", lambda: open_shards(measured, "guarded") >= 3, 180)
        assert asked("True", ""), measured.condition("guarded", "MetricsAvailable")
    finally:
        print(measured.condition("guarded", "MetricsAvailable"))
        measured.upgrade("prometheus.install=true", "prometheus.url=", *unknown)
        measured.kubectl("delete", "deployment/guarded", "service/guarded", "secret/guarded", "secret/guarded-user")


@pytest.mark.nightly
def test_two_streams_on_a_full_pool_share_what_room_there_is_and_say_so(measured: Installation) -> None:
    """Ten places; each stream wants eight times what it has."""
    measured.pool("narrow", {"replicas": 1, "shardsPerPod": 10, "storage": {"size": "1Gi"}})
    names = ("one", "other")
    for name in names:
        measured.stream(name, 1, shardLimits=LIMITS, pool="narrow", autoscaling={"minShards": 1, "maxShards": 64})
    with producer_of(measured, "one", 8) as one, producer_of(measured, "other", 8) as other:
        limited = lambda name: measured.condition(name, "ScalingLimited").get("status") == "True"  # noqa: E731
        measured.until("both are said to be limited", lambda: all(limited(name) for name in names), 180)
    told = [measured.condition(name, "ScalingLimited")["message"] for name in names]
    assert all("pods of the pool are full" in sentence for sentence in told), told
    on_narrow = lambda: [it for it in measured.get("shards")["items"] if it["spec"]["pool"] == "narrow"]  # noqa: E731
    measured.until("no shard waits for a place", lambda: all(it["spec"].get("replicas") for it in on_narrow()))
    assert 2 < sum(open_shards(measured, name) for name in names) <= 10
    assert not one.failures and not other.failures


@pytest.mark.nightly
def test_a_provisioned_stream_is_left_alone(measured: Installation) -> None:
    measured.stream("owned", 1, shardLimits=LIMITS)
    with producer_of(measured, "owned", 2.5) as producer:
        measured.until("it throttles", lambda: producer.throttled > 100, 120)
    assert open_shards(measured, "owned") == 1
    assert autoscaling(measured, "owned") == {}


@pytest.mark.nightly
def test_without_load_shards_are_merged_back(measured: Installation) -> None:
    """The stream of the step, whose load ended when that story did: its last, so that it need not wait for it alone."""
    if "datastream.anabranch.dev/step" not in measured.kubectl("get", "datastreams", "--output", "name").split():
        # Another worker has run that story.
        test_a_step_is_answered(measured)
    measured.until("it is merged back", lambda: open_shards(measured, "step") == 1, 420)
    merged = reshards(measured, "step")
    assert any(it["spec"]["trigger"] == "WriteLoadLow" and "to 1 " in it["spec"]["reason"] for it in merged), merged
