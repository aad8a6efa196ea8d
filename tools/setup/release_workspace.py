#!/usr/bin/env python3
"""Let a copy of another commit reuse our compiled dependencies: release_workspace.py OUR_ROOT COPY.

Cargo reuses a dependency only if its version, features, profile and flags are the same. The copy keeps its code and the
versions in its lock file. It gets our profiles, our flags and the features that we select.
"""

import json
import re
import shutil
import sys
from pathlib import Path

FEATURES = "tools/features"


def tables(manifest: Path, *, profiles: bool) -> str:
    """The tables of a manifest that are profiles, or all others."""
    found = re.split(r"(?m)^(?=\[)", manifest.read_text())
    return "".join(table for table in found if table.startswith("[profile.") == profiles)


def locked(lock: Path) -> dict[tuple[str, str], str]:
    """The packages of registries, by name and by the part of the version that makes two versions incompatible."""
    found = {}
    for package in lock.read_text().split("[[package]]\n")[1:]:
        if match := re.match(r'name = "(.+)"\nversion = "((?:0\.)*\d+).*"\nsource = ', package):
            found[match[1], match[2]] = f"\n[[package]]\n{package}"
    return found


def select_our_features(ours: Path, copy: Path) -> None:
    """Replaces their crate of features by one that depends on ours, and locks the libraries that only we have."""
    member = copy / FEATURES
    shutil.rmtree(member, ignore_errors=True)
    (member / "src").mkdir(parents=True)
    (member / "src/lib.rs").touch()
    (member / "Cargo.toml").write_text(
        '[package]\nname = "our-features"\nedition = "2024"\n\n'
        f"[dependencies]\nanabranch-features.path = {json.dumps(str(ours / FEATURES))}\n"
    )
    theirs = locked(copy / "Cargo.lock")
    with (copy / "Cargo.lock").open("a") as lock:
        lock.writelines(package for key, package in locked(ours / "Cargo.lock").items() if key not in theirs)


def main() -> None:
    ours, copy = map(Path, sys.argv[1:])
    manifest = tables(copy / "Cargo.toml", profiles=False) + tables(ours / "Cargo.toml", profiles=True)
    (copy / "Cargo.toml").write_text(manifest)
    select_our_features(ours, copy)
    for name in (".cargo/config.toml", "rust-toolchain.toml"):
        shutil.copy(ours / name, copy / name)


if __name__ == "__main__":
    main()
