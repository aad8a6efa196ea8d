"""The exit code of a clean stop says whether the bucket has all records."""

from __future__ import annotations

import os
import signal

import pytest

from backup.sites import Site, put, read
from harness import kinesis as k


@pytest.mark.parametrize("folder", ["", "tails", "points"], ids=["bucket", "tails", "points"])
def test_a_stop_without_a_complete_last_point_fails_and_the_next_one_makes_up_for_it(site: Site, folder: str) -> None:
    kinesis = site.start()
    put(kinesis, b"first")
    site.back_up()
    blocked, aside = site.scratch / "bucket" / folder, site.scratch / "aside"
    # A round between the rename and the link would create the folder again.
    site.server.process.send_signal(signal.SIGSTOP)
    os.waitpid(site.server.process.pid, os.WUNTRACED)
    blocked.rename(aside)
    blocked.symlink_to("nowhere")
    site.server.process.send_signal(signal.SIGCONT)
    put(kinesis, b"second")
    assert site.server.stop() == 1
    assert "are only in the data directory" in site.server.log()
    assert "last complete restore point (20" in site.server.log()

    blocked.unlink()
    aside.rename(blocked)
    assert read(k.client(site.server.start())) == [b"first", b"second"]
    assert site.server.stop() == 0
    assert read(site.recover()) == [b"first", b"second"]
