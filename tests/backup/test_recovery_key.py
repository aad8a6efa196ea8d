"""A change of the recovery key, and what a restore learns from the key."""

from __future__ import annotations

import pytest

from backup.sites import Site, put, read
from backup.test_restore import recovery_key
from harness import credentials
from harness import kinesis as k


def test_each_point_needs_the_key_of_its_time(site: Site) -> None:
    old, new = recovery_key(site, "old"), recovery_key(site, "new")
    put(site.start(*old), b"first")
    before = site.back_up()["time"]
    assert site.server.stop() == 0
    put(k.client(site.new_server(*new, data_dir=site.server.data_dir).start()), b"second")
    assert site.server.stop() == 0

    assert "another recovery key" in site.restore(*old, code=1)[1].stderr
    assert "another recovery key" in site.restore(*new, "--to", before, code=1)[1].stderr
    assert read(site.recover(*old, "--to", before, "--read-only")) == [b"first"]
    assert read(site.recover(*new)) == [b"first", b"second"]


@pytest.mark.parametrize("is_anonymous", [True, False])
def test_the_start_command_has_the_authentication_of_the_old_server(site: Site, is_anonymous: bool) -> None:
    key = recovery_key(site)
    users = () if is_anonymous else ("--credentials", str(credentials.write(site.scratch / "users.yaml")))
    server = site.new_server(*key, *users)
    server.anonymous = is_anonymous
    assert server.start().stop() == 0
    advice = site.restore(*key)[1].stderr
    assert ("--allow-anonymous" in advice, "--credentials" in advice) == (is_anonymous, not is_anonymous)
