"""Rows in a real PostgreSQL: their order, their defaults, upserts, and which errors are about one of them."""

from __future__ import annotations

import uuid
from pipes.stand_ins import dead_letters_to, manifests, put, reasons
from pipes.test_control import anabranch

import pytest

from harness.kinesis import eventually, unique_name


@pytest.fixture
def name() -> str:
    return unique_name("t").replace("-", "_")


def to(postgres, table: str, **settings) -> dict:
    return {"to": {"postgresql": {"url": postgres.url, "table": table, **settings}}}


def test_rows_keep_their_order_and_their_defaults(kinesis, make_stream, start_pipe, postgres, name):
    postgres.query(f"CREATE DOMAIN {name}_kind AS text NOT NULL DEFAULT 'plain'")
    postgres.query(f"CREATE TABLE {name} (n serial, state text, kind {name}_kind, userId text, price numeric, tags int[])")
    stream = make_stream()
    changes = [{"state": "new", "userId": "u1", "tags": [1]}, {"state": "paid", "kind": "gift", "other": "\0"}]
    put(kinesis, stream, *changes, '{"state": "sent", "price": 12345678901234567.89}', *[changes[1], {"state": "x"}] * 40)
    start_pipe(manifests({stream: to(postgres, name)}))
    rows = lambda: postgres.query(f"SELECT state, kind, userId, price::text, tags FROM {name} ORDER BY n")  # noqa: E731
    eventually(lambda: len(rows()) == 83, what="all rows")
    new, paid = ("new", "plain", "u1", None, [1]), ("paid", "gift", None, None, None)
    assert rows() == [
        new,
        paid,
        ("sent", "plain", None, "12345678901234567.89", None),
        *[paid, ("x", "plain", None, None, None)] * 40,
    ]

    postgres.query(f"ALTER TABLE {name} ADD coupon text")
    put(kinesis, stream, {"state": "late", "coupon": "spring"}, {"coupon": "only"})
    coupons = f"SELECT coupon FROM {name} WHERE n > 83 ORDER BY n"
    eventually(lambda: postgres.query(coupons) == [("spring",), ("only",)], what="the new column")


def test_each_error_of_a_row_costs_only_its_record(kinesis, make_stream, start_pipe, postgres, name):
    postgres.query(f"""
        CREATE DOMAIN {name}_amount AS numeric(5, 2);
        CREATE TABLE {name} (id int UNIQUE DEFERRABLE INITIALLY DEFERRED, n int GENERATED ALWAYS AS IDENTITY, word text,
                             amount {name}_amount);
        CREATE INDEX ON {name} (word);
        CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE EXCEPTION 'forbidden word'; END$$;
        CREATE TRIGGER words BEFORE INSERT ON {name} FOR EACH ROW WHEN (new.word = 'no') EXECUTE FUNCTION {name}()""")
    bad = {
        "index row": {"word": "".join(uuid.uuid4().hex for _ in range(400))},
        "forbidden word": {"word": "no"},
        "non-DEFAULT value": {"n": 7},
        "NUL": {"word": "a\0"},
        "duplicate key": {"id": 0},
        "19.99 does not fit": {"id": 19.99},
        "1.005 does not fit": {"amount": 1.005},
    }
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, *(it for number, record in enumerate(bad.values()) for it in ({"id": number}, record)), {"id": 7})
    start_pipe(manifests({stream: {**to(postgres, name), **dead_letters_to(failed)}}))
    eventually(lambda: postgres.query(f"SELECT id FROM {name} ORDER BY n") == [(it,) for it in range(8)], what="the good rows")
    eventually(lambda: len(reasons(kinesis, failed)) == len(bad), what="the dead letters")
    assert [text for text in bad if not any(text in it for it in reasons(kinesis, failed))] == []


@pytest.mark.parametrize(
    ("table", "error", "repair"),
    [
        (
            "{0} (id int) PARTITION BY RANGE (id); CREATE TABLE {0}_low PARTITION OF {0} FOR VALUES FROM (0) TO (3)",
            "no partition of relation",
            "CREATE TABLE {0}_high PARTITION OF {0} FOR VALUES FROM (3) TO (9)",
        ),
        (
            "{0} (id int NOT NULL, n int GENERATED ALWAYS AS IDENTITY (MAXVALUE 2))",
            "reached maximum value",
            "ALTER TABLE {0} ALTER n SET MAXVALUE 1000",
        ),
        (
            "{0} (id int NOT NULL, n smallint); CREATE SEQUENCE {0}_n START 32766;"
            "ALTER TABLE {0} ALTER n SET DEFAULT nextval('{0}_n')",
            "smallint out of range",
            "ALTER TABLE {0} ALTER n TYPE bigint",
        ),
        (
            "{0} (id int NOT NULL, n serial UNIQUE); INSERT INTO {0} SELECT 0, generate_series(1, 999)",
            "duplicate key",
            "DELETE FROM {0} WHERE id = 0",
        ),
        (
            "{0} (id int NOT NULL); CREATE FUNCTION {0}() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'read only'; END$$;"
            "CREATE TRIGGER frozen BEFORE INSERT ON {0} EXECUTE FUNCTION {0}()",
            "read only",
            "DROP TRIGGER frozen ON {0}",
        ),
    ],
    ids=["partition", "sequence", "narrow-key", "sequence-behind", "statement-trigger"],
)
def test_a_valid_row_waits_for_its_table(kinesis, make_stream, start_pipe, postgres, name, table, error, repair):
    postgres.query(f"CREATE TABLE {table.format(name)}")
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, {"id": 1}, {"id": 2}, {"id": 3}, {"id": None}, {"id": 4})
    pipe = start_pipe(manifests({stream: {**to(postgres, name), **dead_letters_to(failed)}}))
    pipe.wait_for("is blocked at record")
    assert error in pipe.log()
    postgres.query(repair.format(name))
    eventually(lambda: postgres.query(f"SELECT id FROM {name} ORDER BY id") == [(1,), (2,), (3,), (4,)], what="the valid rows")
    assert len(reasons(kinesis, failed, at_least=1)) == 1


def test_a_repair_of_the_table_during_the_search_rejects_no_valid_row(kinesis, make_stream, start_pipe, postgres, name):
    postgres.query(f"""
        CREATE FUNCTION {name}() RETURNS int LANGUAGE sql AS $$SELECT 40000 FROM pg_sleep(0.5)$$;
        CREATE TABLE {name} (id int, n smallint DEFAULT {name}())""")
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, {"id": 1}, {"id": 2}, {"id": 3})
    start_pipe(manifests({stream: {**to(postgres, name), **dead_letters_to(failed)}}))
    searches = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND query LIKE '%anabranch_search%'"
    eventually(lambda: postgres.query(searches), what="the search for bad rows")
    postgres.query(f"ALTER TABLE {name} ALTER n TYPE bigint")
    eventually(lambda: (3,) in postgres.query(f"SELECT id FROM {name}"), what="the last row")
    assert postgres.query(f"SELECT id FROM {name} ORDER BY id") == [(1,), (2,), (3,)]


def test_a_row_without_its_partition_key_is_rejected_if_the_role_may_not_see_it(kinesis, make_stream, start_pipe, postgres, name):
    postgres.query(f"CREATE ROLE {name} LOGIN; CREATE SCHEMA AUTHORIZATION {name}; ALTER ROLE {name} SET search_path = {name}")
    table = f"{name}.events"
    postgres.query(f"CREATE TABLE {table} (id int) PARTITION BY RANGE (id); GRANT INSERT ON {table} TO {name}")
    postgres.query(f"CREATE TABLE {table}_low PARTITION OF {table} FOR VALUES FROM (0) TO (3)")
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, {"id": 1}, {"id": None}, {"id": 2})
    url = postgres.url.replace("postgres@", f"{name}@")
    start_pipe(manifests({stream: {**to(postgres, table, url=url), **dead_letters_to(failed)}}))
    eventually(lambda: postgres.query(f"SELECT id FROM {table} ORDER BY id") == [(1,), (2,)], what="the valid rows")
    assert reasons(kinesis, failed, at_least=1) == ['no partition of relation "events" found for row']


def test_the_text_null_waits_for_its_partition(server, kinesis, make_stream, start_pipe, postgres, name):
    postgres.query(f"CREATE TABLE {name} (id int, kind text) PARTITION BY LIST (kind)")
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, {"id": 1}, {"id": 2, "kind": "null"})
    start_pipe(manifests({stream: {**to(postgres, name), **dead_letters_to(failed)}})).wait_for("is blocked at record")
    postgres.query(f"CREATE TABLE {name}_rest PARTITION OF {name} DEFAULT")
    eventually(lambda: postgres.query(f"SELECT id FROM {name}") == [(2,)], what="the valid row")
    assert len(reasons(kinesis, failed, at_least=1)) == 1


@pytest.mark.parametrize("attempts", [0, 2])
def test_many_bad_rows_take_few_transactions(kinesis, make_stream, start_pipe, postgres, name, attempts):
    """The names of the columns are those that could break the block which finds the bad rows."""
    postgres.query(f"""
        CREATE TABLE {name}_parents AS SELECT 1 AS id; ALTER TABLE {name}_parents ADD PRIMARY KEY (id);
        CREATE TABLE {name} (n serial, size int CHECK (size >= 0), "it's {{read}} $1 \\" text, chunk int,
                             parent int REFERENCES {name}_parents INITIALLY DEFERRED,
                             transaction bigint DEFAULT txid_current())""")
    bad = [{"size": -1}, {"size": "1400 mi"}, {"size": 1.5}, {"parent": 2}]
    records = [{"chunk": it, "it's {read} $1 \\": "é"} | (bad[it // 2 % 4] if it % 2 else {}) for it in range(1_000)]
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, *records[:500])
    put(kinesis, stream, *records[500:])
    start_pipe(manifests({stream: to(postgres, name) | dead_letters_to(failed) | {"retry": {"attempts": attempts}}}))
    good = [(it,) for it in range(0, 1_000, 2)]
    eventually(lambda: postgres.query(f"SELECT chunk FROM {name} ORDER BY n") == good, what="the good rows, in order")
    eventually(lambda: len(reasons(kinesis, failed)) == 500, what="a dead letter for each bad row")
    assert sum("violates check constraint" in it for it in reasons(kinesis, failed)) == 125
    assert postgres.query(f"SELECT count(DISTINCT transaction) FROM {name}")[0][0] <= 15


def test_a_role_without_plpgsql_finds_a_bad_row(kinesis, make_stream, start_pipe, postgres, name):
    postgres.query(f"CREATE ROLE {name} LOGIN; CREATE SCHEMA AUTHORIZATION {name}; ALTER ROLE {name} SET search_path = {name}")
    postgres.query("REVOKE USAGE ON LANGUAGE plpgsql FROM public")
    postgres.query(f"CREATE TABLE {name}.events (id int CHECK (id <> 2)); GRANT INSERT ON {name}.events TO {name}")
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, {"id": 1}, {"id": 2}, {"id": 3})
    url = postgres.url.replace("postgres@", f"{name}@")
    try:
        start_pipe(manifests({stream: to(postgres, "events", url=url) | dead_letters_to(failed)}))
        eventually(lambda: postgres.query(f"SELECT id FROM {name}.events ORDER BY id") == [(1,), (3,)], what="the valid rows")
    finally:
        postgres.query("GRANT USAGE ON LANGUAGE plpgsql TO public")


def test_a_batch_that_times_out_gets_smaller(kinesis, make_stream, start_pipe, postgres, name):
    postgres.query(f"""
        CREATE TABLE {name} (n serial, id int);
        CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
            IF (SELECT count(*) FROM added) > 10 THEN PERFORM pg_cancel_backend(pg_backend_pid()), pg_sleep(60); END IF;
            RETURN NULL;
        END$$;
        CREATE TRIGGER slow AFTER INSERT ON {name} REFERENCING NEW TABLE AS added EXECUTE FUNCTION {name}()""")
    stream = make_stream()
    put(kinesis, stream, *({"id": it} for it in range(40)))
    start_pipe(manifests({stream: to(postgres, name)}))
    eventually(lambda: postgres.query(f"SELECT id FROM {name} ORDER BY n") == [(it,) for it in range(40)], what="all rows")


def test_an_upsert_writes_bytes_and_clears_what_was_erased(kinesis, make_stream, start_pipe, postgres, name):
    postgres.query(f'CREATE TABLE "{name}.1" (user_id int PRIMARY KEY, city text, token bytea, tokens bytea[])')
    stream = make_stream()
    first = {"address": {"city": "Graz"}, "token": "AQID+g==", "tokens": ["abcd"]}
    put(kinesis, stream, {"userId": 1} | first, {"userId": 2} | first, {"userId": 1, "address": None}, {"userId": 2, "token": ""})
    mapping = {"city": {"field": "address.city"}, "tokens": {"encoding": "Hex"}}
    start_pipe(manifests({stream: to(postgres, f'"{name}.1"', upsert={"key": ["user_id"]}) | {"mapping": mapping}}))
    rows = f"""SELECT user_id, city, encode(token, 'hex'), encode(tokens[1], 'hex') FROM "{name}.1" ORDER BY 1"""
    eventually(lambda: postgres.query(rows) == [(1, None, "010203fa", "abcd"), (2, "Graz", "", "abcd")], what="the rows")


def test_records_update_and_delete_their_keys(kinesis, make_stream, start_pipe, postgres, name):
    postgres.query(f"CREATE TABLE {name} (shop text, id uuid, state text, total int, PRIMARY KEY (shop, id))")
    stream, failed = make_stream(), make_stream()
    a, b, c = ({"shop": "s", "id": it * 32} for it in "abc")
    put(
        kinesis,
        stream,
        *({**it, "state": "new", "total": 1} for it in (a, b, c, {**a, "id": "A" * 32})),
        {**a, "state": "paid"},
        {**a, "state": "sent"},
        {**b, "op": "delete", "total": "not read"},
        {**c, "op": "delete"},
        {"shop": "s", "op": "delete"},
        {**c, "total": 2},
    )
    upsert = {"key": ["shop", "id"], "deleteWhen": [{"data": {"op": ["delete"]}}]}
    start_pipe(manifests({stream: {**to(postgres, name, upsert=upsert), **dead_letters_to(failed)}}))
    rows = f"SELECT left(id::text, 1), state, total FROM {name} ORDER BY id"
    eventually(lambda: postgres.query(rows) == [("a", "sent", 1), ("c", None, 2)], what="the last state of each key")
    eventually(lambda: reasons(kinesis, failed) == ["the column id needs a value"], what="the deletion without a key")


def test_a_key_without_a_unique_index_says_what_to_do(kinesis, make_stream, start_pipe, postgres, name):
    postgres.query(f"CREATE TABLE {name} (id int)")
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, {"id": 1})
    process = start_pipe(manifests({stream: {**to(postgres, name, upsert={"key": ["id"]}), **dead_letters_to(failed)}}))
    process.wait_for("create a primary key or a unique index")
    postgres.query(f"ALTER TABLE {name} ADD PRIMARY KEY (id)")
    eventually(lambda: postgres.query(f"SELECT id FROM {name}") == [(1,)], what="the row")
    assert reasons(kinesis, failed) == []


def test_a_user_needs_no_create_and_lost_transactions_are_repeated(kinesis, make_stream, start_pipe, postgres, name):
    """Restoring the rows and the position of an earlier moment is what a failover to a late standby does."""
    postgres.query(f"""
        CREATE USER {name}; CREATE SCHEMA {name}; GRANT USAGE ON SCHEMA {name} TO {name}; SET search_path = {name};
        CREATE TABLE events (id int);
        CREATE TABLE anabranch_positions (pipe text, shard text, position text NOT NULL, PRIMARY KEY (pipe, shard));
        GRANT INSERT ON events TO {name}; GRANT SELECT, INSERT, UPDATE ON anabranch_positions TO {name}""")
    stream = make_stream()
    start_pipe(manifests({stream: to(postgres, "events", url=postgres.url.replace("postgres@", f"{name}@"))}))

    def deliver(last: int) -> None:
        put(kinesis, stream, {"id": last})
        rows = [(it,) for it in range(last + 1)]
        eventually(lambda: postgres.query(f"SELECT id FROM {name}.events ORDER BY id") == rows, what=f"the rows up to {last}")

    deliver(0)
    ((position,),) = postgres.query(f"SELECT position FROM {name}.anabranch_positions")
    deliver(1)
    postgres.query(f"DELETE FROM {name}.events WHERE id > 0; UPDATE {name}.anabranch_positions SET position = '{position}'")
    deliver(2)


def test_the_status_names_a_composite_field_that_stops_arriving(server, kinesis, make_stream, start_pipe, postgres, name):
    postgres.query(f"CREATE TYPE {name}_place AS (city text, country text); CREATE TABLE {name} (place {name}_place)")
    stream = make_stream()
    put(kinesis, stream, {"place": {"city": "Lyon", "country": "FR"}}, *[{"place": {"city": "Lyon"}}] * 20)
    start_pipe(manifests({stream: to(postgres, name)}))
    eventually(lambda: "no value for: place.country (20 rows)" in anabranch(server, "status", stream), what="the field")


def test_values_in_types_of_the_database_are_exact_or_rejected(kinesis, make_stream, start_pipe, postgres, name):
    postgres.query(f"""
        CREATE DOMAIN {name}_price AS numeric(10, 2);
        CREATE TYPE {name}_item AS (price {name}_price, image bytea, at timestamp);
        CREATE TABLE {name} (id serial, item {name}_item, items {name}_item[], prices {name}_price[], cash money,
                             wei numeric(78, 0), at timestamptz)""")
    item = {"price": 19.99, "image": "aGVsbG8=", "at": "2026-01-31T12:00:00+05:00"}
    good = {"item": item, "items": [item], "prices": [19.99], "cash": 19.99, "wei": 10**60 + 1}
    bad = [
        {"item": {"price": 19.999}},
        {"items": [{"price": 19.999}]},
        {"prices": [19.999]},
        {"prices": "{19.999}"},
        {"cash": 19.999},
        {"wei": 19.99},
        {"at": "2026-01-31 12:00:00 GMT+2"},
        {"at": "now"},
    ]
    stream, failed = make_stream(), make_stream()
    put(kinesis, stream, good, *bad)
    start_pipe(manifests({stream: {**to(postgres, name), **dead_letters_to(failed)}}))
    eventually(lambda: len(reasons(kinesis, failed)) == len(bad), what="the dead letters")
    assert all("does not fit" in reason for reason in reasons(kinesis, failed))
    values = "(item).price::text, (item).image, (item).at::text, items[1] = item, prices::text, cash::numeric::text, wei::text"
    rows = eventually(lambda: postgres.query(f"SELECT {values} FROM {name}"), what="the good row")
    assert rows == [("19.99", b"hello", "2026-01-31 07:00:00", True, "{19.99}", "19.99", str(10**60 + 1))]
