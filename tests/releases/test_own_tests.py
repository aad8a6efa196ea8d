"""The run of a release's own tests excuses and leaves out no more than it says."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from releases import own_exceptions, own_sources, own_tests
from releases.archive import LAST

MODULES = {
    "conftest.py": 'pytest_plugins = ("harness.buckets",)',
    "harness/buckets.py": "",
    "harness/client.py": "import harness.wire",
    "harness/wire.py": "",
    "api/test_client.py": "from harness import client",
    "api/test_page.py": 'PAGE = ROOT / "docs/page.md"',
}


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def test_the_last_release_comes_first():
    assert next(iter(own_exceptions.RELEASES)) == LAST


@pytest.mark.parametrize(
    ("changed", "is_same_effect", "expected"),
    [
        ("README.md", False, []),
        ("docs/page.md", False, ["test_page"]),
        ("tests/harness/wire.py", False, ["test_client"]),
        ("tests/harness/wire.py", True, []),
        ("tests/harness/buckets.py", False, ["test_client", "test_page"]),
        ("tests/api/test_page.py", True, ["test_page"]),
    ],
)
def test_a_file_runs_again_if_anything_that_it_uses_differs(tmp_path, changed, is_same_effect, expected):
    write(tmp_path / "tests", MODULES)
    files = sorted(tmp_path.glob("tests/api/*.py"))
    found = own_sources.differing(tmp_path, files, {changed}, {changed} if is_same_effect else set())
    assert [file.stem for file in found] == expected


@pytest.fixture
def source(tmp_path):
    """A release with a passing, a failing and a nightly test."""
    tests = (
        "import pytest\ndef test_passes(): pass\ndef test_fails(): assert 0\n@pytest.mark.nightly\ndef test_long(): assert 0\n"
    )
    script = f'#!/bin/sh\ncd {tmp_path}/tests\nshift\nexec {sys.executable} -m pytest "$@"\n'
    write(
        tmp_path, {"tests/test_a.py": tests, "tests/pytest.ini": "[pytest]\nmarkers = nightly", "tools/setup/pytest.sh": script}
    )
    (tmp_path / "tools/setup/pytest.sh").chmod(0o755)
    (tmp_path / "tests/own_exceptions.py").write_text(Path(own_exceptions.__file__).read_text())
    return tmp_path


@pytest.mark.parametrize("kind", ["corrected", "own_version", "broken"])
def test_a_listed_test_must_fail(source, kind):
    entries = {"test_a.py::test_passes": "why", "test_a.py::test_fails": "why"}
    with (source / "tests/own_exceptions.py").open("a") as plugin:
        print(f"RELEASES[{LAST!r}] = Exceptions({kind}={entries!r})", file=plugin)
    command = [*own_tests.pytest_command(source, LAST, 0), "-k", "test_"]
    done = subprocess.run(command, env=own_tests.environment("PYTEST_ADDOPTS"), capture_output=True, text=True, timeout=120)
    assert "FAILED test_a.py::test_passes" in done.stdout and "1 failed, 1 deselected, 1 xfailed" in done.stdout, done


def test_an_entry_must_match_a_test_that_runs(source, monkeypatch):
    unmatched = ["test_a.py::test_fail", "test_a.py::test_long", "test_b.py::test_fails"]
    entries = dict.fromkeys(["test_a.py::test_fails", *unmatched], "why")
    monkeypatch.setitem(own_exceptions.RELEASES, LAST, own_exceptions.Exceptions(corrected=entries))
    assert own_tests.unmatched_entries(source, LAST, ["test_a.py"]) == unmatched
