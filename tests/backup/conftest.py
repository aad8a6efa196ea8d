"""Each test has a prefix of its own, in a directory or in MinIO."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from backup.sites import Site
from harness import kinesis as k


@pytest.fixture
def site(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Site]:
    if getattr(request, "param", "directory") == "minio":
        minio = request.getfixturevalue("minio")
        created = Site(tmp_path, minio.url(k.unique_name("backup")), minio.env())
    else:
        (tmp_path / "bucket").mkdir()
        created = Site(tmp_path, f"file://{tmp_path}/bucket", {})
    yield created
    created.discard()
