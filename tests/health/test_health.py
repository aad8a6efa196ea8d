"""Conditions, metrics, `anabranch status` and the console agree with what clients see while shard pods fail."""

import base64
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path
from types import SimpleNamespace

import pytest

from cluster import network, processes
from cluster.kubectl import KubectlError
from dashboards.installation import ApiServer, Installation
from harness import credentials
from harness import kinesis as k
from harness.conditions import DELAY_SECONDS, ReadyWatch, disagreements
from harness.console import Console
from harness.nightly import rounds
from harness.ports import listens
from harness.server import binary
from harness.traffic import Producer, spread

PODS = [f"shared-shards-{ordinal}" for ordinal in range(3)]
TABLES = "anabranch.internal.tables"
OWNER = {"access_key": credentials.OWNER.access_key, "secret_key": credentials.OWNER.secret_key}


@pytest.fixture(scope="module")
def api():
    with ApiServer() as running:
        yield running


@pytest.fixture
def installation(api):
    """Not started yet."""
    made = Installation(api, k.unique_name("health"), pods=3)
    yield made
    print(made.log_tail(10))
    for name in made.admin_ports:
        made.kill(name)


def manifest(name, shards, factor):
    spec = {"shards": shards, "pool": "shared", "replication": {"factor": factor}}
    stream = {"apiVersion": "anabranch.dev/v1alpha1", "kind": "DataStream", "metadata": {"name": name}, "spec": spec}
    return json.dumps(stream)


def create_stream(installation, name, shards, factor):
    installation.apply(manifest(name, shards, factor))
    installation.wait_ready(f"datastream/{name}")


def get(installation, *arguments):
    return installation.kubectl.get(*arguments, f"--namespace={installation.namespace}")


def condition_of(found, kind):
    return next((it for it in found.get("status", {}).get("conditions", []) if it["type"] == kind), {})


def condition(installation, kind, name="datastream/orders"):
    return condition_of(get(installation, name), kind)


def shards(installation, selector="anabranch.dev/stream=orders"):
    return get(installation, "shards", "--selector", selector)["items"]


def soon(what, question):
    began = time.monotonic()
    k.eventually(lambda: question() or time.sleep(0.25), seconds=DELAY_SECONDS, what=what)
    print(f"{what}: after {time.monotonic() - began:.1f} s")


def says(installation, kind, status, name="datastream/orders"):
    soon(f"{kind}={status} of {name}", lambda: condition(installation, kind, name).get("status") == status)
    return condition(installation, kind, name)["message"]


def scrape(installation):
    with urllib.request.urlopen(f"http://127.0.0.1:{installation.admin_ports['operator']}/metrics", timeout=10) as response:
        return response.read().decode()


def metrics(installation, stream="orders"):
    """Shards that are under-replicated, unavailable and lost."""
    text = scrape(installation)
    found = dict(re.findall(rf'^anabranch_operator_shards_(\w+)\{{.*stream="{stream}".*\}} (\d+)$', text, re.M))
    return [int(found.get(name, -1)) for name in ("under_replicated", "unavailable", "lost")]


def run(installation, *arguments):
    keys = {"AWS_ACCESS_KEY_ID": OWNER["access_key"], "AWS_SECRET_ACCESS_KEY": OWNER["secret_key"]}
    command = [binary(), *arguments, "--endpoint-url", installation.endpoint]
    return subprocess.run(command, env=keys, capture_output=True, text=True, timeout=DELAY_SECONDS)


def status(installation, *arguments):
    done = run(installation, "status", *arguments)
    assert done.returncode == 0, done.stderr
    print(done.stdout)
    return done.stdout


def readiness(installation, pod):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{installation.admin_ports[pod]}/readyz", timeout=10) as response:
            return response.read().decode().strip()
    except urllib.error.HTTPError as error:
        return error.read().decode().strip()
    except OSError:
        return "no response"


def create_table(installation):
    k.eventually(lambda: listens(installation.port), what="the gateway")
    k.client(installation, "dynamodb", **OWNER, retries={"total_max_attempts": 5}).create_table(
        TableName="app",
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )


def test_a_killed_and_a_frozen_pod_are_reported_in_time(installation):
    installation.start("")
    create_stream(installation, "orders", 3, 3)
    producer = Producer(k.client(installation), "orders", 200, keys=spread())
    with producer, ReadyWatch(lambda: condition(installation, "Ready")) as watch:
        installation.kill(PODS[2])
        assert f"has 2 of 3 ({PODS[2]} is unreachable)" in says(installation, "Degraded", "True")
        assert PODS[2] in says(installation, "Degraded", "True", "shardpool/shared")
        soon("the metrics count", lambda: metrics(installation) == [3, 0, 0])
        soon(
            "the shards say it",
            lambda: all(condition_of(it, "Degraded").get("status") == "True" for it in shards(installation)),
        )
        assert {it["status"]["leader"] for it in shards(installation)} <= set(PODS[:2])
        assert condition(installation, "Ready")["status"] == "True"
        assert f"2 of 3 replicas are caught up: {PODS[2]} is unreachable" in status(installation, "orders")

        os.kill(installation.pid(PODS[1]), signal.SIGSTOP)
        try:
            assert "no majority" in says(installation, "Ready", "False")
            soon("no shard names a leader", lambda: not any("leader" in it["status"] for it in shards(installation)))
            soon("the metrics count", lambda: metrics(installation) == [3, 3, 0])
            assert re.search(r"^orders .* ERROR: .*No majority", status(installation), re.M)
            listed = status(installation, "--pods")
            assert re.search(rf"^{PODS[1]} +unknown +unknown +0 of 3 +0 +ERROR: Unreachable", listed, re.M)
            assert re.search(rf"^{PODS[0]} +[\d,]+ MiB +[\d,]+ .iB +3 of 3 +0 +Healthy", listed, re.M)
            assert condition(installation, "DataLost")["status"] == "False"
            time.sleep(DELAY_SECONDS)
        finally:
            os.kill(installation.pid(PODS[1]), signal.SIGCONT)
        installation.start_pod(PODS[2])
        says(installation, "Ready", "True")
        says(installation, "Degraded", "False")
        soon("every shard names a leader", lambda: all("leader" in it["status"] for it in shards(installation)))
        soon("the metrics count", lambda: metrics(installation) == [0, 0, 0])
    assert disagreements(watch.samples, [[it.at for it in producer.acknowledged.values()]]) == []


def test_busy_idle_and_unused_shards_do_not_flap(installation):
    installation.start("")
    names = ["orders", "idle", "unused"]
    for name in names:
        create_stream(installation, name, 4, 3)
    kinesis = k.client(installation)
    kinesis.put_records(StreamName="idle", Records=[{**spread()(number), "Data": b"x"} for number in range(20)])
    soon("all shards are observed", lambda: all(condition_of(it, "Ready") for it in shards(installation, "")))

    def changes():
        """A condition that flaps gets a new time."""
        found = get(installation, "datastreams,shards")["items"]
        return {it["metadata"]["name"]: [condition_of(it, kind) for kind in ("Ready", "Degraded")] for it in found}

    before = changes()
    assert all([it["status"] for it in both] == ["True", "False"] for both in before.values()), before
    with Producer(kinesis, "orders", 2_000, keys=spread(), interval=0.01):
        time.sleep(30)
        installation.start_operator("")
        # Until the new operator has the Lease, and longer than a group takes to stop.
        k.eventually(lambda: time.sleep(2) or metrics(installation) == [0, 0, 0], what="the next operator")
        for _ in range(10):
            assert json.loads(status(installation, "--pods", "--output=json"))["Faults"] == []
            time.sleep(2)
    assert changes() == before


def test_lost_volumes_are_reported(installation):
    installation.start("")
    create_stream(installation, "orders", 1, 3)
    k.client(installation).put_record(StreamName="orders", PartitionKey="k", Data=b"x")

    def lose(*pods):
        for pod in pods:
            installation.kill(pod)
        for pod in pods:
            shutil.rmtree(installation.data_directory(pod))
            installation.start_pod(pod)

    lose(*PODS[1:])
    assert "most replicas of shardId-000000000000 (0…" in says(installation, "DataLost", "True")
    assert condition(installation, "Ready")["reason"] == "DiskLost"
    soon("the metrics count", lambda: metrics(installation) == [1, 1, 1])
    soon("the pods do not wait for their replicas", lambda: {readiness(installation, pod) for pod in PODS} == {"ready"})
    lose(PODS[0])
    soon("all are lost", lambda: "are lost with the volumes" in condition(installation, "DataLost")["message"])
    assert "The records are lost" in status(installation, "orders")


@pytest.mark.nightly
def test_without_an_operator_an_emptied_pod_is_not_ready_and_the_status_says_why(installation):
    installation.start("")
    create_stream(installation, "orders", 2, 3)
    k.client(installation).put_record(StreamName="orders", PartitionKey="k", Data=b"x")
    assert "No operator" not in status(installation)
    installation.kill("operator")
    installation.kill(PODS[1])
    installation.start_pod(PODS[1])
    soon("a pod with its volume needs no operator", lambda: readiness(installation, PODS[1]) == "ready")
    soon("the status", lambda: "caught up" not in status(installation))
    k.eventually(lambda: time.sleep(1) or "warning: No operator" in status(installation), seconds=30, what="the status")

    installation.kill(PODS[2])
    shutil.rmtree(installation.data_directory(PODS[2]))
    installation.start_pod(PODS[2])
    soon("the emptied pod is not ready", lambda: readiness(installation, PODS[2]) == "2 replicas are not caught up")
    assert [readiness(installation, pod) for pod in PODS[:2]] == ["ready", "ready"]
    installation.start_operator("")
    k.eventually(lambda: time.sleep(0.25) or readiness(installation, PODS[2]) == "ready", seconds=60, what="the pod is filled")
    assert json.loads(status(installation, "--pods", "--output=json"))["Faults"] == []
    assert "No operator" not in status(installation, "orders")


#: Keeps the operator from restoring the finalizer of a stream, which is a step of each reconcile.
NO_FINALIZERS = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: no-finalizers}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [anabranch.dev], apiVersions: ["*"], operations: [UPDATE], resources: [datastreams]}]
  validations: [{expression: "!has(object.metadata.finalizers)"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: no-finalizers}
spec: {policyName: no-finalizers, validationActions: [Deny]}
"""


def test_conditions_follow_while_each_reconcile_fails(installation):
    installation.start("")
    create_stream(installation, "orders", 1, 3)
    stream = ("datastream/orders", f"--namespace={installation.namespace}")

    def is_denied():
        with contextlib.suppress(KubectlError):
            installation.kubectl("label", *stream, "a=b", "--dry-run=server")
            return False
        return True

    installation.apply(NO_FINALIZERS)
    try:
        soon("the policy applies", is_denied)
        installation.kubectl("patch", *stream, "--type=merge", '--patch={"metadata":{"finalizers":null}}')
        assert "no-finalizers" in says(installation, "Reconciled", "False")
        for pod in PODS[1:]:
            installation.kill(pod)
        assert "no majority" in says(installation, "Ready", "False")
    finally:
        installation.kubectl("delete", "validatingadmissionpolicybinding", "no-finalizers")


@contextlib.contextmanager
def hanging_writes(installation, *resources):
    """Until the block ends, the API server does not answer writes of `resources`. Yields how many have begun."""
    state, port = installation.api.state, 8443
    arguments = (Path(__file__).with_name("hanging_webhook.py"), port, state.key("api-server.crt"), state.key("api-server.key"))
    processes.start(state, "webhook", network.inside(network.switch_namespace(state), sys.executable, *arguments))
    k.eventually(lambda: "listening" in state.log("webhook").read_text(), what="the webhook")
    webhook = {
        "name": "hanging.anabranch.dev",
        "admissionReviewVersions": ["v1"],
        "sideEffects": "None",
        "timeoutSeconds": 30,
        "clientConfig": {
            "url": f"https://127.0.0.1:{port}",
            "caBundle": base64.b64encode(state.key("ca.crt").read_bytes()).decode(),
        },
        "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["CREATE", "UPDATE"], "resources": resources}],
    }
    kind = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
    installation.apply(json.dumps({**kind, "metadata": {"name": "hanging"}, "webhooks": [webhook]}))
    try:
        yield lambda: state.log("webhook").read_text().count("hanging\n")
    finally:
        installation.kubectl("delete", "validatingwebhookconfiguration", "hanging")
        processes.kill(state, "webhook")


def patch_pool(installation, spec):
    patch = json.dumps({"spec": spec})
    installation.kubectl("patch", "shardpool/shared", "--type=merge", f"--patch={patch}", f"--namespace={installation.namespace}")


def observe_stateful_set(installation):
    """In place of Kubernetes' controller, without which the operator does not know whether a rollout is due."""
    patch = ("--subresource=status", "--type=merge", '--patch={"status":{"observedGeneration":1000}}')
    installation.kubectl("patch", "statefulset/shared-shards", *patch, f"--namespace={installation.namespace}")


def test_conditions_follow_while_other_writes_hang(installation):
    installation.start("")
    create_stream(installation, "orders", 3, 3)
    k.client(installation).put_record(StreamName="orders", PartitionKey="k", Data=b"x")
    observe_stateful_set(installation)
    # The writes of shards hold the catalog's lock, and the others stop the reconcile of the pool.
    with hanging_writes(installation, "shards/status", "statefulsets", "poddisruptionbudgets") as begun:
        k.eventually(lambda: time.sleep(1) or begun(), seconds=60, what="a write that hangs")
        installation.kill(PODS[2])
        assert PODS[2] in says(installation, "Degraded", "True")
        assert PODS[2] in says(installation, "Degraded", "True", "shardpool/shared")
        installation.kill(PODS[1])
        assert "no majority" in says(installation, "Ready", "False")
        for pod in PODS[1:]:
            installation.start_pod(pod)
        says(installation, "Ready", "True")

        def failure():
            time.sleep(1)
            return "has not responded to PATCH" in condition(installation, "Reconciled", "shardpool/shared").get("message", "")

        k.eventually(failure, seconds=60, what="the condition Reconciled")
    k.eventually(lambda: time.sleep(1) or condition(installation, "Reconciled")["status"] == "True", seconds=60, what="the end")


def test_a_rejected_stream_and_a_pool_that_is_too_small_or_paused_say_so(installation):
    installation.start("")
    create_stream(installation, "orders", 1, 3)
    stream = {
        "apiVersion": "anabranch.dev/v1alpha1",
        "kind": "DataStream",
        "metadata": {"name": "lonely"},
        "spec": {"pool": "absent"},
    }
    installation.apply(json.dumps(stream))
    says(installation, "Valid", "False", "datastream/lonely")
    soon("the status", lambda: "The stream cannot be created: ShardPool absent does not exist" in status(installation, "lonely"))

    observe_stateful_set(installation)
    patch_pool(installation, {"replicas": 1})
    assert "factor 3 needs 3 pods" in says(installation, "ScalingLimited", "True", "shardpool/shared")
    assert condition(installation, "Progressing", "shardpool/shared")["status"] == "False"

    def not_reconciled():
        return dict(
            re.findall(r'^anabranch_operator_objects_not_reconciled\{.*kind="(\w+)".*\} (\d+)$', scrape(installation), re.M)
        )

    assert not_reconciled() == {"DataStream": "0", "ShardPool": "0"}
    paused = "anabranch.dev/reconciliation-paused=true"
    installation.kubectl("annotate", "shardpool/shared", paused, f"--namespace={installation.namespace}")
    soon("the metrics count", lambda: not_reconciled() == {"DataStream": "1", "ShardPool": "1"})


def test_a_stream_with_an_unknown_key_is_not_ready(installation):
    installation.start("")
    create_stream(installation, "orders", 1, 3)

    def encrypt(encryption):
        patch = json.dumps({"spec": {"encryption": encryption}})
        installation.kubectl("patch", "datastream/orders", "--type=merge", "-p", patch, f"--namespace={installation.namespace}")

    encrypt({"keyId": "typo"})
    assert "no key for the key ID typo, so puts fail" in says(installation, "Ready", "False")
    kinesis = k.client(installation)
    with pytest.raises(kinesis.exceptions.KMSNotFoundException):
        kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"x")
    assert re.search(r"^orders .* ERROR: .*no key for the key ID typo", status(installation), re.M)
    encrypt(None)
    says(installation, "Ready", "True")
    kinesis.put_record(StreamName="orders", PartitionKey="k", Data=b"x")


def test_the_service_of_unreachable_pods_is_created_again(installation):
    installation.start("")
    create_stream(installation, "orders", 1, 1)
    # Kubernetes would delete the endpoints with the Service.
    installation.kubectl("delete", "service,endpointslice", "shared-shards", f"--namespace={installation.namespace}")
    soon("the Service", lambda: get(installation, "services")["items"])


def test_the_tables_follow_the_highest_replication_factor(installation):
    installation.start("")
    create_table(installation)
    (tables,) = shards(installation, "anabranch.dev/internal=true")
    (first,) = tables["spec"]["replicas"]
    create_stream(installation, "orders", 1, 3)
    installation.kubectl.until(
        "three voters", lambda: shards(installation, "anabranch.dev/internal=true")[0]["status"]["voters"] == PODS, seconds=60
    )
    installation.kill(first)
    soon("the metrics count", lambda: metrics(installation, TABLES) == [1, 0, 0])
    dynamodb = k.client(installation, "dynamodb", retries={"total_max_attempts": 5})
    assert dynamodb.list_tables()["TableNames"] == ["app"]


def test_status_and_the_console_work_without_the_tables(installation, tmp_path):
    installation.start("")
    create_table(installation)
    create_stream(installation, "orders", 1, 1)
    (of_tables,) = shards(installation, "anabranch.dev/internal=true")[0]["spec"]["replicas"]
    (of_orders,) = shards(installation)[0]["spec"]["replicas"]
    assert of_tables != of_orders
    installation.kill("worker")
    installation.start_gateway(f"--credentials={credentials.write(tmp_path / 'keys.yaml')}")

    def signed_in(key):
        console = Console(SimpleNamespace(admin_port=installation.admin_ports["gateway"]))
        assert console.request("POST", "session", {"AccessKeyId": key.access_key, "SecretAccessKey": key.secret_key})[0] == 200
        return console

    k.eventually(lambda: listens(installation.port), what="the new gateway")
    earlier, ended = signed_in(credentials.OWNER), signed_in(credentials.OWNER)
    cookie = ended.cookie
    assert ended.request("DELETE", "session")[0] == 204
    assert signed_in(credentials.ONE_STREAM).call("ListPodStatus")["Pods"] == []

    installation.kill(of_tables)
    time.sleep(1)
    shown = status(installation, "orders")
    assert (
        f"Lease tables and pipes: No majority of the replicas is reachable, so leases and checkpoints fail: {of_tables}" in shown
    )
    assert "shardId-000000000000" in shown
    assert re.search(rf"^{TABLES} .* so leases and checkpoints fail", status(installation, "--pods"), re.M)
    (listed,) = json.loads(status(installation, "--output=json"))["Streams"]
    assert (listed["Health"]["Level"], listed["Health"]["IsShared"]) == ("Error", True)
    consumers = run(installation, "consumers")
    assert consumers.returncode != 0 and f"{of_tables} is unreachable" in consumers.stderr, consumers.stderr
    assert ended.request("POST", "ListPodStatus", cookie=cookie)[0] == 401
    assert earlier.request("GET", "session")[0] == 401, "it may have ended too"
    console = signed_in(credentials.OWNER)
    assert [it["StreamName"] for it in console.call("ListStreamStatus")["Streams"]] == ["orders"]
    levels = {it["PodName"]: it["Level"] for it in console.call("ListPodStatus")["Pods"]}
    assert levels == {pod: "Error" if pod == of_tables else "Ok" for pod in PODS}

    left, forgotten = signed_in(credentials.OWNER), signed_in(credentials.OWNER)
    of_outage = left.cookie
    assert left.request("DELETE", "session")[0] == 204
    assert left.request("GET", "session", cookie=of_outage)[0] == 401

    installation.start_pod(of_tables)
    soon("the earlier session continues", lambda: earlier.request("GET", "session")[0] == 200)
    assert ended.request("POST", "ListPodStatus", cookie=cookie)[0] == 401
    assert left.request("GET", "session", cookie=of_outage)[0] == 401
    of_outage = console.cookie
    assert console.request("DELETE", "session")[0] == 204

    installation.kill(of_tables)
    assert console.request("GET", "session", cookie=of_outage)[0] == 401, "the next outage does not bring it back"
    assert forgotten.request("GET", "session")[0] == 200


@pytest.mark.timeout(1800)
def test_the_conditions_of_many_streams_with_many_shards_follow_in_time(installation):
    installation.start("")
    patch_pool(installation, {"shardsPerPod": 1000})
    # Each write of a shard costs every process time in proportion to the size of its stream.
    sizes = {f"small-{number}": 1 for number in range(30)} | {f"large-{number}": 97 for number in range(rounds(1, 10))}
    installation.apply("\n".join(manifest(name, size, 3) for name, size in sizes.items()))

    def all_say(kind, expected):
        return all(condition_of(it, kind).get("status") == expected for it in get(installation, "datastreams")["items"])

    k.eventually(lambda: time.sleep(3) or all_say("Ready", "True"), seconds=1500, what="the streams")
    installation.kill(PODS[2])
    soon("all are degraded", lambda: all_say("Degraded", "True"))
    installation.kill(PODS[1])
    soon("none is ready", lambda: all_say("Ready", "False"))

    def no_shard_is_ready():
        return all(condition_of(it, "Ready").get("status") == "False" for it in shards(installation, ""))

    began = time.monotonic()
    k.eventually(lambda: time.sleep(2) or no_shard_is_ready(), seconds=60, what="the Shard objects")
    print(f"no Shard object is ready: {time.monotonic() - began:.1f} s later")
    installation.start_pod(PODS[1])
    soon("all are ready", lambda: all_say("Ready", "True"))
