"""Turns a node off under clients that use the Service."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from e2e.installation import Installation


def node_of(installation: Installation, pod: str) -> str:
    return installation.get("pod", pod)["spec"]["nodeName"]


def operators_node(installation: Installation) -> str:
    """The node of the operator that leads."""

    def node() -> str:
        return node_of(installation, installation.get("lease", "anabranch-operator")["spec"]["holderIdentity"])

    return str(installation.until("an operator leads", node, 90))


@contextlib.contextmanager
def node_to_lose(installation: Installation, node: str) -> Iterator[str]:
    """Moves the gateways off `node`, so that the caller can kill it. The node runs again afterwards.

    A Service sends clients to a gateway on a dead node until Kubernetes notices the loss. Only their own time-outs can hide that.
    """
    cluster = installation.cluster
    cluster.kubectl("cordon", node)
    try:
        for pod in installation.gateways():
            if pod["spec"].get("nodeName") == node:
                installation.kubectl("delete", "pod", pod["metadata"]["name"])
        installation.until("two gateways answer", installation.both_gateways_answer, 90)
    finally:
        cluster.kubectl("uncordon", node)
    try:
        yield node
    finally:
        cluster.start_node(node)
        cluster.wait_until_ready(node)


def shard_names(installation: Installation, stream: str) -> set[str]:
    """Those of the `Shard` objects. A reshard begins by adding its children."""
    return set(installation.kubectl("get", "shards", "--selector", f"anabranch.dev/stream={stream}", "--output", "name").split())
