"""The program in a `.tar.gz`, and a manifest with which krew installs it as a plugin of kubectl.

The archive contains no links, because krew refuses them.
"""

from __future__ import annotations

import hashlib
import shutil

from dist import archives, documents
from dist.release import FILES, Program, Release

MANIFEST = """\
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: anabranch
spec:
  version: v{version}
  shortDescription: Manage Kinesis streams in a cluster
  description: |
    Anabranch serves the API of Amazon Kinesis Data Streams in a Kubernetes cluster. The plugin creates streams, writes and
    reads records, and shows shards and consumers.
  platforms:
"""
PLATFORM = """\
  - selector: {{matchLabels: {{os: linux, arch: {architecture}}}}}
    uri: {address}/{name}.tar.gz
    sha256: {checksum}
    bin: anabranch
    files:
    - {{from: {name}/anabranch, to: .}}
    - {{from: {name}/anabranch-bench, to: .}}
    - {{from: {name}/LICENSE, to: .}}
"""


def build(release: Release, program: Program) -> None:
    name = _name(release, program)
    folder = release.stage(name)
    program.install(folder)
    shutil.copy(FILES / "archive/README.md", folder)
    documents.write_licences(folder)
    completions = folder / "completions"
    documents.write_completions(
        release, bash=completions / "anabranch.bash", zsh=completions / "_anabranch", fish=completions / "anabranch.fish"
    )
    archives.tar_gz(release, folder, f"{name}.tar.gz")


def write_krew_manifest(release: Release, programs: list[Program]) -> None:
    text = MANIFEST.format(version=release.version)
    for program in programs:
        name = _name(release, program)
        checksum = hashlib.sha256((release.target / f"{name}.tar.gz").read_bytes()).hexdigest()
        text += PLATFORM.format(architecture=program.architecture.name, address=release.address, name=name, checksum=checksum)
    (release.target / "anabranch.yaml").write_text(text)


def _name(release: Release, program: Program) -> str:
    return f"anabranch-{release.version}-linux-{program.architecture.name}"
