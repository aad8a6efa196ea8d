"""What is linked into the programs: a bill of materials in the format CycloneDX, and the licences.

A crate counts if `anabranch` or `anabranch-operator` depends on it, directly or not. Crates for builds, tests and macros are not
in the programs.
"""

from __future__ import annotations

import functools
import json
import platform
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from dist.release import ROOT, Program, Release, source_date
from image import debian, oci

PACKAGES = ("anabranch", "anabranch-operator")
TARGET = f"{platform.machine()}-unknown-linux-gnu"
LICENCES = ("LICEN[CS]E*", "COPYING*", "NOTICE*")


@dataclass(frozen=True)
class Crate:
    name: str
    version: str
    licence: str
    folder: Path
    #: Crates of this workspace have no source.
    published: bool
    dependencies: tuple[str, ...]

    @property
    def reference(self) -> str:
        return f"pkg:cargo/{self.name}@{self.version}"


@functools.cache
def crates() -> dict[str, Crate]:
    """The linked crates by their ID."""
    command = ["cargo", "metadata", "--locked", "--format-version", "1", "--filter-platform", TARGET]
    metadata = json.loads(subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout)
    packages = {package["id"]: package for package in metadata["packages"]}
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    found: dict[str, Crate] = {}
    waiting = [package["id"] for package in packages.values() if package["name"] in PACKAGES and package["source"] is None]
    while waiting:
        identity = waiting.pop()
        if identity in found:
            continue
        needs = [
            dependency["pkg"]
            for dependency in nodes[identity]["deps"]
            if any(kind["kind"] is None for kind in dependency["dep_kinds"]) and not _is_macro(packages[dependency["pkg"]])
        ]
        waiting += needs
        package = packages[identity]
        found[identity] = Crate(
            package["name"],
            package["version"],
            # A slash is an old form of "or".
            " OR ".join(name.strip() for name in (package["license"] or "NOASSERTION").split("/")),
            Path(package["manifest_path"]).parent,
            package["source"] is not None,
            tuple(sorted(needs)),
        )
    return dict(sorted(found.items(), key=lambda entry: entry[1].reference))


def _is_macro(package: dict) -> bool:
    return any("proc-macro" in target["kind"] for target in package["targets"])


def write_bill_of_materials(release: Release, program: Program) -> None:
    linked = crates()
    top = {"type": "application", "name": "anabranch", "version": release.version, "bom-ref": "anabranch"}
    components = [
        {
            "type": "library",
            "bom-ref": crate.reference,
            "name": crate.name,
            "version": crate.version,
            "licenses": [{"expression": crate.licence}],
            "purl": crate.reference,
        }
        for crate in linked.values()
    ]
    dependencies = [
        {"ref": crate.reference, "dependsOn": [linked[needed].reference for needed in crate.dependencies]}
        for crate in linked.values()
    ]
    system = _system_libraries(program)
    own = [crate.reference for crate in linked.values() if crate.name in PACKAGES and not crate.published]
    dependencies.append({"ref": "anabranch", "dependsOn": own + [component["bom-ref"] for component in system]})
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(source_date())), "component": top},
        "components": components + system,
        "dependencies": dependencies,
    }
    (release.target / f"anabranch-{release.version}.cdx.json").write_text(json.dumps(document, indent=1) + "\n")


def _system_libraries(program: Program) -> list[dict]:
    """RocksDB, whose version is part of its crate, and the Debian packages with the C and C++ libraries."""
    rocksdb = next(crate.version.partition("+")[2] for crate in crates().values() if crate.name == "librocksdb-sys")
    found = [("rocksdb", rocksdb, f"pkg:generic/rocksdb@{rocksdb}")]
    # The compiler links it statically.
    cxx = subprocess.run(["c++", "-print-file-name=libstdc++.a"], check=True, capture_output=True, text=True).stdout.strip()
    files = [*debian.libraries(program.path), oci.File(cxx, Path(cxx))]
    for file in debian.provenance(files):
        if file.path.startswith("/var/lib/dpkg/"):
            name = Path(file.path).name
            version = next(line.partition(" ")[2] for line in file.source.decode().splitlines() if line.startswith("Version: "))
            found.append((name, version, f"pkg:deb/debian/{name}@{version.replace('+', '%2B')}"))
    return [
        {"type": "library", "bom-ref": reference, "name": name, "version": version, "purl": reference}
        for name, version, reference in found
    ]


@functools.cache
def licences() -> str:
    """The licence texts of the linked crates, each text once."""
    texts: dict[str, list[str]] = {}
    for crate in (crate for crate in crates().values() if crate.published):
        # Some crates contain a C library, with its licence in a folder below.
        patterns = [pattern for name in LICENCES for pattern in (name, f"*/{name}")]
        files = [file for pattern in patterns for file in sorted(crate.folder.glob(pattern)) if file.is_file()]
        for text in [file.read_text(errors="replace").strip() for file in files] or [f"Licence: {crate.licence}"]:
            texts.setdefault(text, []).append(f"{crate.name} {crate.version}")
    separator = "\n\n" + "=" * 100 + "\n"
    parts = [f"{', '.join(dict.fromkeys(users))}\n\n{text}" for text, users in texts.items()]
    return separator.join(["Anabranch contains these libraries. Each has the licence below its name.", *parts]) + "\n"
