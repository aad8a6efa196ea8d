"""Parts run in order of what they need, and a stamp is good only for the inputs that it was written for."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from harness.kinesis import eventually
from runner.main import with_needs
from runner.parts import PARTS, Lane, Part
from runner.schedule import Schedule
from runner.stamps import Stamps


def run(folder: Path, *parts: Part) -> Schedule:
    schedule = Schedule(folder, folder / "logs", list(parts), None, lambda part: None)
    schedule.run()
    return schedule


def test_a_part_starts_when_what_it_needs_has_passed(tmp_path: Path) -> None:
    schedule = run(tmp_path, Part("last", "test -e first", needs=("first",)), Part("first", "sleep 0.5; touch first"))
    assert {it.part.name: it.passed for it in schedule.results} == {"first": True, "last": True}


def test_a_part_whose_needs_fail_does_not_run_and_the_others_do(tmp_path: Path) -> None:
    schedule = run(
        tmp_path, Part("a", "false"), Part("b", "true", needs=("a",)), Part("c", "true", needs=("b",)), Part("d", "true")
    )
    assert [it.name for it in schedule.blocked] == ["b", "c"]
    assert {it.part.name: it.passed for it in schedule.results} == {"a": False, "d": True}


def test_without_root_what_cannot_run_is_skipped_with_its_reason(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    parts = (
        Part("nodes", "touch nodes", needs_root=True),
        Part("cluster", "true", needs=("nodes",)),
        Part("browser", "echo installing; echo needs chromium; exit 77"),
        Part("disks", "echo 'SKIPPED [2] test_disk.py:7: needs a mount'"),
    )
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    schedule = run(tmp_path, *parts)
    assert schedule.skipped == {"nodes": "needs root", "cluster": "needs root", "browser": "needs chromium"}
    assert [(it.passed, it.skipped_tests) for it in schedule.results] == [(True, ["[2] test_disk.py:7: needs a mount"])]
    assert not (tmp_path / "nodes").exists()

    monkeypatch.setattr("os.geteuid", lambda: 0)
    schedule = run(tmp_path, *parts)
    assert not schedule.skipped
    assert [it.part.name for it in schedule.results if not it.passed] == ["browser"]


@pytest.mark.skipif(not Path("/proc/self/autogroup").exists(), reason="this kernel has no autogroups")
def test_compilers_have_a_lower_priority_than_other_sessions(tmp_path: Path) -> None:
    command = "timeout 30 sh -c 'until grep --quiet \"nice 10$\" /proc/self/autogroup; do sleep 0.1; done'"
    assert [it.passed for it in run(tmp_path, Part("compiler", command)).results] == [True]


def test_a_part_that_looks_at_the_whole_machine_runs_alone(tmp_path: Path) -> None:
    alone = Part("alone", "test ! -e busy", Lane.ALONE)
    others = [Part(name, "touch busy; sleep 0.3; rm -f busy", Lane.WAITING) for name in ("a", "b", "c")]
    schedule = run(tmp_path, *others[:2], alone, others[2])
    assert all(it.passed for it in schedule.results) and len(schedule.results) == 4


def test_a_part_that_hangs_is_stopped_with_its_children_and_its_log_is_printed(
    tmp_path: Path, capfd: pytest.CaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("runner.schedule.GOODBYE_SECONDS", 0.5)
    hangs = Part("hangs", "echo test_it; trap '' INT; sleep 600 & echo $! > child; wait")
    schedule = Schedule(tmp_path, tmp_path / "logs", [hangs, Part("ends", "true")], None, lambda part: None, 0.5)
    schedule.run()
    assert {it.part.name: it.passed for it in schedule.results} == {"hangs": False, "ends": True}
    assert "test_it" in capfd.readouterr().out
    child = Path("/proc", (tmp_path / "child").read_text().strip())
    eventually(lambda: not child.exists(), what="the end of the child")


def test_every_need_is_a_part_and_no_two_parts_have_one_name() -> None:
    names = [part.name for part in PARTS]
    assert len(set(names)) == len(names)
    assert {it.name for it in with_needs(list(PARTS))} == set(names)


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    (tmp_path / "a.rs").write_text("one")
    (tmp_path / "a.md").write_text("one")
    git(tmp_path, "init", "--quiet")
    commit(tmp_path)
    return tmp_path


def git(folder: Path, *arguments: str) -> None:
    subprocess.run(["git", "-c", "user.name=a", "-c", "user.email=a", *arguments], cwd=folder, check=True)


def commit(folder: Path) -> None:
    git(folder, "add", "--all")
    git(folder, "commit", "--quiet", "--message", "Change it")


def test_a_key_follows_the_content_of_the_inputs_committed_or_not(repository: Path) -> None:
    part = Part("a", "true", inputs=(".", ":(exclude)*.md"))

    def key() -> str:
        return Stamps(repository, repository).key(part)

    before = key()
    (repository / "a.md").write_text("two")
    assert key() == before, "a document is no input"
    (repository / "a.rs").write_text("two")
    changed = key()
    assert changed != before
    commit(repository)
    assert key() == changed
    (repository / "b.rs").write_text("new")
    assert key() not in (before, changed), "a file that Git does not know yet counts"
    (repository / "b.rs").unlink()
    (repository / "a.rs").write_text("one")
    assert key() == before
    (repository / "a.rs").unlink()
    assert key() not in (before, changed)
