"""`apply`, `diff` and `delete`, and the commands that manage streams and queues with flags."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path
from pipes.mirrors import manifest as mirror_manifest
from pipes.stand_ins import StandIn

import pytest
import yaml

from harness import kinesis as k
from harness.credentials import OWNER, READER, Key, write
from harness.server import Server, binary

#: Stands in for kubectl in the namespace `shop`. It forwards to the test's server, and prints its other commands.
#: Helm owns the objects with `helm` in their names.
KUBECTL = f"""#!{sys.executable}
import json, os, signal, sys
if "get" in sys.argv and "--filename" in sys.argv:
    marks = dict(annotations=dict([("meta.helm.sh/release-name", "shop")]))
    items = json.load(sys.stdin)["items"]
    owned = [dict(it, metadata=it["metadata"] | marks) for it in items if "helm" in it["metadata"]["name"]]
    print(json.dumps(dict(items=owned)) if owned else "")
elif "get" in sys.argv:
    service = dict(metadata=dict(name="anabranch", namespace="shop"), spec=dict(ports=[dict(name="kinesis", port=80)]))
    print(json.dumps(dict(items=[service])))
elif "port-forward" in sys.argv:
    print("Forwarding from", os.environ["SERVER"], "-> 4567", flush=True)
    signal.alarm(60)
    signal.pause()
else:
    items = json.load(sys.stdin)["items"]
    print("kubectl", *sys.argv[1:], *(item["kind"] for item in items))
    sys.exit("diff" in sys.argv and items[0]["metadata"]["name"] != "helm-same")
"""


def run(server: Server, *arguments: object, text: str = "", code: int = 0, key: Key = OWNER, admin: bool = False):
    env = {"ANABRANCH_ENDPOINT": server.endpoint, "AWS_ACCESS_KEY_ID": key.access_key, "AWS_SECRET_ACCESS_KEY": key.secret_key}
    env["ANABRANCH_DATA_DIR"] = str(server.data_dir if admin else server.scratch / "none")
    done = subprocess.run([binary(), *map(str, arguments)], input=text, env=env, capture_output=True, text=True, timeout=90)
    assert done.returncode == code, done.stdout + done.stderr
    return done


def manifest(kind: str, name: str, **spec: object) -> str:
    document = {"apiVersion": "anabranch.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    return yaml.safe_dump(document, explicit_start=True)


def spec_of(server: Server, command: str, name: str) -> dict:
    return yaml.safe_load(run(server, command, "get", name).stdout)["spec"]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    folder = tmp_path_factory.mktemp("manifests")
    (folder / "owned.yaml").write_text(manifest("DataStream", "owned") + manifest("Queue", "owned", stream="owned"))
    credentials = write(tmp_path_factory.mktemp("keys") / "credentials.yaml")
    with Server("--manifests", str(folder), "--credentials", str(credentials), anonymous=False) as running:
        yield running


def test_manifests_of_every_kind_are_compared_applied_and_deleted(server, tmp_path):
    folder = tmp_path / "streams"
    folder.mkdir()
    (folder / "a.yaml").write_text(manifest("DataStream", "orders", retention="36h"))
    (folder / "b.yml").write_text(manifest("DataStream", "copy") + manifest("Queue", "billing", stream="orders"))
    (folder / "notes.txt").write_text("no manifest")
    entries = {"url": "http://127.0.0.1:1/hidden"}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "hook"}, "stringData": entries}
    pipe = manifest("Pipe", "hook", stream="orders", to={"webhook": {"urlFrom": {"name": "hook", "key": "url"}}})
    text = f"{pipe}---\n{json.dumps(secret)}"
    names = ["datastream/orders", "datastream/copy", "queue/billing", "pipe/hook", "secret/hook"]

    def verb(*words: str, code: int = 0):
        return run(server, *words, "-f", folder, "-f", "-", text=text, code=code, admin=True)

    assert verb("apply", "--dry-run").stdout.splitlines() == [f"{name} created (dry run)" for name in names]
    new = verb("diff", code=1).stdout
    assert "+  retention: 36h\n" in new and "secret/hook" in new and "hidden" not in new
    assert verb("apply").stdout.splitlines() == [f"{name} created" for name in names]
    run(server, "put", "copy", "the stream takes records at once")
    assert verb("diff").stdout == ""

    (folder / "a.yaml").write_text(manifest("DataStream", "orders", retention="60h"))
    assert "-  retention: 36h\n+  retention: 60h\n" in verb("diff", code=1).stdout
    assert verb("apply").stdout.splitlines()[:2] == ["datastream/orders changed", "datastream/copy unchanged"]

    assert "datastream/orders deleted (dry run)\n  " in verb("delete", "--dry-run").stdout
    assert {f"{name} deleted" for name in names[:4]} <= set(verb("delete").stdout.splitlines())
    assert "copy" not in run(server, "streams").stdout and "hook" not in run(server, "pipe", "list").stdout
    assert "error: queue/billing not found" in verb("delete", code=1).stderr
    assert verb("delete", "--ignore-not-found").stdout == ""


def test_a_refused_file_changes_nothing(server):
    good = manifest("DataStream", "refused")
    pipe = manifest("Pipe", "refused", stream="refused", to={"stream": {"name": "owned"}})
    for text, key, error in [
        (good + manifest("DataStream", "other", retension="2d"), OWNER, "retention"),
        (good + manifest("DataStream", "owned", shards=2), OWNER, "manifest directory"),
        (good + pipe, OWNER, "admin-key"),
        (good, READER, "AccessDeniedException"),
        ("# nothing\n", OWNER, "no manifest"),
    ]:
        assert error in run(server, "apply", "-f", "-", text=text, key=key, code=1).stderr
        assert error in run(server, "diff", "-f", "-", text=text, key=key, code=2).stderr
    assert "refused" not in run(server, "streams").stdout


def test_documents_of_other_kinds_are_named_and_left_alone(server):
    ours = manifest("DataStream", "mixed") + manifest("Queue", "mixed", stream="mixed")
    foreign = "---\n{apiVersion: rabbitmq.com/v1beta1, kind: Queue, metadata: {name: mixed}}\n"
    assert "warning: Queue mixed skipped" in run(server, "apply", "-f", "-", text=ours + foreign, code=3).stderr
    run(server, "diff", "-f", "-", text=ours + foreign, code=2)
    run(server, "delete", "-f", "-", text=foreign, code=1)
    assert "mixed" in run(server, "queue").stdout

    pipe = manifest("Pipe", "mixed", stream="mixed", to={"stream": {"name": "owned"}})
    done = run(server, "pipe", "apply", "-f", "-", text=manifest("DataStream", "mixed", retention="7d") + pipe, admin=True)
    assert done.stdout == "pipe/mixed created\n"
    assert "DataStream mixed skipped" in done.stderr and "anabranch apply -f" in done.stderr
    assert "retention" not in spec_of(server, "streams", "mixed")


def test_a_missing_stream_of_a_pipe_gets_a_warning(server):
    pipe = manifest("Pipe", "lost", stream="owned", onFailure={"stream": "faild"}, to={"webhook": {"url": "http://127.0.0.1:1"}})
    (warning,) = run(server, "apply", "--dry-run", "-f", "-", text=pipe, admin=True).stderr.splitlines()
    assert warning.startswith("warning: Pipe lost: there is no stream faild.")


def test_a_mirror_gets_no_advice_to_create_the_stream_that_it_creates(server):
    source = {"arn": "arn:aws:kinesis:us-east-1:111122223333:stream/orders", "endpoint": "http://127.0.0.1:1"}
    mirror = manifest("Pipe", "copy", source=source, to={"stream": {"name": "not-yet"}})
    assert "streams create" not in run(server, "apply", "--dry-run", "-f", "-", text=mirror, admin=True).stderr


def test_a_consumer_is_deleted_from_the_stream_that_its_object_names(server):
    unrelated = manifest("DataStream", "sales") + manifest("StreamConsumer", "app", stream="sales")
    renamed = manifest("DataStream", "sales", streamName="Sales_EU") + manifest("StreamConsumer", "app", stream="sales")
    for text in (unrelated, renamed):
        run(server, "apply", "-f", "-", text=text)
    deleted = run(server, "delete", "-f", "-", text=renamed).stdout
    assert deleted == "streamconsumer/Sales_EU/app deleted\ndatastream/Sales_EU deleted\n"
    run(server, "diff", "-f", "-", text=unrelated)


def test_streams_are_listed_by_size_and_described_with_their_autoscaling(server):
    run(server, "streams", "create", "sized-a", "--max-shards", "4")
    run(server, "streams", "create", "sized-b")
    run(server, "put", "sized-b", text="one\ntwo\n")

    def listed(*flags: str) -> list[tuple[str, ...]]:
        rows = [line.split() for line in run(server, "streams", *flags).stdout.splitlines()]
        return [(row[0], *row[4:5]) for row in rows if row[0].startswith("sized-")]

    assert listed() == [("sized-a",), ("sized-b",)]
    assert listed("--sort", "size") == listed("list", "--sort", "size") == [("sized-b", "2"), ("sized-a", "0")]
    assert "autoscaling 1 to 4 shards" in " ".join(run(server, "streams", "describe", "sized-a").stdout.split())
    described = json.loads(run(server, "streams", "describe", "sized-b", "-o", "json").stdout)
    assert (described["autoscaling"], described["replicas"]) == (None, 1)
    assert " with 1 replica, " in run(server, "status", "sized-b").stdout


def test_flags_create_and_change_a_stream(server):
    def change(*words: str) -> dict:
        return json.loads(run(server, "streams", *words, "flags", "-o", "json").stdout)

    created = change("create", "--retention", "7d", "--min-shards", "2", "--max-shards", "4")
    assert (created["retentionHours"], created["openShards"]) == (168, 2)
    assert run(server, "streams", "update", "flags", "--max-shards", "8").stderr == "autoscaling of flags: 2 to 8 shards\n"
    assert spec_of(server, "streams", "flags") == {"retention": "7d", "autoscaling": {"minShards": 2, "maxShards": 8}}
    change("update", "--no-autoscaling", "--shards", "3", "--retention", "36h", "--max-record-kib", "2048")
    assert spec_of(server, "streams", "flags") == {"retention": "36h", "shards": 3, "maxRecordSize": "2Mi"}
    assert change("update", "--on-demand")["mode"] == "ON_DEMAND"
    printed = run(server, "streams", "get", "flags").stdout
    assert run(server, "apply", "-f", "-", text=printed).stdout == "datastream/flags unchanged\n"

    assert "AccessDeniedException" in run(server, "streams", "update", "flags", "--provisioned", key=READER, code=1).stderr
    run(server, "streams", "update", "flags", code=2)
    for wrong in ("--retention 90m", "--min-shards 2", "--min-shards 3 --max-shards 2", "--shards 9 --max-shards 4"):
        run(server, "streams", "create", "wrong", *wrong.split(), code=2)
    assert "wrong" not in run(server, "streams").stdout


@pytest.mark.parametrize("mode", [(), ("--on-demand",)], ids=["provisioned", "on demand"])
def test_flags_create_change_and_delete_a_queue(server, mode):
    stream = k.unique_name()
    queue = f"Of_{stream}"
    run(server, "streams", "create", stream, *mode)
    run(server, "put", stream, "early")
    create = ("queue", "create", queue, "--stream", stream, "--from", "1h", "--max-receive-count", "2")
    assert "AccessDeniedException" in run(server, *create, key=READER, code=1).stderr
    assert json.loads(run(server, *create, "-o", "json").stdout)["maxReceiveCount"] == 2
    assert "ResourceInUseException" in run(server, *create, code=1).stderr
    assert "early" in run(server, "queue", "receive", queue, "--wait", "20s").stdout

    run(server, "queue", "update", queue, "--visibility-timeout", "2m")
    spec = spec_of(server, "queue", queue)
    assert (spec["visibilityTimeout"], spec["deadLetters"]) == ("2m", {"maxReceiveCount": 2})
    run(server, "queue", "update", queue, "--no-dead-letters")
    assert spec_of(server, "queue", queue) == spec | {"deadLetters": {"enabled": False}}
    run(server, "queue", "delete", queue)
    run(server, "streams", "delete", stream)


def test_a_dry_run_says_what_each_pipe_loses(server):
    names = ["read", "written", "failed", "mirrored"]
    streams = "".join(manifest("DataStream", name) for name in names)
    pipes = manifest("Pipe", "plain", stream="read", to={"stream": {"name": "written"}}, onFailure={"stream": "failed"})
    source = {"arn": "arn:aws:kinesis:us-east-1:000000000000:stream/absent", "endpoint": server.endpoint}
    pipes += "---\n" + mirror_manifest("mirror", source, "mirrored")
    run(server, "apply", "-f", "-", text=streams + pipes, admin=True)

    def losses() -> list[str]:
        lines = run(server, "delete", "--dry-run", "-f", "-", text=streams).stdout.splitlines()
        return [line.split()[0] if "(dry run)" in line else line.strip() for line in lines if "All records" not in line]

    expected = ["datastream/failed", "The pipe plain loses its dead letters."]
    expected += ["datastream/mirrored", "The pipe mirror loses its target."]
    expected += ["datastream/read", "The pipe plain loses its source."]
    expected += ["datastream/written", "The pipe plain loses its target."]
    k.eventually(lambda: losses() == expected, what="the reports of the pipes", details=losses)
    run(server, "delete", "-f", "-", text=streams + pipes, admin=True)


def test_diff_names_the_values_that_apply_would_keep(server):
    stream = k.unique_name()
    text = manifest("DataStream", stream, shards=1, retention="24h")
    run(server, "apply", "-f", "-", text=text)
    run(server, "streams", "update", stream, "--retention", "48h", "--shards", "2")
    k.eventually(lambda: "shards: 2" in run(server, "streams", "get", stream).stdout, what="the reshard")
    lines = run(server, "diff", "-f", "-", text=text, code=1).stdout.splitlines()
    assert {"-  shards: 2", "+  shards: 1", "-  retention: 48h", "+  retention: 24h"} <= set(lines)


def test_an_unclear_name_does_not_stand_for_another_object(server):
    stream = k.unique_name()
    kept = manifest("DataStream", stream) + manifest("StreamConsumer", "reader", stream=stream)
    run(server, "apply", "-f", "-", text=kept)
    for text, reason in [
        (manifest("DataStream", stream, streamName=2024), "spec.streamName: a name must be text"),
        (manifest("DataStream", stream, streamName=True), "spec.streamName: a name must be text"),
        (manifest("StreamConsumer", "reader", stream=stream, consumerName=7), "spec.consumerName: a name must be text"),
        (manifest("StreamConsumer", "reader", stream=2024), "spec.stream: a name must be text"),
        (manifest("StreamConsumer", "reader", stream=stream, consumername="other"), "consumername"),
    ]:
        for verb in ("delete", "apply"):
            assert reason in run(server, verb, "-f", "-", text=text, code=1).stderr
    assert run(server, "diff", "-f", "-", text=kept).stdout == ""


def test_an_owned_object_names_its_owner_and_is_not_changed(server):
    assert "# Managed by the manifest directory" in run(server, "streams", "get", "owned").stdout
    for command in ("streams update owned --retention 7d", "queue update owned --no-dead-letters", "queue delete owned"):
        assert "managed by the manifest directory" in run(server, *command.split(), code=1).stderr
    # Only its queue keeps the stream.
    assert "warning: owned is managed by the manifest directory" in run(server, "streams", "delete", "owned", code=1).stderr


@pytest.mark.parametrize(("status", "kind"), [(200, None), (400, "UnknownOperationException")])
def test_only_an_endpoint_that_names_no_owner_gets_an_update(server, status, kind):
    answer = lambda request: (status, {}, {"__type": kind}) if b'"Kind"' in request.body else (400, {}, {"__type": "Reached"})  # noqa: E731
    with contextlib.closing(StandIn(answer)) as endpoint:
        done = run(server, "streams", "update", "orders", "--on-demand", "--endpoint-url", endpoint.url, code=1)
    assert ("Reached" if kind else "GetManifests: invalid response") in done.stderr


def test_a_pipe_whose_status_is_unknown_is_not_moved_without_its_pause(server):
    with contextlib.closing(StandIn(lambda request: (200, {}, {}))) as endpoint:
        done = run(server, "pipe", "move", "orders", "--to", "latest", "--endpoint-url", endpoint.url, code=1)
    assert "ListPipes: invalid response" in done.stderr and len(endpoint.requests) == 1


@pytest.mark.nightly
def test_the_plugin_passes_to_kubectl_what_a_gateway_does_not_take(server, tmp_path: Path):
    (tmp_path / "kubectl").write_text(KUBECTL)
    (tmp_path / "kubectl").chmod(0o700)
    (tmp_path / "kubectl-anabranch").symlink_to(binary())
    env = {"PATH": f"{tmp_path}:{os.defpath}", "SERVER": f"127.0.0.1:{server.port}"}
    env |= {"AWS_ACCESS_KEY_ID": OWNER.access_key, "AWS_SECRET_ACCESS_KEY": OWNER.secret_key}
    stream = manifest("DataStream", "plugin")
    text = stream + manifest("Pipe", "plugin", stream="plugin", to={"stream": {"name": "owned"}}) + manifest("ShardPool", "fast")

    def plugin(verb: str, text: str, code: int) -> str:
        command = [tmp_path / "kubectl-anabranch", verb, "-f", "-", "-n", "shop"]
        done = subprocess.run(command, input=text, env=env, cwd=tmp_path, capture_output=True, text=True, timeout=30)
        assert done.returncode == code, done.stderr
        return done.stdout + done.stderr

    assert plugin("apply", text, 0) == "datastream/plugin created\nkubectl -n shop apply --filename - Pipe ShardPool\n"
    assert plugin("diff", text, 1) == "kubectl -n shop diff --filename - Pipe ShardPool\n"
    elsewhere = stream.replace("name: plugin", "name: plugin\n  namespace: staging")
    assert "belongs to the namespace staging" in plugin("delete", elsewhere, 1)
    assert "metadata.namespace: a name must be text" in plugin("delete", elsewhere.replace("staging", "2024"), 1)

    pipe = manifest("Pipe", "helm", stream="plugin", to={"stream": {"name": "owned"}})
    secret = "---\n{apiVersion: v1, kind: Secret, metadata: {name: helm}, stringData: {key: value}}\n"
    for verb, document, kind in [("apply", pipe, "Pipe"), ("delete", pipe, "Pipe"), ("apply", secret, "Secret")]:
        assert plugin(verb, text + document, 1) == f"error: {kind} helm is managed by the Helm release shop: change it there\n"
    assert plugin("apply", pipe.replace("helm", "helm-same"), 0) == "pipe/helm-same unchanged\n"
    deleted = "datastream/plugin deleted\nkubectl -n shop delete --timeout=60s --filename - Pipe ShardPool\n"
    assert plugin("delete", text, 0) == deleted

    namespace = "---\n{apiVersion: v1, kind: Namespace, metadata: {name: shop}}\n"
    assert plugin("apply", namespace, 0) == "kubectl -n shop apply --filename - Namespace\n"
    assert "kubectl -n" not in plugin("delete", namespace, 1)
    partly = plugin("delete", namespace + secret.replace("helm", "own"), 3)
    assert partly.startswith("kubectl -n shop delete --timeout=60s --filename - Secret\nwarning: Namespace shop skipped")
