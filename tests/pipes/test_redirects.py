"""A pipe follows a redirect only if the request keeps its body and its host."""

from __future__ import annotations

from pipes.stand_ins import Request, accept, dead_letters_to, manifests, put, reasons
from pipes.test_connections import stand_in  # noqa: F401

from harness.kinesis import eventually

TARGETS = {"http": {}, "webhook": {}, "alertmanager": {}, "opensearch": {"index": "logs"}}
HEADERS = [{"name": "X-Key", "value": "secret"}]


def test_307_and_308_within_the_origin_deliver_the_records(kinesis, make_stream, start_pipe, stand_in):  # noqa: F811
    stream, pipes, servers = make_stream(), {}, []
    put(kinesis, stream, {"labels": {"a": "b"}})
    for kind, settings in TARGETS.items():
        for status in (307, 308):

            def answer(request: Request, status: int = status):
                return accept(request) if request.path.startswith("/new/") else (status, {"location": f"/new{request.path}"}, "")

            servers.append(stand_in(answer))
            to = {kind: {"url": servers[-1].url, "headers": HEADERS, **settings}}
            pipes[f"{stream}-{len(pipes)}"] = {"stream": stream, "to": to}
    start_pipe(manifests(pipes))
    eventually(lambda: all(len(it.requests) >= 2 for it in servers), what="a second request of each pipe")
    for first, second in (it.requests[:2] for it in servers):
        assert (second.method, second.path, second.body) == ("POST", f"/new{first.path}", first.body)
        assert second.headers["x-key"] == "secret"


def test_a_large_request_follows_a_redirect_too(kinesis, make_stream, start_pipe, stand_in):  # noqa: F811
    stream, record = make_stream(), b"x" * 200_000
    server = stand_in(lambda request: accept(request) if request.path == "/new" else (308, {"location": "/new"}, ""))
    put(kinesis, stream, record)
    start_pipe(manifests({stream: {"to": {"webhook": {"url": server.url}}}}))
    eventually(lambda: server.requests and server.requests[-1].path == "/new", what="a request to the new path")
    assert server.requests[-1].body == record


def test_no_request_goes_to_another_origin(kinesis, make_stream, start_pipe, stand_in):  # noqa: F811
    stream, failed, other = make_stream(), make_stream(), stand_in(accept)
    server = stand_in(lambda _: (307, {"location": other.url}, ""))
    put(kinesis, stream, "record")
    pipe = start_pipe(manifests({stream: {"to": {"http": {"url": server.url, "headers": HEADERS}}, **dead_letters_to(failed)}}))
    pipe.wait_for("write the final URL")
    eventually(lambda: len(server.requests) >= 2, what="a second attempt")
    assert (other.requests, reasons(kinesis, failed)) == ([], [])


def test_a_pipe_follows_its_iceberg_catalog(make_stream, start_pipe, stand_in):  # noqa: F811
    def answer(request: Request):
        return (503, {}, "") if request.path.startswith("/new/") else (308, {"location": f"/new{request.path}"}, "")

    catalog = stand_in(answer)
    keys = {"s3.access-key-id": "access", "s3.secret-access-key": "secret", "s3.endpoint": catalog.url}
    target = {"catalog": catalog.url, "table": "web.clicks", "properties": keys}
    start_pipe(manifests({make_stream(): {"to": {"iceberg": target}}}))
    eventually(lambda: any(it.path.startswith("/new/v1/config") for it in catalog.requests), what="a request to the new path")
