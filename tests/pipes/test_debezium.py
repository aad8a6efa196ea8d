"""`decode: Debezium`: a table follows the change events, and an event that cannot be applied says why."""

from __future__ import annotations

import json
import re
from decimal import Decimal
from pipes.programs import TESTS, Postgres, java_command
from pipes.stand_ins import StandIn, dead_letters_to, manifests, put, reasons

import pytest

from harness.kinesis import eventually
from harness.process import Process

UNCHANGED = "__debezium_unavailable_value"


def event(op, after=None, before=None):
    return {"op": op, "before": before, "after": after, "source": {"table": "t"}}


def copy_to(postgres, table, **spec):
    return {"decode": "Debezium", "to": {"postgresql": {"url": postgres.url, "table": table, "upsert": {"key": ["id"]}}}, **spec}


def test_rows_keep_their_unchanged_values(kinesis, make_stream, start_pipe, postgres):
    postgres.query("CREATE TABLE changed (id int PRIMARY KEY, n numeric CHECK (n >= 0), body text NOT NULL, extra jsonb)")
    stream, failed = make_stream(), make_stream()

    def row(key, n, body=UNCHANGED, extra=UNCHANGED):
        return {"id": key, "n": n, "body": body, "extra": extra}

    applied = [
        event("r", row(1, 0, "first", "null")),
        event("c", row(2, 0, "other", '{"a": 1}')),
        event("u", row(1, 1)),
        event("u", row(1, 2, "second")),
        event("u", row(1, "3.50")),
        event("u", row(2, UNCHANGED)),
        event("c", row(3, 0, "deleted", None)),
        event("d", before=row(3, "AA==", "")),
        b"",
        {"ts_ms": 1},
        event("c", row(4, 0, "moved", None)),
        event("u", row(5, 0, "moved", None), before=row(4, 0, "moved", None)),
    ]
    # The database rejects the first two, so the pipe rolls the batch back and sends it again in parts.
    rejected = {
        "check constraint": event("u", row(1, -1)),
        "the table lacks the row": event("u", row(3, 1)),
        "the row is new or has a new key": event("c", row(6, 1)),
        "the field n may be a decimal in Base64": event("u", row(1, "1234")),
        "was truncated": event("t"),
        "not a change event": row(7, 1, "flat", None),
        "send the whole envelope": {"id": 8, "payload": None},
    }
    put(kinesis, stream, *applied, *rejected.values(), event("u", row(2, 9)))
    start_pipe(manifests({stream: copy_to(postgres, "changed", **dead_letters_to(failed))}))

    expected = [(1, "3.50", "second", "null"), (2, "9", "other", '{"a": 1}'), (5, "0", "moved", None)]
    rows = lambda: postgres.query("SELECT id, n::text, body, extra::text FROM changed ORDER BY id")  # noqa: E731
    eventually(lambda: rows() == expected, what="the last state of each row", details=rows)
    eventually(lambda: len(reasons(kinesis, failed)) == len(rejected), what="the dead letters")
    assert [text for text in rejected if not any(text in it for it in reasons(kinesis, failed))] == []


def test_a_json_column_keeps_its_value_beside_a_path_into_it(kinesis, make_stream, start_pipe, postgres):
    postgres.query("CREATE TABLE with_paths (id int PRIMARY KEY, a int, doc jsonb, docs jsonb[], b jsonb)")
    text = {"type": "string", "name": "io.debezium.data.Json"}
    schema = {"fields": [{"field": "after", "fields": [{"field": "doc", **text}, {"field": "docs", "items": text}]}]}
    docs = ['"123"', "null", '"abc"', "123", "[1]", None, '{"a": 1}']
    events = [event("c", {"id": key, "doc": doc, "docs": ['"abc"']}) for key, doc in enumerate(docs)]
    stream = make_stream()
    put(kinesis, stream, *({"schema": schema, "payload": it} for it in events))
    start_pipe(manifests({stream: copy_to(postgres, "with_paths", mapping={"a": {"field": "doc.a"}, "b": {"field": "docs.0"}})}))

    expected = [(doc, 1 if doc == docs[-1] else None, '"abc"', '"abc"') for doc in docs]
    rows = lambda: postgres.query("SELECT doc::text, a, docs[1]::text, b::text FROM with_paths ORDER BY id")  # noqa: E731
    eventually(lambda: rows() == expected, what="the rows", details=rows)


def test_a_filler_in_the_key_deletes_no_other_row(kinesis, make_stream, start_pipe, postgres):
    postgres.query("CREATE TABLE by_email (id int, email text PRIMARY KEY)")
    stream, failed = make_stream(), make_stream()
    spec = copy_to(postgres, "by_email", **dead_letters_to(failed))
    spec["to"]["postgresql"]["upsert"] = {"key": ["email"]}
    first, second, filled = {"id": 1, "email": ""}, {"id": 2, "email": "b"}, {"id": 2, "email": ""}
    put(kinesis, stream, event("c", first), event("c", second), event("d", before=filled), event("u", second, before=filled))
    # The real key of these events is 0.
    zero = {"id": 0, "email": ""}
    put(kinesis, stream, event("d", before=zero), event("u", {"id": 0, "email": "z"}, before=zero))
    put(kinesis, stream, event("c", {"id": 3, "email": "c"}))
    start_pipe(manifests({stream: spec}))

    rows = lambda: postgres.query("SELECT id FROM by_email ORDER BY id")  # noqa: E731
    eventually(lambda: rows() == [(1,), (2,), (3,)], what="all rows", details=rows)
    eventually(lambda: len(reasons(kinesis, failed)) == 4, what="the dead letters")
    assert all("the key field email" in it for it in reasons(kinesis, failed))
    put(kinesis, stream, event("d", before={"id": None, "email": ""}), event("d", before=second))
    eventually(lambda: rows() == [(3,)], what="the deletions with real keys", details=rows)


def test_a_wrong_composite_key_changes_no_other_row(kinesis, make_stream, start_pipe, postgres):
    postgres.query("CREATE TABLE by_tenant (tenant int, id int, email text, PRIMARY KEY (tenant, email))")
    stream, failed = make_stream(), make_stream()
    spec = copy_to(postgres, "by_tenant", **dead_letters_to(failed))
    spec["to"]["postgresql"]["upsert"] = {"key": ["tenant", "email"]}
    # The key of the source table is the tenant and the ID.
    other = {"tenant": 1, "id": 0, "email": ""}
    put(kinesis, stream, event("c", other | {"id": 5}), event("d", before=other))
    put(kinesis, stream, event("u", other), key='{"tenant":1,"id":0}')
    put(kinesis, stream, event("c", {"tenant": 2, "id": 6, "email": "last"}))
    start_pipe(manifests({stream: spec}))

    rows = lambda: postgres.query("SELECT id FROM by_tenant ORDER BY id")  # noqa: E731
    eventually(lambda: (6,) in rows(), what="the last row", details=rows)
    assert rows() == [(5,), (6,)]
    eventually(lambda: len(reasons(kinesis, failed)) == 2, what="the dead letters")
    update, deletion = sorted(reasons(kinesis, failed))
    assert "the key field email" in deletion and "has the field id, and upsert.key lacks it" in update


def test_a_real_zero_in_a_key_is_deleted_if_the_event_or_the_table_shows_it(kinesis, make_stream, start_pipe, postgres):
    postgres.query("CREATE TABLE zeros (tenant int, id int, label text, doc json, number text, PRIMARY KEY (tenant, id))")
    stream, failed = make_stream(), make_stream()
    mapping = {"label": {"field": "name"}, "number": {"metadata": "SequenceNumber"}}
    spec = copy_to(postgres, "zeros", mapping=mapping, **dead_letters_to(failed))
    spec["to"]["postgresql"]["upsert"] = {"key": ["tenant", "id"]}
    whole, moved, named, unknown = created = [{"tenant": 0, "id": it, "name": "a", "doc": "[1]"} for it in (1, 2, 3, 4)]
    fillers = {"name": "", "doc": None}
    put(kinesis, stream, *(event("c", it) for it in created), event("d", before=whole), event("d", before=unknown | fillers))
    put(kinesis, stream, event("d", before=named | fillers), key='{"tenant":0,"id":3}')
    put(kinesis, stream, event("u", moved | {"id": 9}, before=moved))
    start_pipe(manifests({stream: spec}))

    rows = lambda: postgres.query("SELECT id FROM zeros ORDER BY id")  # noqa: E731
    eventually(lambda: rows() == [(4,), (9,)], what="the deletions", details=rows)
    [reason] = reasons(kinesis, failed, at_least=1)
    assert "the key field tenant" in reason


def test_an_update_that_matches_delete_when_deletes_its_former_key(kinesis, make_stream, start_pipe, postgres):
    postgres.query("CREATE TABLE soft_deleted (id int, email text PRIMARY KEY, state text)")
    stream = make_stream()
    spec = copy_to(postgres, "soft_deleted")
    spec["to"]["postgresql"]["upsert"] = {"key": ["email"], "deleteWhen": [{"data": {"after": {"state": ["gone"]}}}]}
    first, second, last = ({"id": key, "email": f"user-{key}", "state": "active"} for key in (1, 2, 3))
    renamed = event("u", first | {"email": "erased", "state": "gone"}, before=first)
    same_key = event("u", second | {"state": "gone"}, before=second)
    put(kinesis, stream, event("c", first), event("c", second), renamed, same_key, event("c", last))
    start_pipe(manifests({stream: spec}))

    rows = lambda: postgres.query("SELECT id FROM soft_deleted")  # noqa: E731
    eventually(lambda: rows() == [(3,)], what="only the last row", details=rows)


def test_documents_follow_their_events(kinesis, make_stream, start_pipe):
    price = {"field": "price", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}
    fields = [{"field": "id", "type": "int32"}, price]
    schema = {"fields": [{"field": image, "fields": fields} for image in ("before", "after")]}
    events = [
        event("c", {"id": 1, "price": "BNI="}),
        event("u", {"id": 1, "price": UNCHANGED}),
        event("u", {"id": 3, "price": None}, before={"id": 1, "price": None}),
        event("u", {"id": 9, "price": None}, before={"id": 1, "price": None}),
        event("d", before={"id": 0, "price": "BNI="}),
        event("d", before={"id": 2, "price": UNCHANGED}),
    ]

    def answer(request):
        if request.method == "GET":
            return 200, {}, {"index": {"defaults": {"index.gc_deletes": "60s"}}}
        actions = [it for it in map(json.loads, request.body.splitlines()) if "id" not in it]
        return 200, {}, {"errors": False, "items": [{name: {"status": 200} for name in it} for it in actions]}

    search = StandIn(answer)
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, event("c", {"id": 4}), *({"schema": schema, "payload": it} for it in events))
    upsert = {"key": ["id"], "deleteWhen": [{"data": {"payload": {"after": {"id": [9]}}}}]}
    target = {"opensearch": {"url": search.url, "index": "index", "upsert": upsert}}
    try:
        start_pipe(manifests({stream: {"decode": "Debezium", "to": target, **dead_letters_to(failed)}}))
        lines = lambda: [json.loads(line) for it in search.requests for line in it.body.splitlines()]  # noqa: E731
        eventually(lambda: len(lines()) >= 3, what="the bulk requests")
        stored, document, deleted = lines()[:3]
        assert (stored["index"]["_id"], document, deleted["delete"]["_id"]) == ("1", {"id": 1, "price": 12.34}, "2")
    finally:
        search.close()
    causes = ["without the event's schema", "cannot keep the old value", "changes the key", "changes the key", "the key field id"]
    assert [cause in reason for cause, reason in zip(causes, reasons(kinesis, failed, at_least=5), strict=True)] == [True] * 5


#: The type of each column, and its values in the rows of the source table.
COLUMNS = {
    "price": ("numeric(12, 2)", ["-12.5", "0", "9999999999.99"]),
    "amount": ("numeric", ["123456789012345678901234567890123456789012345.678", "-0.00100", "1e-80"]),
    "extreme": ("numeric", ["Infinity", "-Infinity", "NaN"]),
    "unknown": ("numeric(5, 2)", ["NaN"]),
    "tags": ("hstore", [r'a=>NULL, "b \"c\\"=>"é,=>", d=>"NULL"', ""]),
    "path": ("ltree", ["shoes.boots"]),
    "cash": ("money", ["12.34", "-0.01"]),
    "big": ("bigint", ["9223372036854775807", "-1"]),
    "ratio": ("double precision", ["0.1", "NaN", "-Infinity", "1e300"]),
    "small": ("real", ["1.1", "Infinity"]),
    "flag": ("boolean", ["true", "false"]),
    "day": ("date", ["1969-12-31", "infinity", "-infinity", "9999-12-31"]),
    "time0": ("time(0)", ["00:02:03", "23:59:59"]),
    "time3": ("time(3)", ["01:02:03.456", "00:00:00"]),
    "time6": ("time", ["00:00:00.123456", "24:00:00"]),
    "stamp3": ("timestamp(3)", ["1970-01-05 00:00:00.123", "infinity", "-infinity", "0001-01-01"]),
    "stamp6": ("timestamp", ["1970-02-01 00:00:00.000001", "infinity", "-infinity", "1960-01-01 00:00:00.5"]),
    "zoned": ("timestamptz", ["2026-01-01 00:00:00.5+01", "infinity", "-infinity"]),
    "span": ("interval", ["1 year 2 mons 3 days 04:05:06.789", "-1 days"]),
    "data": ("bytea", ["\\x69b71d", "\\x", "\\x00ff"]),
    "doc": ("jsonb", ['{"a": [1.10, null]}', "null", '"text"']),
    "spaced": ("json", ['{ "a":\n1 }']),
    "uid": ("uuid", ["f5818fd5-8127-4010-b18d-e12839f2d816"]),
    "word": ("text DEFAULT 'none'", ['é "\\ \t😀', ""]),
    "words": ("text[]", ["{a,NULL}", "{}"]),
    "days": ("date[]", ["{2026-01-01}", "{infinity,-infinity}"]),
    "moments": ("timestamptz[]", ["{infinity,-infinity}"]),
    "prices": ("numeric(8, 2)[]", ["{1.5,-2}"]),
    "docs": ("jsonb[]", ['{"[1]","null"}']),
    "blobs": ("bytea[]", ['{"\\\\x01"}']),
}
#: Values that are too large for their row.
LARGE = {
    "large_text": ("text NOT NULL", "repeat('x', 3000)"),
    "large_doc": ("jsonb", "to_jsonb(repeat('x', 3000))"),
    "large_data": ("bytea", "repeat('x', 3000)::bytea"),
    "large_words": ("text[]", "ARRAY[repeat('x', 3000)]"),
    "large_blobs": ("bytea[]", "ARRAY[repeat('x', 3000)::bytea]"),
    "large_numbers": ("bigint[]", "array_fill(1, '{900}')"),
    "large_days": ("date[]", "array_fill(current_date, '{900}')"),
    "large_uids": ("uuid[]", "array_fill(gen_random_uuid(), '{300}')"),
}
UNITS = {"time0": "Milli", "time3": "Milli", "time6": "Micro", "stamp3": "Milli", "stamp6": "Micro"}
WITHOUT_SCHEMA = {"data": {"encoding": "Base64"}} | {name: {"epochUnit": f"{unit}seconds"} for name, unit in UNITS.items()}


@pytest.fixture(scope="module")
def source():
    with Postgres() as database:
        database.query("ALTER SYSTEM SET wal_level = logical")
        database.stop()
        database.start()
        yield database


def insert_rows(database, table, first):
    for index in range(5):
        texts = [f"$${values[index]}$$" if index < len(values) else "NULL" for _, values in COLUMNS.values()]
        values = [str(first + index), "0", *texts, *(value for _, value in LARGE.values())]
        database.query(f"INSERT INTO {table} VALUES ({', '.join(values)})")


def table_rows(database, table):
    """Decimals compare by their values, because Debezium drops the last zeros of one without a fixed scale."""
    found = database.query(
        f"SELECT to_jsonb(rows)::text FROM (SELECT *, doc IS NULL AS has_no_doc FROM {table} ORDER BY id) rows"
    )
    return [json.loads(text, parse_float=Decimal) for (text,) in found]


def settings_of_the_manual() -> dict[str, str]:
    """The settings for Debezium Server, with the names under which it passes them to its engine."""
    page = (TESTS.parent / "docs/pipes/debezium.md").read_text()
    prefixes = {"source": "", "format.key": "key.converter.", "format.value": "value.converter."}
    lines = re.findall(rf"^debezium\.({'|'.join(prefixes)})\.(.+?)=(.*)$", page, re.MULTILINE)
    return {prefixes[prefix] + name: value for prefix, name, value in lines}


def capture(database, table, folder, settings):
    properties = {
        **settings_of_the_manual(),
        "name": table,
        "offset.storage.file.filename": folder / "offsets",
        "database.hostname": "127.0.0.1",
        "database.port": database.port,
        "slot.name": table,
        "table.include.list": f"public.{table}",
        **settings,
    }
    (folder / "properties").write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
    (folder / "events").touch()
    command = java_command(TESTS / "pipes/debezium/Capture.java", folder)
    return Process([*command, folder / "properties", folder / "events"], folder / "capture.log").spawn()


# Each case starts a JVM.
@pytest.mark.nightly
@pytest.mark.parametrize(
    ("table", "settings", "mapping"),
    [
        ("as_in_the_manual", {}, {}),
        ("binary_decimals", {"decimal.handling.mode": "precise"}, {}),
        ("without_schema", {"value.converter.schemas.enable": "false"}, WITHOUT_SCHEMA),
    ],
    ids=["as_in_the_manual", "binary_decimals", "without_schema"],
)
def test_the_copy_equals_the_table_that_debezium_captures(
    kinesis, make_stream, start_pipe, postgres, source, tmp_path, table, settings, mapping
):
    columns = ", ".join(f"{name} {kind}" for name, (kind, _) in (COLUMNS | LARGE).items())
    for database in (source, postgres):
        database.query("CREATE EXTENSION IF NOT EXISTS hstore; CREATE EXTENSION IF NOT EXISTS ltree")
        database.query(f"CREATE TABLE {table} (id int PRIMARY KEY, version int NOT NULL, {columns})")
    source.query(f"ALTER TABLE {table} " + ", ".join(f"ALTER {name} SET STORAGE EXTERNAL" for name in LARGE))
    insert_rows(source, table, 0)
    events = lambda: (tmp_path / "events").read_bytes().split(b"\n")[:-1]  # noqa: E731

    debezium = capture(source, table, tmp_path, settings)
    try:
        eventually(lambda: len(events()) >= 5, seconds=300, what="the snapshot", details=debezium.log_tail)
        insert_rows(source, table, 10)
        insert_rows(source, table, 20)
        for change in [
            "UPDATE {} SET version = 1 WHERE id >= 20",
            "UPDATE {} SET large_text = repeat('y', 3000) WHERE id = 20",
            "UPDATE {} SET version = 2, price = NULL WHERE id = 20",
            "DELETE FROM {} WHERE id = 21",
            "UPDATE {} SET id = 30 WHERE id = 22",
            "DELETE FROM {} WHERE id = 30",
            "ALTER TABLE {} REPLICA IDENTITY FULL",
            "UPDATE {} SET id = 31 WHERE id = 23",
            "UPDATE {} SET version = 3 WHERE id = 31",
            "DELETE FROM {} WHERE id = 24",
        ]:
            source.query(change.format(table))
        expected = table_rows(source, table)
        source.query(f"TRUNCATE {table}")
        eventually(lambda: b'"op":"t"' in events()[-1], seconds=120, what="the last event", details=debezium.log_tail)
    finally:
        debezium.kill()
    assert b'{"id":21}\t' in events()
    assert sum(UNCHANGED.encode() in it for it in events()) >= 7

    stream, failed = make_stream(), make_stream()
    for line in events():
        key, value = line.split(b"\t")
        put(kinesis, stream, value, key=key.decode())
    start_pipe(manifests({stream: copy_to(postgres, table, mapping=mapping, **dead_letters_to(failed))}))
    eventually(lambda: any("was truncated" in it for it in reasons(kinesis, failed)), what="the last event")
    changed_key, *others = reasons(kinesis, failed)
    assert "the row is new or has a new key" in changed_key
    assert len(others) == 1, others
    eventually(lambda: postgres.query(f"SELECT id FROM {table} WHERE id > 20") == [(31,)], what="the last change")
    if table == "binary_decimals":
        expected = [row | {"extreme": None, "unknown": None} for row in expected]
    for copied, original in zip(table_rows(postgres, table), expected, strict=True):
        assert {name: value for name, value in copied.items() if value != original[name]} == {}, original["id"]
