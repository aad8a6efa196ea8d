"""The storage of the test cluster: `provisioner.py KUBECONFIG DIRECTORY`. Each volume is a folder that all nodes see.

Kubernetes' own host-path provisioner makes folders that only root may write to and that cannot grow. These volumes have the
type `local`, so the kubelet applies `fsGroup` as it does for a disk. Their node affinity ties them to a zone.
"""

from __future__ import annotations

import base64
import http.client
import json
import shutil
import ssl
import sys
import threading
import time
import urllib.request
from pathlib import Path

NAME = "anabranch.dev/test-volumes"
ZONE = "topology.kubernetes.io/zone"
#: The scheduler sets this annotation on a claim whose class waits for the first consumer.
SELECTED_NODE = "volume.kubernetes.io/selected-node"
#: Where node.sh mounts the folder of the volumes.
ON_NODES = "/var/lib/volumes"
ANY_NODE = {"key": "kubernetes.io/os", "operator": "In", "values": ["linux"]}
CLAIMS, VOLUMES = "/api/v1/persistentvolumeclaims", "/api/v1/persistentvolumes"
TIMEOUT_SECONDS = 60
RETRY_SECONDS = 1
API_ERRORS = (OSError, http.client.HTTPException)


class Api:
    def __init__(self, kubeconfig: Path) -> None:
        settings = json.loads(kubeconfig.read_text())
        cluster = settings["clusters"][0]["cluster"]
        tls = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
        # The default of Python 3.13 wants extensions that the cluster's certificates do not have.
        tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self._server, self._token = cluster["server"], settings["users"][0]["user"]["token"]
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))

    def open(self, method: str, path: str, body: dict | None = None) -> http.client.HTTPResponse:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        request = urllib.request.Request(self._server + path, body and json.dumps(body).encode(), headers, method=method)
        return self._opener.open(request, timeout=TIMEOUT_SECONDS)

    def call(self, method: str, path: str, body: dict | None = None) -> dict:
        with self.open(method, path, body) as response:
            return json.load(response)


def main(api: Api, directory: Path) -> None:
    changed = threading.Event()
    for path in (CLAIMS, VOLUMES):
        threading.Thread(target=watch, args=(api, path, changed), daemon=True).start()
    while changed.wait():
        changed.clear()
        try:
            reconcile(api, directory)
        except API_ERRORS as error:
            print(f"reconcile failed, retrying: {error}", file=sys.stderr, flush=True)
            time.sleep(RETRY_SECONDS)
            changed.set()


def watch(api: Api, path: str, changed: threading.Event) -> None:
    """A watch begins with an event for each object, so a new one makes up for what was missed."""
    while True:
        try:
            with api.open("GET", f"{path}?watch=true&timeoutSeconds={TIMEOUT_SECONDS // 2}") as events:
                for _ in events:
                    changed.set()
        except API_ERRORS:
            time.sleep(RETRY_SECONDS)


def reconcile(api: Api, directory: Path) -> None:
    volumes = {volume["metadata"]["name"]: volume for volume in api.call("GET", VOLUMES)["items"]}
    for claim in api.call("GET", CLAIMS)["items"]:
        metadata = claim["metadata"]
        if metadata.get("annotations", {}).get("volume.kubernetes.io/storage-provisioner") != NAME:
            continue
        name = f"pvc-{metadata['uid']}"
        if claim["status"]["phase"] == "Bound":
            grow(api, claim)
        elif not claim["spec"].get("volumeName") and name not in volumes and "deletionTimestamp" not in metadata:
            (directory / name).mkdir(parents=True, exist_ok=True)
            provision(api, claim, name)
    for name, volume in volumes.items():
        is_ours = volume["metadata"].get("annotations", {}).get("pv.kubernetes.io/provisioned-by") == NAME
        is_unwanted = volume["status"]["phase"] == "Released" and volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
        if is_ours and is_unwanted and "deletionTimestamp" not in volume["metadata"]:
            shutil.rmtree(directory / name, ignore_errors=True)
            api.call("DELETE", f"{VOLUMES}/{name}")


def provision(api: Api, claim: dict, name: str) -> None:
    wanted = claim["spec"]
    storage_class = api.call("GET", f"/apis/storage.k8s.io/v1/storageclasses/{wanted['storageClassName']}")
    spec = {
        "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
        "storageClassName": wanted["storageClassName"],
        "persistentVolumeReclaimPolicy": storage_class["reclaimPolicy"],
        "accessModes": wanted["accessModes"],
        "capacity": wanted["resources"]["requests"],
        "local": {"path": f"{ON_NODES}/{name}"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [allowed_nodes(api, claim)]}]}},
    }
    metadata = {"name": name, "annotations": {"pv.kubernetes.io/provisioned-by": NAME}}
    api.call("POST", VOLUMES, {"metadata": metadata, "spec": spec})


def allowed_nodes(api: Api, claim: dict) -> dict:
    """The zone of the claim's first pod, or all zones if the claim has not waited for a pod."""
    selected = claim["metadata"]["annotations"].get(SELECTED_NODE)
    if selected is None:
        return ANY_NODE
    labels = api.call("GET", f"/api/v1/nodes/{selected}")["metadata"]["labels"]
    return {"key": ZONE, "operator": "In", "values": [labels[ZONE]]}


def grow(api: Api, claim: dict) -> None:
    """As a storage system that can grow a mounted volume. The API server lets no request fall below the capacity."""
    capacity = claim["spec"]["resources"]["requests"]
    if claim["status"].get("capacity") != capacity:
        namespace, name = claim["metadata"]["namespace"], claim["metadata"]["name"]
        api.call("PATCH", f"{VOLUMES}/{claim['spec']['volumeName']}", {"spec": {"capacity": capacity}})
        path = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}/status"
        api.call("PATCH", path, {"status": {"capacity": capacity}})


if __name__ == "__main__":
    main(Api(Path(sys.argv[1])), Path(sys.argv[2]))
