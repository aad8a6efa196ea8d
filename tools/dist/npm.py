"""Packages for npm: one for each platform with the program, and one that depends on them and that users install.

npm skips the optional dependencies for other platforms.
"""

from __future__ import annotations

import json
import shutil
from pathlib import Path

from dist import archives, documents
from dist.release import ARCHITECTURES, FILES, KUBECTL_PLUGIN, Program, Release


def build_platform(release: Release, program: Program) -> None:
    platform = f"linux-{program.architecture.node}"
    folder = release.stage(f"npm-{platform}") / "package"
    program.install(folder)
    documents.write_licences(folder)
    _describe(
        release,
        folder,
        f"@anabranch/{platform}",
        {
            "description": f"Anabranch for {platform}. Install the package `anabranch` instead",
            "os": ["linux"],
            "cpu": [program.architecture.node],
            "libc": ["glibc"],
        },
    )
    archives.tar_gz(release, folder, f"anabranch-npm-{platform}-{release.version}.tgz")


def build(release: Release) -> None:
    folder = release.stage("npm") / "package"
    shutil.copytree(FILES / "npm", folder)
    (folder / "command.js").chmod(0o755)
    shutil.copy(documents.ROOT / "LICENSE", folder)
    platforms = [f"@anabranch/linux-{architecture.node}" for architecture in ARCHITECTURES.values()]
    _describe(
        release,
        folder,
        "anabranch",
        {
            "description": "A server for the Amazon Kinesis Data Streams API, with a set-up for Jest and Vitest",
            "keywords": ["kinesis", "aws", "streaming", "testing", "jest", "vitest"],
            "main": "index.js",
            "types": "index.d.ts",
            "exports": {".": {"types": "./index.d.ts", "default": "./index.js"}, "./setup": "./setup.js"},
            "bin": {"anabranch": "command.js", KUBECTL_PLUGIN: "command.js"},
            "engines": {"node": ">=18"},
            "optionalDependencies": dict.fromkeys(platforms, release.version),
        },
    )
    archives.tar_gz(release, folder, f"anabranch-npm-{release.version}.tgz")


def _describe(release: Release, folder: Path, name: str, more: dict) -> None:
    # The packages with a scope are private by default.
    description = {
        "name": name,
        "version": release.version,
        "license": "Apache-2.0",
        "publishConfig": {"access": "public"},
        **more,
    }
    (folder / "package.json").write_text(json.dumps(description, indent=2) + "\n")
