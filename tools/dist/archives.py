"""Archives that are the same on every run: names are sorted, and owners, modes and times do not come from this machine."""

from __future__ import annotations

import gzip
import shutil
import tarfile
import time
import zipfile
from pathlib import Path

from dist.release import Release, source_date


def copy(source: Path, target: Path) -> None:
    """Copy a file and its mode, and create the folder for it."""
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)


def tar_gz(release: Release, folder: Path, name: str) -> None:
    """Pack a folder, with its own name in front of each path."""
    date = source_date()

    def normal(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = entry.gid = 0
        entry.uname = entry.gname = "root"
        entry.mtime = date
        entry.mode = 0o755 if entry.isdir() or entry.mode & 0o100 else 0o644
        return entry

    with (
        open(release.target / name, "wb") as file,
        gzip.GzipFile("", "wb", release.compression, file, date) as packed,
        tarfile.open(fileobj=packed, mode="w", format=tarfile.USTAR_FORMAT) as archive,
    ):
        archive.add(folder, folder.name, filter=normal)


def zip_file(release: Release, folder: Path, name: str) -> None:
    """Pack the contents of a folder."""
    date = time.gmtime(source_date())[:6]
    with zipfile.ZipFile(release.target / name, "w") as archive:
        for path in sorted(path for path in folder.rglob("*") if path.is_file()):
            entry = zipfile.ZipInfo(str(path.relative_to(folder)), date)
            entry.external_attr = (0o100755 if path.stat().st_mode & 0o100 else 0o100644) << 16
            archive.writestr(entry, path.read_bytes(), zipfile.ZIP_DEFLATED, release.compression)
