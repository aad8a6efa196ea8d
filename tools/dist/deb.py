"""Debian packages with a systemd service."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from dist import archives, documents
from dist.release import FILES, KUBECTL_PLUGIN, Program, Release, source_date

SCRIPTS = ("postinst", "prerm", "postrm")
CONFIGURATION = "etc/anabranch/anabranch.yaml"

CONTROL = """\
Package: anabranch
Version: {version}
Architecture: {architecture}
Maintainer: The Anabranch maintainers
Installed-Size: {size}
Depends: adduser, {libraries}
Section: database
Priority: optional
Description: Server for the Amazon Kinesis Data Streams API
 Anabranch stores streams on one machine or in a Kubernetes cluster. Every AWS
 SDK works with it after its endpoint URL is changed.
"""


def build(release: Release, program: Program) -> None:
    architecture = program.architecture.name
    root = release.stage(f"deb-{architecture}")
    program.install(root / "usr/bin")
    (root / "usr/bin" / KUBECTL_PLUGIN).symlink_to("anabranch")
    archives.copy(FILES / "deb/anabranch.service", root / "usr/lib/systemd/system/anabranch.service")
    archives.copy(FILES / "deb/anabranch.yaml", root / CONFIGURATION)
    documents.write_completions(
        release,
        bash=root / "usr/share/bash-completion/completions/anabranch",
        zsh=root / "usr/share/zsh/vendor-completions/_anabranch",
        fish=root / "usr/share/fish/vendor_completions.d/anabranch.fish",
    )
    about = root / "usr/share/doc/anabranch"
    documents.write_licences(about)
    (about / "LICENSE").rename(about / "copyright")
    size = sum(path.lstat().st_size for path in root.rglob("*")) // 1024
    for script in SCRIPTS:
        archives.copy(FILES / "deb" / script, root / "DEBIAN" / script)
    (root / "DEBIAN/conffiles").write_text(f"/{CONFIGURATION}\n")
    libraries = ", ".join(sorted({_package(library, program) for library in program.libraries}))
    control = CONTROL.format(version=release.version, architecture=architecture, size=size, libraries=libraries)
    (root / "DEBIAN/control").write_text(control)
    _normalise(root)
    compression = "-Zxz" if release.compression else "-Znone"
    command = ["dpkg-deb", "--root-owner-group", "--threads-max=1", compression, "--build", root]
    target = release.target / f"anabranch_{release.version}_{architecture}.deb"
    # dpkg-deb takes the time stamp of the archive from the environment, and cuts later ones of files.
    environment = {**os.environ, "SOURCE_DATE_EPOCH": str(source_date())}
    subprocess.run([*command, target], check=True, env=environment, stdout=subprocess.DEVNULL)


def _package(library: str, program: Program) -> str:
    """The Debian package of a shared library."""
    if library == "libgcc_s.so.1":
        return "libgcc-s1"
    if library == "libstdc++.so.6":
        return "libstdc++6 (>= 12)"
    return f"libc6 (>= {program.glibc})"


def _normalise(root: Path) -> None:
    """Modes and times that do not depend on the umask and on when the folder was made."""
    for path in [root, *root.rglob("*")]:
        if not path.is_symlink():
            path.chmod(0o755 if path.is_dir() or path.stat().st_mode & 0o100 else 0o644)
        os.utime(path, (source_date(),) * 2, follow_symlinks=False)
