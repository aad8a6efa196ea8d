"""The test on the page about faults finds the careless producer, with the Python package around the binary under test."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from docs.pages import ROOT
from harness.server import binary

CARELESS, TEST, CAREFUL = re.findall(r"```python\n(.*?)```", (ROOT / "docs/develop/faults.md").read_text(), re.DOTALL)

LATER_TESTS = """
import subprocess

import pytest
from anabranch import PROGRAM, Server

MANIFESTS = '''
apiVersion: anabranch.dev/v1alpha1
kind: DataStream
metadata: {name: copies}
spec: {shards: 1}
---
apiVersion: anabranch.dev/v1alpha1
kind: Pipe
metadata: {name: copy}
spec: {stream: sales, to: {stream: {name: copies}}}
'''

def test_the_rules_of_the_last_test_are_gone(anabranch):
    assert anabranch.faults() == []

def test_a_rule_is_added_behind_the_back_of_the_fixture(request):
    server = request.getfixturevalue("anabranch")
    subprocess.run([PROGRAM, "faults", "add", "sales", "error"], env=server.environment, check=True)

def test_that_rule_is_gone_too(anabranch):
    assert anabranch.faults() == []

def test_manifests_are_applied_in_a_data_directory_of_the_test(tmp_path):
    with Server("--data-dir", str(tmp_path)) as server:
        server.run("streams", "create", "sales")
        server.apply(MANIFESTS)
        assert "copy" in server.run("pipe", "list")

def test_manifests_are_applied_and_their_pipe_meets_no_faults(anabranch, tmp_path):
    anabranch.add_fault("sales", "error")
    anabranch.add_fault("sales", "delay", operations=["ListShards"], share=0.5, seed=7, delay=0.25)
    anabranch.apply(MANIFESTS)
    (tmp_path / "all.yaml").write_text(MANIFESTS)
    anabranch.apply(tmp_path)
    anabranch.run("pipe", "wait", "copy", "--wait=1m")
    assert len(anabranch.run("records", "copies").splitlines()) == 10
    assert [(it["Injected"], it["DelayMillis"]) for it in anabranch.faults()] == [(0, None), (0, 250)]
    with pytest.raises(RuntimeError, match="slaes does not exist"):
        anabranch.add_fault("slaes", "error")
"""


def run_tests(folder: Path, producer: str) -> subprocess.CompletedProcess[str]:
    (folder / "producer.py").write_text(producer)
    command = [sys.executable, "-B", "-m", "pytest", "-q", "-p", "no:cacheprovider", "-p", "anabranch.pytest_plugin", "."]
    return subprocess.run(command, cwd=folder, env=os.environ | {"PYTHONPATH": ""}, capture_output=True, text=True, timeout=200)


def test_the_example_fails_for_the_careless_producer_only(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "tools/dist/files/python/anabranch", tmp_path / "anabranch")
    (tmp_path / "anabranch/bin").mkdir()
    (tmp_path / "anabranch/bin/anabranch").symlink_to(binary())
    (tmp_path / "test_producer.py").write_text(TEST)
    failed = run_tests(tmp_path, CARELESS)
    assert failed.returncode == 1 and "Right contains 3 more items" in failed.stdout, failed.stdout

    (tmp_path / "test_then.py").write_text(LATER_TESTS)
    passed = run_tests(tmp_path, CAREFUL)
    assert passed.returncode == 0 and "6 passed" in passed.stdout, passed.stdout
