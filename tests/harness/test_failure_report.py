"""The report of a failed test, which `conftest.py` extends by logs."""

import subprocess
import sys
from pathlib import Path

TESTS = """
import time
import pytest
from harness.server import Server

class SlowLog(Server):
    def __init__(self):
        pass

    def log_tail(self, lines):
        time.sleep(3)
        return "the last line"

@pytest.mark.timeout(2)
@pytest.mark.parametrize("server", [SlowLog()])
def test_fails(server):
    assert False

def test_next():
    pass
"""


def test_the_run_continues_if_collecting_logs_outlasts_the_timeout(tmp_path):
    (tmp_path / "test_inner.py").write_text(TESTS)
    command = [sys.executable, "-B", "-m", "pytest", "-p", "conftest", "--rootdir", tmp_path, tmp_path]
    done = subprocess.run(command, cwd=Path(__file__).parents[1], env={}, capture_output=True, text=True, timeout=120)
    assert "1 failed, 1 passed" in done.stdout, done
    assert "the last line" in done.stdout
