"""What is linked into the programs: a bill of materials in the format CycloneDX, and the licences.

A crate counts if one of `PACKAGES` depends on it, directly or not. Crates for builds, tests and macros are not in the programs.
An npm package counts if the console needs it at run time.
"""

from __future__ import annotations

import functools
import json
import os
import platform
import subprocess
import time
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import quote

from dist.release import ROOT, Program, Release, source_date
from image import debian, oci

PACKAGES = ("anabranch", "anabranch-bench", "anabranch-operator")
#: The crate that contains the pages of the console, and their sources.
CONSOLE, CONSOLE_SOURCES = "anabranch-console", ROOT / "dataplane/api/console/ui"
TARGET = f"{platform.machine()}-unknown-linux-gnu"
LICENCES = ("LICEN[CS]E*", "COPYING*", "NOTICE*")


@dataclass(frozen=True)
class Library:
    #: `cargo` or `npm`, as in a package URL.
    registry: str
    name: str
    version: str
    licence: str
    folder: Path
    #: Crates of this workspace have no source.
    published: bool
    dependencies: tuple[str, ...]

    @property
    def reference(self) -> str:
        return f"pkg:{self.registry}/{quote(self.name)}@{self.version}"


@functools.cache
def libraries() -> dict[str, Library]:
    """The crates and the npm packages in the programs, by their ID."""
    found, packages = dict(crates()), _npm_packages()
    console = next(identity for identity, crate in found.items() if crate.name == CONSOLE)
    direct = json.loads((CONSOLE_SOURCES / "package.json").read_text())["dependencies"]
    found[console] = replace(found[console], dependencies=(*found[console].dependencies, *map("node_modules/{}".format, direct)))
    return found | packages


def _npm_packages() -> dict[str, Library]:
    """The npm packages in the pages of the console, by their path in its lock file."""
    script = ROOT / "tools/setup/console.sh"
    # The Dockerfile installs them in another stage.
    given = os.environ.get("ANABRANCH_CONSOLE_MODULES")
    modules = Path(given or subprocess.run([script], check=True, stdout=subprocess.PIPE, text=True).stdout.strip())
    locked = json.loads((CONSOLE_SOURCES / "package-lock.json").read_text())["packages"]

    def installed(name: str, user: str) -> str:
        """Node.js looks below the package that needs it, then below each one above."""
        paths = (str(folder / "node_modules" / name) for folder in (Path(user), *Path(user).parents))
        return next(path for path in paths if path in locked)

    return {
        path: Library(
            "npm",
            path.rpartition("node_modules/")[2],
            package["version"],
            package.get("license", "NOASSERTION"),
            modules.parent / path,
            True,
            tuple(installed(name, path) for name in package.get("dependencies", {})),
        )
        for path, package in locked.items()
        if path and not package.get("dev")
    }


@functools.cache
def crates() -> dict[str, Library]:
    """The linked crates by their ID."""
    command = ["cargo", "metadata", "--locked", "--format-version", "1", "--filter-platform", TARGET]
    metadata = json.loads(subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout)
    packages = {package["id"]: package for package in metadata["packages"]}
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    found: dict[str, Library] = {}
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
        found[identity] = Library(
            "cargo",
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
    linked = libraries()
    top = {"type": "application", "name": "anabranch", "version": release.version, "bom-ref": "anabranch"}
    components = [
        {
            "type": "library",
            "bom-ref": library.reference,
            "name": library.name,
            "version": library.version,
            "licenses": [{"expression": library.licence}],
            "purl": library.reference,
        }
        for library in linked.values()
    ]
    dependencies = [
        {"ref": library.reference, "dependsOn": [linked[needed].reference for needed in library.dependencies]}
        for library in linked.values()
    ]
    system = _system_libraries(program)
    own = [library.reference for library in linked.values() if library.name in PACKAGES and not library.published]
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
    """The licence texts of the libraries, each text once."""
    texts: dict[str, list[str]] = {}
    for library in (library for library in libraries().values() if library.published):
        # Some crates contain a C library, with its licence in a folder below.
        patterns = [pattern for name in LICENCES for pattern in (name, f"*/{name}")]
        files = [file for pattern in patterns for file in sorted(library.folder.glob(pattern)) if file.is_file()]
        for text in [file.read_text(errors="replace").strip() for file in files] or [f"Licence: {library.licence}"]:
            texts.setdefault(text, []).append(f"{library.name} {library.version}")
    separator = "\n\n" + "=" * 100 + "\n"
    parts = [f"{', '.join(dict.fromkeys(users))}\n\n{text}" for text, users in texts.items()]
    return separator.join(["Anabranch contains these libraries. Each has the licence below its name.", *parts]) + "\n"
