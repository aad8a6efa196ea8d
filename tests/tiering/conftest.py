"""Each test has a server, and a bucket in a directory or a prefix in an S3 server behind a proxy."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from harness.bucket_proxy import BucketProxy
from harness.clock import LIBRARY
from tiering.tiered import Tiered


@pytest.fixture
def tiered(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Tiered]:
    if LIBRARY is None:
        pytest.skip("Debian package faketime is not installed")
    kind = getattr(request, "param", "directory")
    with ExitStack() as stack:
        if kind == "directory":
            created = Tiered(tmp_path)
        else:
            s3 = request.getfixturevalue(kind)
            created = Tiered(tmp_path, s3, stack.enter_context(BucketProxy(s3.endpoint)))
        stack.callback(created.server.discard)
        yield created
        print(created.server.log_tail())
