"""Parts run in order of what they need, and a stamp is good only for the inputs that it was written for."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from harness.kinesis import eventually
from runner.main import ROOT, chosen, main, with_needs
from runner.part import Lane, Part, Share, Stage
from runner.parts import PARTS
from runner.runs import CI, NIGHTLY, NIGHTLY_RUNS, TEST, Run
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
    assert [(it.passed, it.skipped_tests) for it in schedule.results] == [(True, {"test_disk.py": 2})]
    assert not (tmp_path / "nodes").exists()

    monkeypatch.setattr("os.geteuid", lambda: 0)
    schedule = run(tmp_path, *parts)
    assert not schedule.skipped
    assert [it.part.name for it in schedule.results if not it.passed] == ["browser"]


def test_no_test_starts_until_everything_is_installed_and_compiled(tmp_path: Path) -> None:
    test = Part("test", "test -e installed -a -e compiled", Lane.WAITING, ("src",))
    install = Part("install", "sleep 0.8; touch installed", Lane.INSTALL)
    assert [it.passed for it in run(tmp_path, test, install, Part("compile", "touch compiled")).results] == [True] * 3


def test_a_part_that_takes_all_cores_runs_alone_and_in_its_turn(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("runner.schedule.CORES", 2)
    first, last = (Part(name, f"echo {name} >>log; sleep 0.5; echo {name} >>log", Lane.WAITING, ("src",)) for name in "ac")
    run(tmp_path, first, Part("b", "echo b >>log; sleep 0.5; echo b >>log", Lane.CPU, ("src",)), last)
    assert (tmp_path / "log").read_text().split() == list("aabbcc")


def test_no_more_parts_run_than_there_are_cores(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("runner.schedule.CORES", 2)
    meet = "touch {0}; timeout 30 sh -c 'until [ -e {1} ]; do sleep 0.1; done'; sleep 0.3; touch ended"
    commands = {"a": meet.format("a", "b"), "b": meet.format("b", "a"), "c": "test -e ended"}
    schedule = run(tmp_path, *(Part(name, command, Lane.WAITING, ("src",)) for name, command in commands.items()))
    assert [it.passed for it in schedule.results] == [True] * 3


def test_ci_runs_the_parts_of_make_test_first_and_no_command_twice() -> None:
    test, ci = chosen([], TEST), chosen([], CI)
    assert ci[: len(test)] == test
    assert len({it.name for it in ci}) == len({it.command for it in ci}) == len(ci)


@pytest.mark.parametrize("budgeted", [TEST, CI, *NIGHTLY_RUNS], ids=lambda it: it.name)
def test_the_budgets_of_the_parts_fit_into_that_of_their_run(budgeted: Run) -> None:
    """On two cores, and after an edit in the crate `raft`."""
    edited = "dataplane/storage/raft/"
    parts = [it for it in chosen([], budgeted) if not it.subject or any(edited.startswith(f"{path}/") for path in it.subject)]
    assert [it.name for it in parts if it.budget_seconds is None] == []
    seconds = sum((it.budget_seconds or 0) / (1 if it.lane is Lane.CPU else 2) for it in with_needs(parts))
    assert seconds <= budgeted.budget_minutes * 60


def test_a_suite_that_ci_may_skip_runs_at_night() -> None:
    at_night = [it.name for it in chosen([], NIGHTLY)]
    assert len(set(at_night)) == len(at_night)
    assert {it.name for it in chosen([], CI) if it.subject} <= set(at_night)


def test_every_path_of_a_subject_exists() -> None:
    """After a folder has moved, its suite would never run again in CI."""
    paths = {path for part in PARTS for path in part.subject if not path.startswith(":") and "*" not in path}
    assert [path for path in paths if not (ROOT / path).exists()] == []


def test_a_part_that_is_asked_for_by_name_runs_all_its_tests() -> None:
    whole, core = chosen(["durability", "durability-core"], TEST)
    assert core.command == f"{whole.command} -m core"


@pytest.mark.parametrize("workers", ["0", "2"])
def test_a_resumed_part_runs_only_the_tests_that_have_not_passed(tmp_path: Path, workers: str) -> None:
    (tmp_path / "test_two.py").write_text(
        "import os\ndef test_first(): os.mkdir('only-once')\ndef test_second(): assert os.path.exists('repaired')\n"
    )
    environment = {**os.environ, "ANABRANCH_PASSED_TESTS": str(tmp_path / "passed"), "PYTHONPATH": str(ROOT / "tests")}
    command = [sys.executable, "-m", "pytest", "-p", "runner.resume", "-n", workers]

    def status() -> int:
        return subprocess.run(command, cwd=tmp_path, env=environment, timeout=120).returncode

    assert status() == 1
    assert (tmp_path / "passed").read_text() == "test_two.py::test_first\n"
    (tmp_path / "repaired").touch()
    assert [status(), status()] == [0, 0]


def test_a_part_that_hangs_is_stopped_with_its_children_and_its_log_is_printed(
    tmp_path: Path, capfd: pytest.CaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("runner.schedule.GOODBYE_SECONDS", 0.5)
    hangs = Part("hangs", "echo test_it; trap '' INT; sleep 600 & echo $! > child; wait")
    schedule = Schedule(tmp_path, tmp_path / "logs", [hangs, Part("ends", "true", Lane.INSTALL)], None, lambda part: None, 0.5)
    schedule.run()
    assert {it.part.name: it.passed for it in schedule.results} == {"hangs": False, "ends": True}
    assert "test_it" in capfd.readouterr().out
    child = Path("/proc", (tmp_path / "child").read_text().strip())
    eventually(lambda: not child.exists(), what="the end of the child")


def test_every_need_is_a_part_and_no_two_parts_have_one_name() -> None:
    names = [part.name for part in PARTS]
    assert len(set(names)) == len(names)
    assert {name for part in PARTS for name in part.needs} <= set(names)
    assert {it.name for it in with_needs(chosen(["api"], TEST))} == {"api", "python", "build", "rocksdb"}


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


def test_a_changed_tool_outdates_a_stamp_and_a_new_one_does_not(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    part = Part("a", "true")

    def stamps(*tools: str) -> Stamps:
        monkeypatch.setattr("runner.stamps.TOOLS", [f"printf '{tool}'" for tool in tools])
        return Stamps(tmp_path, tmp_path)

    stamps("rustc 1", "maven\t").write(part, "key")
    assert stamps("rustc 1", "maven\t3").has(part, "key")
    assert not stamps("rustc 2", "maven\t").has(part, "key")


@pytest.fixture
def ci(repository: Path, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch):
    """Runs CI in `repository`. Returns its exit status and the parts that ran. Files make a part fail or edit an input."""
    cache = tmp_path_factory.mktemp("cache")
    log = cache / "log"
    stages = {Stage.CI: Share(60)}
    parts = (
        Part("always", f"echo always >>{log}; [ ! -e edit ] || echo two >a.md", inputs=("a.rs", "a.md"), stages=stages),
        Part("suite", f"echo suite >>{log}; test ! -e broken-suite", inputs=("a.rs", "a.md"), stages=stages, subject=("a.md",)),
        Part("last", f"echo last >>{log}; test ! -e broken", inputs=("a.rs",), stages={Stage.CI: Share(0)}),
    )
    monkeypatch.setattr("runner.main.PARTS", parts)
    monkeypatch.setattr("runner.main.ROOT", repository)
    monkeypatch.setattr("runner.stamps.TOOLS", ())
    monkeypatch.setattr("signal.signal", lambda *_: None)
    monkeypatch.setattr("os.environ", {"PATH": os.environ["PATH"], "ANABRANCH_CACHE": str(cache), "CI": "true"})

    def run_ci(*arguments: str) -> tuple[int, list[str]]:
        log.write_text("")
        monkeypatch.setattr("sys.argv", ["run", "--ci", *arguments])
        return main(), log.read_text().split()

    return run_ci


def test_ci_skips_only_a_suite_that_has_passed_with_the_same_subject(ci, repository: Path) -> None:
    assert ci() == (0, ["always", "suite", "last"])
    assert ci() == (0, ["always", "last"])
    (repository / "a.rs").write_text("two")
    assert ci() == (0, ["always", "last"])
    (repository / "a.md").write_text("two")
    (repository / "broken-suite").touch()
    assert ci() == (1, ["always", "suite", "last"])
    assert ci() == (1, ["always", "suite", "last"])


def test_a_resumed_ci_runs_what_has_failed_or_changed(ci, repository: Path) -> None:
    (repository / "broken").touch()
    assert ci() == (1, ["always", "suite", "last"])
    (repository / "broken").unlink()
    assert ci("--resume") == (0, ["last"])
    (repository / "a.rs").write_text("two")
    assert ci("--resume") == (0, ["always", "last"])


def test_a_failure_outdates_an_earlier_pass(ci, repository: Path) -> None:
    assert ci()[0] == 0
    (repository / "broken").touch()
    assert ci() == (1, ["always", "last"])
    assert ci("--resume") == (1, ["last"])


def test_a_pass_with_another_binary_or_turn_does_not_count(ci) -> None:
    assert ci()[0] == 0
    for name in ("ANABRANCH_BIN", "ANABRANCH_TURN"):
        os.environ[name] = "other"
        assert ci("--resume") == (0, ["always", "suite", "last"])


def test_a_part_whose_inputs_change_during_the_run_gets_no_stamp(ci, repository: Path) -> None:
    (repository / "edit").touch()
    assert ci()[0] == 0
    (repository / "edit").unlink()
    (repository / "a.md").write_text("one")
    assert ci("--resume") == (0, ["always", "suite"])


def test_a_part_over_its_budget_is_named_and_passes(ci, capfd: pytest.CaptureFixture) -> None:
    assert ci()[0] == 0
    output = capfd.readouterr().out
    assert "Over budget: last " in output
    assert output.endswith("3 passed, 0 failed\n")
