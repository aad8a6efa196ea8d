"""Installs the chart with its production values, small enough for the test cluster."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from e2e.installation import CHART, SHORT_WAITS, Installation, install, load_image
from harness.cluster import Cluster

COMPONENTS = ("operator", "gateway", "worker", "pool")
VALUES = (
    *(f"{part}.resources.requests.{it}" for part in COMPONENTS for it in ("cpu=50m", "memory=64Mi")),
    *(f"defaultResources.{pods}.requests.cpu=50m" for pods in ("shard", "function")),
    "pool.storage.size=1Gi",
    # The chart's default, which SHORT_WAITS shortens.
    "placement.replaceAfterSeconds=600",
)


def install_production(
    cluster: Cluster,
    namespace: str,
    folder: Path,
    *values: str,
    shard_pods: int = 3,
    create_secrets: Callable[[Installation], object] | None = None,
) -> Installation:
    """Its clients use TLS, with a certificate that is kept in `folder`. `create_secrets` adds the Secrets that `values` name."""
    arguments = ("--values", str(CHART / "values-production.yaml"), "--set", ",".join((*VALUES, *values)))
    # This is the slow part, and Ctrl-C would not interrupt it in the thread below.
    load_image(cluster)
    pending = Installation(cluster, namespace, [])
    # The certificate names the address of the Service, so it is created while Helm waits for the gateways.
    with ThreadPoolExecutor(1) as threads:
        installing = threads.submit(install, cluster, namespace, *arguments, base=SHORT_WAITS)
        pending.until("the Service exists", lambda: installing.done() or pending.get("service", "anabranch"), 240)
        if not installing.done():
            if create_secrets:
                create_secrets(pending)
            create_certificate(pending, folder)
        installation = installing.result()
    installation.ca = folder / "tls.crt"
    installation.until_pods("shared", shard_pods)
    return installation


def create_certificate(installation: Installation, folder: Path) -> None:
    address = installation.get("service", "anabranch")["spec"]["clusterIP"]
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=anabranch"
    names = f"subjectAltName=DNS:anabranch.{installation.namespace}.svc,IP:{address}"
    subprocess.run(f"{new} -addext {names} -keyout tls.key -out tls.crt".split(), cwd=folder, check=True, capture_output=True)
    files = (f"{folder}/tls.crt", f"{folder}/tls.key", f"ca.crt={folder}/tls.crt")
    installation.kubectl("create", "secret", "generic", "anabranch-tls", *(f"--from-file={file}" for file in files))
