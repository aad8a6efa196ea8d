"""The objects in `owners/` are the oldest of a prefix, so a lifecycle rule takes them first. The points still name the owners."""

from __future__ import annotations

import pytest

from backup.sites import Site, put, read
from harness import kinesis as k

on_losses = pytest.mark.parametrize("kept", [0, 1], ids=["all", "newest"])


def restore_once(site: Site, kept: int) -> None:
    """Leaves two stopped servers, and the first `kept` objects of their claims."""
    put(site.start(), b"first")
    assert site.server.stop() == 0
    put(site.recover(), b"second")
    assert site.server.stop() == 0
    for path in site.objects("owners")[kept:]:
        path.unlink()


@on_losses
def test_the_points_of_the_next_restore_are_the_newest(site: Site, kept: int) -> None:
    restore_once(site, kept)
    put(site.recover(), b"third")
    assert site.server.stop() == 0
    assert site.objects("owners")[-1].name.startswith("0000000003-")
    assert read(site.recover()) == [b"first", b"second", b"third"]


@on_losses
def test_only_the_owner_starts(site: Site, kept: int) -> None:
    restore_once(site, kept)
    first, owner = site.servers
    with pytest.raises(RuntimeError, match="belongs to another installation"):
        site.new_server().start()
    with pytest.raises(RuntimeError, match="was restored elsewhere"):
        first.start()
    put(k.client(owner.start()), b"third")
    site.back_up()
    assert owner.stop() == 0
    assert len(site.objects("owners")) == kept + 1
    assert read(site.recover()) == [b"first", b"second", b"third"]
