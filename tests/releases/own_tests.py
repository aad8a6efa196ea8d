"""Runs the API, pipe, queue and command tests of a release against today's binary.

In the folder tests: python -m releases.own_tests RELEASE [ARGUMENTS OF PYTEST]

The tests come from Git with their own harness and libraries, because they are programs that were written against that release.
Unless the arguments name files, the run leaves out those that the next release has unchanged.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from harness.server import binary
from releases import own_exceptions, own_sources
from releases.own_exceptions import RELEASES, is_named

WORKERS = 4


def pytest_command(source: Path, release: str, workers: int) -> list[str]:
    return [str(source / "tools/setup/pytest.sh"), str(workers), "-p", "own_exceptions", f"--release={release}"]


def environment(*left_out: str) -> dict[str, str]:
    """At night too, the tests run their usual rounds. They import nothing from today's tree."""
    return {name: value for name, value in os.environ.items() if name not in ("ANABRANCH_NIGHTLY", "PYTHONPATH", *left_out)}


def unmatched_entries(source: Path, release: str, files: list[str]) -> list[str]:
    """The exceptions that name no test of a whole run. A collection of its own finds them, whatever this run selects."""
    entries = [entry for entry, _ in RELEASES[release].marks()]
    named_files = sorted({entry.partition("::")[0] for entry in entries} & set(files))
    if not named_files:
        return entries
    command = [*pytest_command(source, release, 0), "--collect-only", "--quiet", *named_files]
    whole = environment("ONLY", "ANABRANCH_PASSED_TESTS", "PYTEST_ADDOPTS")
    done = subprocess.run(command, env=whole, stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        sys.exit(f"{done.stdout}\ncannot collect the tests that own_exceptions.py lists for {release}")
    return [entry for entry in entries if not any(is_named(test, entry) for test in done.stdout.splitlines())]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("release", choices=list(RELEASES), help="the first seven digits of its commit")
    parser.add_argument("arguments", nargs=argparse.REMAINDER, help="for pytest")
    options = parser.parse_args()
    release = options.release
    later = dict(zip(list(RELEASES)[1:], RELEASES, strict=False)).get(release)
    os.environ["ANABRANCH_BIN"] = os.path.abspath(binary())
    with tempfile.TemporaryDirectory(prefix=f"anabranch-{release}-") as name:
        source = Path(name)
        own_sources.extract(release, source)
        shutil.copy(own_exceptions.__file__, source / "tests")
        files = own_sources.files_to_run(source, release, later)
        if unmatched := unmatched_entries(source, release, files):
            sys.exit("\n".join([f"these entries of own_exceptions.py match no test that runs for {release}:", *unmatched]))
        command = [*pytest_command(source, release, WORKERS), f"--override-ini=testpaths={' '.join(files)}", *options.arguments]
        return subprocess.run(command, env=environment()).returncode


if __name__ == "__main__":
    sys.exit(main())
