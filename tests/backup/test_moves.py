"""A server, or a copy of its data directory, changes its prefix."""

from __future__ import annotations

import shutil

import pytest

from backup.sites import Site, put, read
from harness import kinesis as k


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_copy_that_has_made_more_points_elsewhere_is_refused(site: Site, is_restored: bool) -> None:
    put(site.start(), b"old")
    assert site.server.stop() == 0
    directory = site.restore()[0] if is_restored else site.server.data_dir
    copy = shutil.copytree(directory, site.scratch / "copy")
    other = shutil.copytree(site.scratch / "bucket", site.scratch / "other")
    put(k.client(site.new_server(data_dir=directory).start()), b"newer")
    assert site.server.stop() == 0

    home, site.url = site.url, f"file://{other}"
    site.new_server(data_dir=copy).start()
    k.eventually(lambda: len(list(other.glob("points/*/*"))) > len(site.objects("points")) + 5, what="more points")
    assert site.server.stop() == 0
    site.url = home
    for _ in range(2):
        with pytest.raises(RuntimeError, match="must be an old copy"):
            site.new_server(data_dir=copy).start()
    assert read(site.recover()) == [b"old", b"newer"]


@pytest.mark.parametrize("is_copied_back", [False, True])
def test_a_server_moves_to_another_prefix_and_back(site: Site, is_copied_back: bool) -> None:
    put(site.start(), b"first")
    assert site.server.stop() == 0
    directory, bucket = site.server.data_dir, site.scratch / "bucket"
    other = shutil.copytree(bucket, site.scratch / "other")
    home, site.url = site.url, f"file://{other}"
    put(k.client(site.new_server(data_dir=directory).start()), b"second")
    assert site.server.stop() == 0
    if is_copied_back:
        shutil.copytree(other, bucket, dirs_exist_ok=True)
    site.url = home
    put(k.client(site.new_server(data_dir=directory).start()), b"third")
    assert site.server.stop() == 0
    assert read(site.recover()) == [b"first", b"second", b"third"]
