"""Shell completions and licences, which several packages contain."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from dist import dependencies
from dist.release import ROOT, Release


def write_completions(release: Release, **files: Path) -> None:
    """Write the completions of each shell to a file, as the program for this machine prints them."""
    for shell, file in files.items():
        file.parent.mkdir(parents=True, exist_ok=True)
        with open(file, "wb") as output:
            subprocess.run([release.native_program, "completions", shell], check=True, stdout=output)


def write_licences(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(ROOT / "LICENSE", folder / "LICENSE")
    (folder / "THIRD-PARTY-LICENSES").write_text(dependencies.licences())
