"""Pipes in a cluster: workers deliver records, and functions for AWS Lambda run as pods."""

from __future__ import annotations

import base64
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from e2e import function_image
from e2e.installation import Installation, process_with
from harness.server import binary


def put(installation: Installation, stream: str, *data: str) -> None:
    records = [{"PartitionKey": text, "Data": text.encode()} for text in data]
    answer = installation.kinesis().put_records(StreamName=stream, Records=records)
    assert answer["FailedRecordCount"] == 0


def records(installation: Installation, stream: str) -> list[str]:
    return [data for entries in installation.records(stream).values() for _, data in entries]


def test_records_arrive_although_the_worker_dies(installation: Installation) -> None:
    for stream in ("clicks", "copy"):
        installation.stream(stream, 2)
    installation.pipe("clicks-to-copy", {"stream": "clicks", "to": {"stream": {"name": "copy"}}})
    first, second = ([str(number) for number in range(start, start + 100)] for start in (0, 100))
    put(installation, "clicks", *first)
    installation.until("the records arrive", lambda: set(records(installation, "copy")) >= set(first))
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=30s", "pipe/clicks-to-copy")
    worker = ("--selector", "app.kubernetes.io/component=worker")
    installation.kubectl("delete", "pod", *worker, "--grace-period=0", "--force")
    put(installation, "clicks", *second)
    installation.until("another worker goes on", lambda: set(records(installation, "copy")) >= {*first, *second}, 120)
    installation.until("the lag is known", lambda: "<1m" in installation.kubectl("get", "pipe", "clicks-to-copy"))


@pytest.mark.nightly
def test_a_pipe_waits_for_the_schema_in_a_config_map(installation: Installation) -> None:
    def store_schemas(*ids: int) -> None:
        schema = 'syntax = "proto3"; message Order { int64 id = 1; }'
        data = {f"{number}.proto": schema for number in ids}
        document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "order-schemas"}, "data": data}
        installation.kubectl("apply", "-f", "-", stdin=json.dumps(document))

    def order(schema: int, number: int) -> str:
        return f"\0\0\0\0{schema:c}\0\x08{number:c}"

    store_schemas(1)
    installation.stream("orders", 1, format={"type": "Protobuf", "framing": "Confluent", "schemas": "order-schemas"})
    installation.stream("large", 1)
    large = {"data": {"id": [{"numeric": [">", 5]}]}}
    installation.pipe("large-orders", {"stream": "orders", "filter": [large], "to": {"stream": {"name": "large"}}})
    put(installation, "orders", order(1, 3), order(1, 7), order(2, 4), order(2, 9))
    installation.until("the pipe waits", lambda: "waiting for a schema" in json.dumps(installation.get("pipe/large-orders")))
    store_schemas(1, 2)
    installation.until("the records arrive", lambda: records(installation, "large") == [order(1, 7), order(2, 9)], 120)


@pytest.mark.nightly
def test_a_pipe_that_is_created_again_while_no_worker_runs_starts_afresh(installation: Installation, tmp_path: Path) -> None:
    config = json.loads(installation.kubectl("config", "view", "--raw", "--flatten", "--output=json"))

    def pipe(*arguments: str, names: tuple[str, ...] = (), user: str | None = None, **spec) -> subprocess.CompletedProcess[str]:
        config["users"][0]["user"]["as"] = user
        (tmp_path / "kubeconfig").write_text(json.dumps(config))
        spec = {"stream": "source", "to": {"stream": {"name": "twice"}}, **spec}
        pipes = [{"apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": {"name": it}, "spec": spec} for it in names]
        command = [binary(), "pipe", *arguments, "--namespace", installation.namespace]
        env, text = {**os.environ, "KUBECONFIG": str(tmp_path / "kubeconfig")}, "\n---\n".join(map(json.dumps, pipes))
        return subprocess.run(command, input=text, env=env, capture_output=True, text=True, timeout=60)

    def scale_workers(replicas: int) -> None:
        installation.kubectl("scale", "deployment", *worker, f"--replicas={replicas}")

    def listed() -> list[str]:
        url, key, secret = installation.access()
        env = {**os.environ, "AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret}
        command = [binary(), "pipe", "list", "--output", "json", "--endpoint-url", url]
        return [it["PipeName"] for it in json.loads(subprocess.run(command, env=env, capture_output=True, check=True).stdout)]

    worker, apply = ("--selector", "app.kubernetes.io/component=worker"), ("apply", "-f", "-")
    for stream in ("source", "twice"):
        installation.stream(stream, 1)
    installation.kubectl("create", "role", "author", "--verb=get,create", "--resource=pipes")
    installation.kubectl("create", "rolebinding", "author", "--role=author", "--user=author")
    assert "denied request" in pipe(*apply, names=("again",), user="author").stderr
    put(installation, "source", "1")
    assert pipe(*apply, names=("again",), batch={"size": 1000}).stdout == "pipe.anabranch.dev/again created\n"
    assert pipe(*apply, names=("gone",), paused=True).stdout == "pipe.anabranch.dev/gone created\n"
    installation.until("the record arrives", lambda: records(installation, "twice") == ["1"] and "gone" in listed())
    installation.kubectl("annotate", "pipe/again", "meta.helm.sh/release-name=shop")
    for refused in (pipe(*apply, names=("again",)), pipe("delete", "again")):
        assert refused.returncode == 1 and "Pipe again is managed by the Helm release shop" in refused.stderr
    installation.kubectl("annotate", "pipe/again", "meta.helm.sh/release-name-")
    assert pipe(*apply, names=("again",)).stdout == "pipe.anabranch.dev/again configured\n"
    assert "size" not in pipe("get", "again").stdout
    replicas = installation.get("deployment", *worker)["items"][0]["spec"]["replicas"]
    scale_workers(0)
    try:
        installation.until("no worker runs", lambda: not installation.get("pods", *worker)["items"])
        deleted = [pipe("delete", name) for name in ("again", "gone", "gone")]
        assert [it.returncode for it in deleted] == [0, 0, 1]
        installation.pipe("again", {"stream": "source", "to": {"stream": {"name": "twice"}}})
    finally:
        scale_workers(replicas)
    installation.until("the new pipe starts afresh", lambda: records(installation, "twice") == ["1", "1"], 120)
    installation.until("the deleted pipe is forgotten", lambda: "gone" not in listed())


@pytest.mark.nightly
def test_from_latest_is_the_moment_of_the_change_while_no_worker_runs(installation: Installation) -> None:
    worker = ("--selector", "app.kubernetes.io/component=worker")
    for stream in ("past", "recent"):
        installation.stream(stream, 1)
    spec = {"stream": "past", "to": {"stream": {"name": "recent"}}}
    installation.pipe("jump", spec)
    put(installation, "past", "delivered")
    installation.until("the record arrives", lambda: records(installation, "recent") == ["delivered"])
    replicas = installation.get("deployment", *worker)["items"][0]["spec"]["replicas"]
    installation.kubectl("scale", "deployment", *worker, "--replicas=0")
    try:
        installation.until("no worker runs", lambda: not installation.get("pods", *worker)["items"])
        put(installation, "past", "skipped")
        # Kubernetes keeps the time of a change in seconds.
        time.sleep(1.1)
        installation.pipe("jump", {**spec, "from": "Latest"})
        put(installation, "past", "after")
    finally:
        installation.kubectl("scale", "deployment", *worker, f"--replicas={replicas}")
    installation.until("the later record arrives", lambda: records(installation, "recent") == ["delivered", "after"], 120)


@pytest.mark.nightly
@pytest.mark.every_night
def test_a_pipe_may_be_there_before_its_stream(installation: Installation) -> None:
    installation.stream("followed", 1)
    installation.pipe("early", {"stream": "awaited", "to": {"stream": {"name": "followed"}}})
    installation.stream("awaited", 2)
    put(installation, "awaited", "1", "2", "3")
    installation.until("the records arrive", lambda: set(records(installation, "followed")) == {"1", "2", "3"})


@pytest.mark.nightly
@pytest.mark.every_night
def test_a_pipe_says_what_is_missing(installation: Installation) -> None:
    installation.stream("orders", 1)
    put(installation, "orders", "1")
    target = {"http": {"url": "http://127.0.0.1:1", "accessKey": {"name": "collector", "key": "key"}}}
    installation.pipe("orders-out", {"stream": "orders", "to": target})
    state = lambda: installation.get("pipe", "orders-out").get("status", {}).get("state", "")  # noqa: E731
    installation.until("the missing Secret is named", lambda: "the Secret collector does not exist: create it" in state())
    installation.kubectl("create", "secret", "generic", "collector", "--from-literal=key=k")
    installation.until("the Secret is found", lambda: "waiting for the target" in state())


@pytest.mark.nightly
def test_a_function_runs_from_its_image_and_a_record_that_crashes_it_is_given_up(installation: Installation) -> None:
    installation.cluster.load_image("function", function_image.build)
    for stream in ("payments", "scored", "failed"):
        installation.stream(stream, 1)
    # The function writes to a stream, because crashes end its containers and pods, and their logs with them.
    url, key, secret = installation.access()
    env = {"OUTPUT_STREAM": "scored", "KINESIS_HOST": url.removeprefix("http://")}
    env |= {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret}
    # On a busy machine, a call that times out would use up an attempt of good records.
    function = {"image": function_image.NAME, "args": ["app.crashing"], "timeout": "30s", "scale": {"min": 0, "max": 2}}
    function["env"] = [{"name": name, "value": value} for name, value in env.items()]
    spec = {"stream": "payments", "to": {"function": function}, "retry": {"attempts": 1}, "onFailure": {"stream": "failed"}}
    installation.pipe("score", spec)
    good = [str(number) for number in range(10)]
    put(installation, "payments", *good[:5], "crash", *good[5:])

    def until(what: str, question: Callable[[], object]) -> None:
        try:
            installation.until(what, question, 120)
        except AssertionError as error:
            raise AssertionError(f"{error}; the pipe says {installation.get('pipe', 'score').get('status')}") from None

    # Each step may need new pods, so each has its own time.
    until("the earlier records are processed", lambda: set(records(installation, "scored")) >= set(good[:5]))
    until("a record is dead-lettered", lambda: records(installation, "failed"))
    until("the later records are processed", lambda: set(records(installation, "scored")) == set(good))
    # A put that is repeated after a timeout writes a dead letter twice.
    for document in map(json.loads, records(installation, "failed")):
        assert [base64.b64decode(it["kinesis"]["data"]) for it in json.loads(document["payload"])["Records"]] == [b"crash"]
        assert document["requestContext"]["condition"] == "RetryAttemptsExhausted"
        assert document["KinesisBatchInfo"]["batchSize"] == 1

    def pipe(*arguments: str) -> str:
        command = [binary(), "pipe", *arguments, "--endpoint-url", url]
        return subprocess.run(command, env={**os.environ, **env}, capture_output=True, text=True, timeout=60).stdout

    until("the dead letter is listed", lambda: "\tcrash\t" in pipe("dead", "score"))
    assert pipe("discard", "score", "--all").startswith("all dead letters of score discarded")
    assert pipe("dead", "score") == ""


@pytest.mark.nightly
def test_a_function_takes_records_again_after_its_probe_has_timed_out(installation: Installation) -> None:
    installation.cluster.load_image("function", function_image.build)
    installation.stream("probed", 1)
    name = f"probed-{os.getpid()}"
    function = {"image": function_image.NAME, "args": ["app.handler"], "scale": {"min": 1, "max": 1}}
    installation.pipe(name, {"stream": "probed", "to": {"function": function}})
    selector = ("--selector", f"anabranch.dev/pipe={name}")

    def container() -> dict:
        pods = installation.get("pods", *selector)["items"]
        return pods[0]["status"].get("containerStatuses", [{}])[0] if pods else {}

    installation.until("the function runs", lambda: container().get("ready"), 120)
    sidecar = process_with(f"--name={name}")
    if sidecar is None:
        pytest.skip("the pods run on another machine")
    os.kill(sidecar, signal.SIGSTOP)
    time.sleep(12)
    os.kill(sidecar, signal.SIGCONT)
    installation.until("the function is restarted", lambda: container()["restartCount"] == 1 and container()["ready"], 120)
    put(installation, "probed", "later")
    logs = ("logs", *selector, "--container", "function")
    installation.until("the record is processed", lambda: "processed later" in installation.kubectl(*logs))
