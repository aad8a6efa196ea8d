"""`helm template` has no random values, and Helm leaves the keys of an installation as they are."""

from __future__ import annotations

import json
import os
import subprocess
import tarfile

from places import CHART, KUBERNETES, ROOT

RELEASED = ROOT / "tests" / "releases" / "interfaces" / "743f1a3" / "kubernetes.tar.xz"


def test_two_renderings_are_the_same():
    command = [os.environ["HELM"], "template", "anabranch", CHART, f"--kube-version={KUBERNETES}"]
    first, second = (subprocess.run(command, capture_output=True, check=True).stdout for _ in range(2))
    assert first == second


class Release:
    def __init__(self, kubectl, namespace: str):
        self.kubectl, self.namespace = kubectl, f"--namespace={namespace}"
        kubectl("create", "namespace", namespace)

    def helm(self, command: str, *arguments: object) -> None:
        whole = [os.environ["HELM"], f"--kubeconfig={self.kubectl.kubeconfig}", self.namespace, command, "anabranch", *arguments]
        done = subprocess.run([*whole, "--no-hooks"], capture_output=True, text=True)
        assert done.returncode == 0, done.stderr

    def keys(self) -> list[dict]:
        return [self.kubectl.get("secret", f"anabranch-{it}", self.namespace).get("data") for it in ("credentials", "token-key")]

    def generate(self, secret: str, **entries: str) -> None:
        """What a gateway does, with its permissions."""
        patch = json.dumps({"metadata": {"annotations": {"anabranch.dev/generated": "true"}}, "stringData": entries})
        gateway = f"--as=system:serviceaccount:{self.namespace.partition('=')[2]}:anabranch-gateway"
        self.kubectl("patch", "secret", f"anabranch-{secret}", "--type=merge", f"--patch={patch}", self.namespace, gateway)


def test_upgrades_keep_the_random_keys_of_a_released_chart(kubectl, tmp_path):
    with tarfile.open(RELEASED) as archive:
        archive.extractall(tmp_path)
    release = Release(kubectl, "released-keys")
    release.helm("install", tmp_path / "charts" / "anabranch", "--skip-crds")
    keys = release.keys()
    assert keys[0]["secretAccessKey"] and keys[1]["key"]
    # So old a release is stopped before its upgrade.
    kubectl("delete", "deployments", "--all", release.namespace)
    for step in (("upgrade", CHART, "--reset-then-reuse-values"), ("upgrade", CHART, "--reset-values"), ("rollback", "2")):
        release.helm(*step)
        assert release.keys() == keys, step
    release.helm("uninstall")


def test_a_rollback_and_an_upgrade_keep_replaced_keys(kubectl):
    release = Release(kubectl, "rotated-key")
    release.helm("install", CHART)
    release.generate("credentials", accessKeyId="first", secretAccessKey="first")
    release.generate("token-key", key="first" * 8)
    release.helm("upgrade", CHART, "--set=gateway.replicas=3")
    release.generate("credentials", secretAccessKey="rotated")
    release.generate("token-key", key="rotated" * 8)
    keys = release.keys()
    for step in (("rollback", "1"), ("rollback", "2"), ("upgrade", CHART)):
        release.helm(*step)
        assert release.keys() == keys, step
    release.helm("uninstall")


def test_a_new_installation_keeps_generated_keys_until_values_replace_them(kubectl):
    release = Release(kubectl, "generated-keys")
    release.helm("install", CHART)
    release.generate("credentials", accessKeyId="generated", secretAccessKey="generated")
    release.generate("token-key", key="generated" * 4)
    keys = release.keys()
    release.helm("uninstall")
    release.helm("install", CHART)
    assert release.keys() == keys, "programs know the access key, and hold iterators"
    release.helm("upgrade", CHART, f"--set=credentials.secretAccessKey={'given' * 8},gateway.tokenKey={'given' * 8}")
    credentials, token_key = release.keys()
    assert credentials["secretAccessKey"] == token_key["key"] != keys[1]["key"]
    release.helm("uninstall")
