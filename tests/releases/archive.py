"""Archives of what a release stored: its data directories, the answers that it gave, and the time of its clock."""

from __future__ import annotations

import json
import subprocess
import time
from pathlib import Path
from typing import Any

from harness.clock import Clock

ARCHIVES = Path(__file__).parent / "archives"
#: The commit of the last release.
LAST = "3edb26c"
#: The commits of all releases, from 0.1 on.
RELEASES = ("31664f8", "743f1a3", "cda7e7b", "f92d422", "5cd5513", LAST)
#: When the first record of each archive is written: 2026-01-01T00:00:00Z.
START = 1_767_225_600
HOUR = 3600


def releases(kind: str) -> list[str]:
    """The releases that have an archive of a `server`, of `pods`, of `pipes`, of `sites` or of a `bucket`."""
    return sorted(path.name.partition("-")[0] for path in ARCHIVES.glob(f"*-{kind}.tar.xz"))


def since(first: str) -> tuple[str, ...]:
    """The releases from `first` on."""
    return RELEASES[RELEASES.index(first) :]


def built(release: str) -> Path:
    """The folder with bin/ and source/ of a release. The first call compiles it."""
    script = Path(__file__).parents[2] / "tools/setup/release.sh"
    return Path(subprocess.run([script, release], check=True, stdout=subprocess.PIPE, text=True).stdout.strip())


class FixedClock(Clock):
    """Runs from a given time on, whatever the date is."""

    def __init__(self, path: Path, now: float):
        super().__init__(path)
        self.move_to(now)

    def move_to(self, now: float) -> None:
        self.offset = round(now - time.time())
        self.set(f"{self.offset:+}")

    def now(self) -> float:
        return time.time() + self.offset


def pack(release: str, kind: str, folder: Path, facts: dict[str, Any], clock: FixedClock) -> None:
    """`folder` has the data directories."""
    (folder / "facts.json").write_text(json.dumps({**facts, "now": clock.now()}, indent=1))
    options = ["--sort=name", "--owner=0", "--group=0", "--numeric-owner", f"--mtime=@{START}", "--exclude=LOG*"]
    archive = ARCHIVES / f"{release}-{kind}.tar.xz"
    subprocess.run(["tar", "--create", "--use-compress-program=xz -9", *options, "-f", archive, "-C", folder, "."], check=True)


def unpack(release: str, kind: str, folder: Path) -> tuple[dict[str, Any], FixedClock]:
    """Returns the facts, and a clock that continues where the release stopped."""
    subprocess.run(["tar", "--extract", "--no-same-owner", "-f", ARCHIVES / f"{release}-{kind}.tar.xz", "-C", folder], check=True)
    facts = json.loads((folder / "facts.json").read_text())
    return facts, FixedClock(folder / "clock", facts["now"] + 1)


def assert_kept(expected: Any, found: Any, path: str = "") -> None:
    """A later release may add fields. All others must be equal."""
    if isinstance(expected, dict) and isinstance(found, dict):
        for key, value in expected.items():
            assert key in found, f"{path}/{key} is missing"
            assert_kept(value, found[key], f"{path}/{key}")
    elif isinstance(expected, list) and isinstance(found, list):
        assert len(found) == len(expected), f"{path} has {len(found)} items, not {len(expected)}"
        for index, (value, other) in enumerate(zip(expected, found, strict=True)):
            assert_kept(value, other, f"{path}/{index}")
    else:
        assert found == expected, f"{path} is {found!r}, not {expected!r}"
