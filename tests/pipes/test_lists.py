"""`decode: JsonList`: each element of a list is a row, which arrives once and fails alone."""

from __future__ import annotations

import gzip
import json
import subprocess
from pipes.stand_ins import dead_letters_to, manifests, put, reasons
from pipes.workers import crash

import psycopg

from harness.kinesis import eventually
from harness.server import binary


def logs(**scopes):
    """A request of OpenTelemetry's protocol in JSON."""
    records = lambda numbers: [{"body": {"intValue": str(it)}} for it in numbers]  # noqa: E731
    scope_logs = [{"scope": {"name": name}, "logRecords": records(numbers)} for name, numbers in scopes.items()]
    return json.dumps({"resourceLogs": [{"resource": {"host": "h"}, "scopeLogs": scope_logs}]}).encode()


def test_each_element_arrives_once_despite_a_crash_and_a_dead_letter(kinesis, server, make_stream, start_pipe, postgres):
    postgres.query("""
        CREATE TABLE elements (n int CONSTRAINT unlucky CHECK (n <> 7), scope text, host text);
        CREATE UNIQUE INDEX ON elements (n) WHERE n = 4""")
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, logs(a=range(2)), gzip.compress(logs(a=[2], b=range(3, 9))), logs(c=[]), {"other": 1}, logs(d=[9]))
    spec = {
        "decode": "JsonList",
        "list": "resourceLogs.scopeLogs.logRecords",
        "mapping": {
            "n": {"field": "body.intValue"},
            "scope": {"field": "__parent.scope.name"},
            "host": {"field": "__parent.__parent.resource.host"},
        },
        "to": {"postgresql": {"url": postgres.url, "table": "elements"}},
        "batch": {"records": 2},
    }
    rows = lambda: postgres.query("SELECT n, scope, host FROM elements ORDER BY n")  # noqa: E731
    expected = [(number, scope, "h") for number, scope in enumerate("aaabbbbbbd")]

    # The worker dies before it has written all rows of the second record.
    with psycopg.connect(postgres.url) as blocker:
        blocker.execute("INSERT INTO elements VALUES (4)")
        pipe = start_pipe(manifests({stream: spec}))
        eventually(lambda: len(rows()) >= 2, what="the first rows")
        crash(pipe, stream)
        blocker.rollback()
    start_pipe(manifests({stream: spec | dead_letters_to(failed)}))
    eventually(lambda: rows() == expected[:7] + expected[8:], what="the other rows", details=rows)
    eventually(lambda: len(reasons(kinesis, failed)) == 2, what="the dead letters")
    assert [any(text in it for it in reasons(kinesis, failed)) for text in ("unlucky", "has no list at")] == [True, True]

    postgres.query("ALTER TABLE elements DROP CONSTRAINT unlucky")
    command = [binary(), "pipe", "replay", stream, "--all", "--endpoint-url", server.endpoint]
    subprocess.run(command, check=False, capture_output=True, timeout=60)
    assert rows() == expected
