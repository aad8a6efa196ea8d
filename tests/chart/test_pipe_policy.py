"""A real API server admits a Pipe only if its author may use everything that it names."""

from __future__ import annotations

import json
import os
import re
import subprocess

import pytest
import yaml
from places import CHART, KUBERNETES

from cluster.kubectl import KubectlError

NAMESPACE = "pipe-authors"
URL = "http://collector"
ARN = "arn:aws:kinesis:eu-central-1:123456789012:stream/orders"
PIPES = {"apiGroups": ["anabranch.dev"], "resources": ["pipes"], "verbs": ["get", "create", "patch", "delete"]}


def rule(verb: str, resource: str, *names: str) -> dict:
    group = "anabranch.dev" if resource.startswith("datastreams") else ""
    return {"apiGroups": [group], "resources": [resource], "verbs": [verb], "resourceNames": list(names)}


MANY = [f"mine-{number}" for number in range(17)]
READER = [rule("get", "datastreams/records", "mine")]
USERS = {
    "nobody": [],
    "author": [
        *READER,
        rule("create", "datastreams/records", "mine", "mine-2"),
        rule("get", "secrets", "mine", *MANY),
        rule("get", "configmaps", "mine"),
        rule("create", "serviceaccounts/token", "mine"),
        rule("use", "serviceaccounts", "anabranch-worker"),
    ],
    "reader": READER,
    "tenant": [*READER, rule("get", "secrets", "mine"), rule("use", "serviceaccounts", "other")],
    "mover": [rule("create", "datastreams/records", "mine"), rule("get", "secrets", "mine")],
    "founder": [rule("create", "datastreams/records", "mine"), rule("get", "secrets", "mine"), rule("create", "datastreams")],
    "editor": [rule("get", "secrets"), rule("get", "configmaps"), rule("create", "pods")],
}


def render(*arguments: str) -> list[dict]:
    command = [os.environ["HELM"], "template", "anabranch", CHART, f"--namespace={NAMESPACE}", f"--kube-version={KUBERNETES}"]
    text = subprocess.run([*command, *arguments], capture_output=True, text=True, check=True).stdout
    return [it for it in yaml.safe_load_all(text) if it and it["metadata"]["name"].endswith("-pipes")]


def pipe(spec: dict, name: str = "pipe") -> str:
    whole = spec if "source" in spec else {"stream": "mine", "to": {"http": {"url": URL}}, **spec}
    return json.dumps({"apiVersion": "anabranch.dev/v1alpha1", "kind": "Pipe", "metadata": {"name": name}, "spec": whole})


def mirror(target: str = "mine", **source) -> dict:
    return {"source": {"arn": ARN, **source}, "to": {"stream": {"name": target}}}


@pytest.fixture(scope="module")
def denial(kubectl):
    """Runs kubectl as a user, and returns why the policy has denied it. The Pipe `stored` is older than the policy."""

    def denial(user: str, *arguments: str, stdin: str | None = None) -> str:
        try:
            kubectl(*arguments, f"--namespace={NAMESPACE}", f"--as={user}", "--dry-run=server", stdin=stdin)
        except KubectlError as error:
            assert "denied request: the " in str(error), error
            return str(error).partition("denied request: ")[2]
        return ""

    kubectl("create", "namespace", NAMESPACE)
    for user, rules in USERS.items():
        role = {
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "Role",
            "metadata": {"name": user},
            "rules": [PIPES, *rules],
        }
        kubectl.apply(json.dumps(role), f"--namespace={NAMESPACE}")
        kubectl("create", "rolebinding", user, f"--role={user}", f"--user={user}", f"--namespace={NAMESPACE}")
    stored = {"to": {"http": {"url": URL, "accessKey": {"name": "theirs", "key": "key"}}}, "onFailure": {"stream": "mine-2"}}
    kubectl.apply(pipe(stored, "stored"), f"--namespace={NAMESPACE}")
    policy = yaml.safe_dump_all(render())
    kubectl.apply(policy)
    kubectl.until("the policy applies", lambda: denial("nobody", "create", "--filename=-", stdin=pipe({})))
    yield denial
    kubectl("delete", "--filename=-", stdin=policy)


def uses(name: str) -> dict[str, dict]:
    """Every way in which a Pipe can use an object with this name."""
    key = {"name": name, "key": "key"}
    bucket, database = {"bucket": "bucket", "credentials": name}, {"url": "postgresql://database", "table": "table"}
    targets = {
        "http": {"http": {"url": URL, "accessKey": key}},
        "stream": {"stream": {"name": name}},
        "remote stream": {"stream": {"name": "any", "endpoint": URL, "credentials": name}},
        "s3": {"s3": bucket},
        "postgresql": {"postgresql": {**database, "password": key}},
        "opensearch": {"opensearch": {"url": URL, "index": "index", "password": key}},
        "iceberg": {"iceberg": {"catalog": URL, "table": "web.clicks", "credentials": name}},
        "keys for iceberg": {"iceberg": {"catalog": URL, "table": "web.clicks", "awsCredentials": name}},
        "redshift": {"redshift": {**database, "password": key, "staging": {"bucket": "bucket"}}},
        "staging": {"redshift": {**database, "staging": bucket}},
        "CA": {"postgresql": {**database, "tls": {"ca": key}}},
        "client certificate": {"http": {"url": URL, "tls": {"clientCertificate": name}}},
        "CA of staging": {"redshift": {**database, "staging": {"bucket": "bucket", "tls": {"ca": key}}}},
        "certificate for staging": {"redshift": {**database, "staging": {"bucket": "files", "tls": {"clientCertificate": name}}}},
        "header": {"webhook": {"url": URL, "headers": [{"name": "A", "value": "a"}, {"name": "B", "valueFrom": key}]}},
        "URL of a webhook": {"webhook": {"urlFrom": key}},
        "sns": {"sns": {"topicArn": "arn:aws:sns:eu-central-1:1:alerts", "credentials": name}},
        "API key": {"opensearch": {"url": URL, "index": "index", "apiKey": key}},
        "signature": {"opensearch": {"url": URL, "index": "index", "aws": {"region": "region", "credentials": name}}},
    }
    functions = {
        "env": {"env": [{"name": "A", "value": "a"}, {"name": "B", "valueFrom": {"secretKeyRef": key}}]},
        "env of a ConfigMap": {"env": [{"name": "A", "valueFrom": {"configMapKeyRef": key}}]},
        "envFrom": {"envFrom": [{"secretRef": {"name": name}}]},
        "envFrom a ConfigMap": {"envFrom": [{"configMapRef": {"name": name}}]},
        "volume": {"podTemplate": {"volumes": [{"name": "a", "emptyDir": {}}, {"name": "b", "secret": {"secretName": name}}]}},
        "volume of a ConfigMap": {"podTemplate": {"volumes": [{"name": "a", "configMap": {"name": name}}]}},
        "pull Secret": {"podTemplate": {"imagePullSecrets": [{"name": name}]}},
        "ServiceAccount": {"podTemplate": {"serviceAccountName": name, "nodeSelector": {"gpu": "yes"}}},
    }
    return {
        "source": {"stream": name},
        "keys of a mirror": mirror(credentials=name),
        "CA of a mirror": mirror(endpoint="https://site", tls={"ca": key}),
        "certificate of a mirror": mirror(endpoint="https://site", tls={"clientCertificate": name}),
        "target of a mirror": mirror(name),
        "dead letters": {"onFailure": {"stream": f"{name}-2"}},
        "dead letters in S3": {"onFailure": {"s3": bucket}},
        "CA for dead letters": {"onFailure": {"s3": {"bucket": "bucket", "tls": {"ca": key}}}},
        "certificate for dead letters": {"onFailure": {"s3": {"bucket": "bucket", "tls": {"clientCertificate": name}}}},
        **{what: {"to": to} for what, to in targets.items()},
        **{f"function: {what}": {"to": {"function": {"image": "image", **it}}} for what, it in functions.items()},
        **{f"transform: {what}": {"transform": {"image": "image", **it}} for what, it in functions.items()},
    }


def create(denial, user: str, spec: dict) -> str:
    return denial(user, "create", "--filename=-", stdin=pipe(spec))


@pytest.mark.parametrize("use", uses("any"))
def test_an_author_may_use_only_what_is_theirs(denial, use):
    assert create(denial, "author", uses("mine")[use]) == ""
    assert "theirs" in create(denial, "author", uses("theirs")[use])
    assert create(denial, "editor", uses("theirs")[use]) == ""


def test_reading_a_stream_does_not_allow_writing_to_it(denial):
    assert create(denial, "reader", {}) == ""
    for use in ("stream", "dead letters"):
        assert "you need `create` on datastreams/records" in create(denial, "reader", uses("mine")[use])


@pytest.mark.parametrize(
    "field", [{"labels": {"app": "shop"}}, {"annotations": {"a": "b"}}, {"priorityClassName": "high"}], ids=str
)
def test_settings_that_affect_other_pods_need_the_permission_to_create_pods(denial, field):
    spec = {"to": {"function": {"image": "image", "podTemplate": field}}}
    assert "you need `create` on pods" in create(denial, "author", spec)
    assert create(denial, "editor", spec) == ""


def signing_targets(**keys) -> dict[str, dict]:
    bucket = {"bucket": "bucket", "endpoint": URL, **keys}
    targets = {
        "s3": bucket,
        "sns": {"topicArn": "arn:aws:sns:eu-central-1:1:alerts", **keys},
        "stream": {"name": "any", "endpoint": URL, **keys},
        "opensearch": {"url": URL, "index": "index", "aws": {"region": "region", **keys}},
        "redshift": {"url": "postgresql://database", "table": "table", "staging": bucket},
    }
    return {"dead letters": {"onFailure": {"s3": bucket}}} | {kind: {"to": {kind: it}} for kind, it in targets.items()}


@pytest.mark.parametrize("use", signing_targets())
def test_the_role_of_the_workers_needs_a_permission(denial, use):
    assert "you need `use` on serviceaccounts/anabranch-worker" in create(denial, "tenant", signing_targets()[use])
    assert create(denial, "tenant", signing_targets(credentials="mine")[use]) == ""
    assert [create(denial, user, signing_targets()[use]) for user in ("author", "editor")] == ["", ""]


@pytest.mark.parametrize("where", [{}, {"endpoint": URL}, {"roleArn": "arn:aws:iam::1:role/a"}], ids=["AWS", "endpoint", "role"])
def test_a_mirror_needs_its_target_and_either_its_secret_or_the_role_of_the_workers(denial, where):
    assert create(denial, "mover", mirror(credentials="mine", **where)) == ""
    assert "you need `use` on serviceaccounts/anabranch-worker" in create(denial, "mover", mirror(**where))
    assert "you need `create` on datastreams/records" in create(denial, "tenant", mirror(credentials="mine", **where))
    assert [create(denial, user, mirror(**where)) for user in ("author", "editor")] == ["", ""]


def test_a_mirror_creates_its_target_only_for_an_author_who_may_create_streams(denial):
    def creating(value: bool) -> dict:
        return mirror(credentials="mine") | {"to": {"stream": {"name": "mine", "create": value}}}

    assert "creates the stream mine: you need `create` on datastreams" in create(denial, "mover", creating(True))
    assert create(denial, "mover", creating(False)) == ""
    assert [create(denial, user, creating(True)) for user in ("founder", "editor")] == ["", ""]


def test_an_iceberg_catalog_can_ask_for_the_role_of_the_workers(denial):
    """The policy cannot see whether the Secret has keys for the store."""
    iceberg = lambda **it: {"to": {"iceberg": {"catalog": URL, "table": "web.clicks", **it}}}  # noqa: E731
    keys = {"s3.access-key-id": "access", "s3.secret-access-key": "secret"}
    for settings in ({}, {"credentials": "mine"}, {"properties": {"s3.access-key-id": "access"}}):
        assert "you need `use`" in create(denial, "tenant", iceberg(**settings))
    assert create(denial, "tenant", iceberg(properties=keys)) == ""
    assert create(denial, "tenant", iceberg(awsCredentials="mine")) == ""
    assert create(denial, "tenant", {"to": {"opensearch": {"url": URL, "index": "index"}}}) == ""


def test_a_gateway_writes_only_the_pipes_of_channels(denial, kubectl):
    gateway = f"system:serviceaccount:{NAMESPACE}:anabranch-gateway"
    kubectl("create", "rolebinding", "gateway", "--role=editor", f"--user={gateway}", f"--namespace={NAMESPACE}")
    may = ("auth", "can-i", "create", "pipes", f"--as={gateway}", f"--namespace={NAMESPACE}")
    kubectl.until("the role applies", lambda: "yes" in kubectl(*may))
    assert [create(denial, gateway, uses("role")[use]) for use in ("s3", "keys for iceberg")] == ["", ""]
    for spec in ({}, mirror(), uses("role")["function: env"], uses("role")["s3"] | {"transform": {"image": "image"}}):
        assert "not that of a channel" in create(denial, gateway, spec)


def test_every_one_of_many_secrets_is_checked(denial):
    def function(names: list[str]) -> dict:
        env = [
            {"name": f"V{number}", "valueFrom": {"secretKeyRef": {"name": it, "key": "key"}}} for number, it in enumerate(names)
        ]
        transform = {"image": "image", "env": env, "podTemplate": {"serviceAccountName": "mine"}}
        return {"transform": transform, "to": {"stream": {"name": "mine"}}, "onFailure": {"stream": "mine-2"}}

    assert create(denial, "author", function(MANY[:16] * 4)) == ""
    assert "secrets/theirs" in create(denial, "author", function([*MANY[:15], "theirs"]))
    assert "more than 16" in create(denial, "author", function(MANY))
    assert create(denial, "editor", function(MANY)) == ""


def test_a_stored_pipe_can_be_paused_and_deleted_but_not_redirected(denial):
    def patch(user: str, change: dict) -> str:
        return denial(user, "patch", "pipe", "stored", "--type=merge", f"--patch={json.dumps(change)}")

    assert patch("nobody", {"spec": {"paused": True}, "metadata": {"labels": {"a": "b"}}}) == ""
    assert denial("nobody", "delete", "pipe", "stored") == ""
    redirected = {"spec": {"to": {"http": {"url": "http://elsewhere"}}}}
    assert "secrets/theirs" in patch("author", redirected)
    assert "secrets/theirs" in patch("author", {"spec": {"onFailure": None}})
    assert patch("editor", redirected) == ""


def secret_fields(schema: dict, path: str) -> set[str]:
    """The paths of the fields that name a Secret, by their own description or by that of the reference around them."""
    members = schema.get("items", schema).get("properties", {})
    found = {it for name, member in members.items() for it in secret_fields(member, f"{path}.{name}")}
    if found or "Secret" not in schema.get("description", ""):
        return found
    return {path}


def fields_with(name: str, value: object, path: str) -> set[str]:
    """The paths of the fields that have the text `name` somewhere in their value."""
    if isinstance(value, list):
        return {it for item in value for it in fields_with(name, item, path)}
    members = value.items() if isinstance(value, dict) else ()
    found = {it for field, member in members for it in fields_with(name, member, f"{path}.{field}")}
    return found | {path} if found or value == name else set()


def test_every_field_that_names_a_secret_is_tried_against_the_policy():
    """A new field of this kind needs a line in `uses`, and the API server then shows whether the policy checks it."""

    def of_any_target(paths: set[str]) -> set[str]:
        # The policy reads a field in the same way from every target except a function.
        return {re.sub(r"^spec\.to\.(?!function)\w+", "spec.to.*", path) for path in paths}

    definition = yaml.safe_load((CHART / "crds" / "pipes.yaml").read_text())
    spec = definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    named = of_any_target(secret_fields(spec, "spec"))
    tried = of_any_target(fields_with("theirs", list(uses("theirs").values()), "spec"))
    assert "spec.to.*.staging.tls.ca.name" in named
    assert named - tried == set()


def test_an_installation_without_cluster_permissions_has_no_policy():
    assert render("--set=crds.upgrade=false") == []
    assert render("--set=worker.admissionPolicy=false") == []
    assert len(render("--set=crds.upgrade=false,worker.admissionPolicy=true")) == 2
