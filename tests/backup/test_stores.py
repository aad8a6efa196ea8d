"""Stores that differ from MinIO, or that misbehave. Each one works, or the message names the cause."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

import pytest

from backup.sites import Site, put, read
from harness import kinesis as k
from harness.bucket_proxy import BucketProxy, Request
from harness.buckets import Minio

pytestmark = pytest.mark.parametrize("site", ["minio"], indirect=True)


@pytest.fixture
def proxy(site: Site, minio: Minio) -> Iterator[BucketProxy]:
    with BucketProxy(minio.endpoint) as started:
        site.env = minio.env(started.endpoint)
        yield started


def error(code: str) -> str:
    return f"<Error><Code>{code}</Code><Message>from the proxy</Message></Error>"


def back_up_one_record(site: Site) -> None:
    put(site.start(), b"one")
    site.back_up()
    site.lose_server()


def test_uploads_have_the_checksum_that_object_lock_requires(site: Site, proxy: BucketProxy) -> None:
    back_up_one_record(site)
    uploads = [it for it in proxy.requests if it.kind == "PUT"]
    assert uploads and all("x-amz-checksum-sha256" in it.header_names for it in uploads)


def test_old_objects_are_deleted_without_bulk_deletes(site: Site, proxy: BucketProxy) -> None:
    site.start("--restore-window", "1s")
    deletions = k.eventually(lambda: [it for it in list(proxy.requests) if it.kind == "DELETE"], what="a deletion")
    # A bulk delete has no key in its URL.
    assert all(it.key for it in deletions)


def test_commands_outlast_throttling(site: Site, proxy: BucketProxy) -> None:
    back_up_one_record(site)

    def throttle(kind: str) -> None:
        numbers = itertools.count()
        proxy.response = lambda it: (503, error("SlowDown")) if it.kind == kind and next(numbers) < 4 else None

    throttle("LIST")
    site.run("backup", "verify", site.url)
    throttle("PUT")
    assert read(site.recover()) == [b"one"]


def test_a_response_that_is_cut_or_refused_ends_a_restore_with_its_cause(site: Site, proxy: BucketProxy) -> None:
    back_up_one_record(site)
    cut = "<ListBucketResult><IsTruncated>true</IsTruncated><NextMarker>a</NextMarker></ListBucketResult>"
    endless = "<ListBucketResult><NextContinuationToken>a</NextContinuationToken></ListBucketResult>"
    for kind, status, body, cause in [
        ("LIST", 200, cut, "supports ListObjectsV2"),
        ("LIST", 200, endless, "does not end"),
        ("LIST", 200, "<html><body>Sign in</body></html>", "is not a listing"),
        ("LIST", 200, error("InternalError"), "is not a listing"),
        ("LIST", 400, error("ExpiredToken"), "denies access"),
        ("LIST", 501, error("NotImplemented"), "rejects the request (501"),
        ("GET", 502, " " * (17 << 20), "larger than 16 MiB"),
        ("GET", 403, error("InvalidObjectState"), "restore the archived objects"),
    ]:

        def respond(request: Request, kind: str = kind, own: tuple[int, str] = (status, body)) -> tuple[int, str] | None:
            return own if request.kind == kind else None

        proxy.response = respond
        assert cause in site.restore(code=1)[1].stderr
