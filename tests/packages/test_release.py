"""The files beside the packages, and that a second run makes the same bytes."""

from __future__ import annotations

import json
import subprocess
import tarfile

import pytest

from packages.conftest import TESTS, make


def test_checksums(packages):
    subprocess.run(["sha256sum", "--check", "--strict", "SHA256SUMS"], cwd=packages, check=True)


@pytest.mark.nightly
def test_second_run_makes_the_same_bytes(packages, tmp_path):
    again = make(tmp_path / "again")
    assert (again / "SHA256SUMS").read_text() == (packages / "SHA256SUMS").read_text()


def test_krew_manifest_has_the_checksum_of_the_archive(packages, package):
    archive = package("anabranch-*-linux-*.tar.gz").name
    checksum = next(line.split()[0] for line in (packages / "SHA256SUMS").read_text().splitlines() if line.endswith(archive))
    manifest = (packages / "anabranch.yaml").read_text()
    assert f"sha256: {checksum}\n" in manifest
    assert f"/{archive}\n" in manifest


def test_bill_of_materials_lists_what_is_linked(package):
    document = json.loads(package("*.cdx.json").read_text())
    names = {component["name"] for component in document["components"]}
    assert names >= {"anabranch-bench", "anabranch-store-rocksdb", "libc6", "rocksdb", "tokio"}
    assert names >= {"@preact/signals", "@preact/signals-core", "preact", "uplot"}
    # A macro and a build tool.
    assert not names & {"serde_derive", "vite"}
    known = {component["bom-ref"] for component in document["components"]} | {"anabranch"}
    for entry in document["dependencies"]:
        assert known >= {entry["ref"], *entry["dependsOn"]}


def test_image_has_the_licences_of_its_libraries(package):
    with tarfile.open(package("anabranch-*-image-*.tar")) as image:

        def blob(descriptor):
            return image.extractfile("blobs/" + descriptor["digest"].replace(":", "/"))

        (manifest,) = json.load(image.extractfile("index.json"))["manifests"]
        with tarfile.open(fileobj=blob(json.load(blob(manifest))["layers"][-1])) as layer:
            assert b"preact" in layer.extractfile("usr/share/doc/anabranch/THIRD-PARTY-LICENSES").read()


def test_chart_names_the_published_image(package):
    helm = subprocess.run([TESTS / "../tools/setup/helm.sh"], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    (chart,) = [path for path in package("anabranch.yaml").parent.glob("anabranch-*.tgz") if "npm" not in path.name]
    rendered = subprocess.run(
        [helm, "template", "it", chart, "--kube-version", "1.30.0"], check=True, stdout=subprocess.PIPE, text=True
    ).stdout
    assert "image: registry.example.com/anabranch:" in rendered
    assert "localhost/anabranch" not in rendered
