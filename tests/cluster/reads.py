"""The reads that tests poll with, as plain requests. A start of kubectl costs a tenth of a second of CPU time."""

from __future__ import annotations

import argparse
import urllib.parse
from collections.abc import Sequence
from typing import Any

from cluster.provisioner import Api

PLURALS = {
    "api/v1": ("configmaps", "persistentvolumeclaims", "pods", "secrets", "services"),
    "apis/apps/v1": ("deployments", "statefulsets"),
    "apis/coordination.k8s.io/v1": ("leases",),
    "apis/discovery.k8s.io/v1": ("endpointslices",),
    "apis/anabranch.dev/v1alpha1": ("datastreams", "pipes", "queues", "reshards", "shardpools", "shards"),
}
#: By the names that kubectl accepts.
PATHS = {
    name: f"/{group}/namespaces/{{namespace}}/{plural}"
    for group, plurals in PLURALS.items()
    for plural in plurals
    for name in (plural, plural.removesuffix("s"))
}
PATHS["pvc"] = PATHS["persistentvolumeclaims"]


def path_of(arguments: Sequence[str]) -> str | None:
    """The request of `kubectl get ARGUMENTS`, if they name a namespace and one object or one list of a common kind."""
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--namespace")
    parser.add_argument("--selector")
    flags, (kind, *names) = parser.parse_known_args(arguments)
    if kind not in PATHS or not flags.namespace or len(names) > 1 or any(name.startswith("-") for name in names):
        return None
    path = "/".join([PATHS[kind].format(namespace=flags.namespace), *names])
    return f"{path}?{urllib.parse.urlencode({'labelSelector': flags.selector})}" if flags.selector else path


def read(api: Api, path: str) -> dict[str, Any]:
    """As kubectl prints it: each item of a list has its kind, and no object has managed fields."""
    answer = api.call("GET", path)
    for item in answer.get("items", [answer]):
        item.setdefault("apiVersion", answer["apiVersion"])
        item.setdefault("kind", answer["kind"].removesuffix("List"))
        item["metadata"].pop("managedFields", None)
    return answer
