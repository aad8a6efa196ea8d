"""`spec.format`: records of the libraries of Avro, Protobuf, Confluent and Glue are found, printed and delivered exactly."""

from __future__ import annotations

import base64
import contextlib
import gzip
import io
import json
import re
import subprocess
import sys
import uuid
from datetime import date, datetime, time, timezone
from decimal import Decimal
from pathlib import Path
from pipes.deliveries import KEYS, SHARD, Delivery
from pipes.programs import Store
from pipes.stand_ins import Moto, Request, StandIn, accept, put
from urllib.parse import unquote

import fastavro
import pyarrow
import pyarrow.parquet
import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from harness.console import Console
from harness.kinesis import eventually, read_all
from harness.server import Server, binary

PAGE = (Path(__file__).parents[2] / "docs/pipes/formats.md").read_text()
NOON = datetime(1969, 7, 20, 12, 0, 0, 123456, timezone.utc)
#: Each field with its type and its value. The bytes are valid as Base64 and as hexadecimal text.
FIELDS = {
    "id": ("long", 0),
    "big": ("long", 2**63 - 1),
    "price": ({"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 4}, Decimal("-12345678901234567890.0123")),
    "blob": ("bytes", base64.b64decode("deadbeef")),
    "at": ({"type": "long", "logicalType": "timestamp-micros"}, NOON),
    "day": ({"type": "int", "logicalType": "date"}, date(1, 1, 1)),
    "clock": ({"type": "long", "logicalType": "time-micros"}, time(23, 59, 59, 999999)),
    "ratio": ("double", 0.1 + 0.2),
    "customer": ({"type": "record", "name": "Customer", "fields": [{"name": "country", "type": "string"}]}, {"country": "dé"}),
    "state": ({"type": "enum", "name": "State", "symbols": ["OPEN", "PAID"]}, "PAID"),
    "note": (["null", "string"], "third"),
}
COLUMNS = "id bigint, big bigint, price numeric(30,4), blob bytea, at timestamptz, day date, clock time, ratio float8, "
COLUMNS += "customer jsonb, state text, note text"
#: Each version adds a field.
VERSIONS = [list(FIELDS)[:count] for count in (9, 10, 11)]
ROWS = [{name: FIELDS[name][1] if name in names else None for name in FIELDS} | {"id": n} for n, names in enumerate(VERSIONS)]
ORDER = """syntax = "proto3";
package shop;
import "google/protobuf/timestamp.proto";
import "shop/customer.proto";
message Other { int32 other = 1; }
message Order {
  int64 id = 1; uint64 big = 2; bytes blob = 3; google.protobuf.Timestamp at = 4; Customer customer = 5; %s
}"""
PROTO_FIELDS = ["", "map<string, sint32> counts = 6;", "map<string, sint32> counts = 6; optional bool gift = 7;"]
CUSTOMER = 'syntax = "proto3"; package shop; message Customer { string country = 1; }'


def avro_schema(names: list[str]) -> dict:
    return {"type": "record", "name": "Order", "fields": [{"name": name, "type": FIELDS[name][0]} for name in names]}


def avro_value(version: int) -> dict:
    return {name: ROWS[version][name] for name in VERSIONS[version]}


def avro_body(version: int) -> bytes:
    fastavro.schemaless_writer(body := io.BytesIO(), avro_schema(VERSIONS[version]), avro_value(version))
    return body.getvalue()


def compile_order(folder: Path, version: int):
    """The class of the message, and its descriptor set, from Google's compiler."""
    (folder / "shop").mkdir(exist_ok=True)
    (folder / "shop/customer.proto").write_text(CUSTOMER)
    (folder / "order.proto").write_text(ORDER % PROTO_FIELDS[version])
    protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I.", "--include_imports", "-oorder.desc", "order.proto"]
    subprocess.run(protoc, cwd=folder, check=True)
    descriptors, pool = (folder / "order.desc").read_bytes(), descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(descriptors).file:
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order")), descriptors


def proto_value(kind, version: int):
    later = [{}, {"counts": {"a": -1}}, {"counts": {"a": -1}, "gift": False}][version]
    return kind(id=version, big=2**64 - 1, blob=FIELDS["blob"][1], at=NOON, customer={"country": "dé"}, **later)


def cli(server: Server, *arguments: str, data: bytes = b"", code: int = 0) -> subprocess.CompletedProcess:
    admin = ["--data-dir", str(server.data_dir)] if arguments[0] in ("apply", "delete") else []
    done = subprocess.run(
        [binary(), *arguments, "--endpoint-url", server.endpoint, *admin], input=data, capture_output=True, timeout=60
    )
    assert done.returncode == code, done.stderr.decode()
    return done


def named(kind: str, name: str, **members) -> dict:
    version = "v1" if kind in ("ConfigMap", "Secret") else "anabranch.dev/v1alpha1"
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **members}


def apply(server: Server, *objects: dict, verb: str = "apply", code: int = 0) -> str:
    done = cli(server, verb, "-f", "-", data="\n---\n".join(map(json.dumps, objects)).encode(), code=code)
    return (done.stdout + done.stderr).decode()


def set_format(server: Server, stream: str, settings: dict, files: dict | None = None, secret: dict | None = None) -> None:
    """The ConfigMap and the Secret have the name of the stream."""
    objects = [named("DataStream", stream, spec={"format": settings | ({"schemas": stream} if files else {})})]
    objects += [named("ConfigMap", stream, data=files)] if files else []
    objects += [named("Secret", stream, stringData=secret)] if secret else []
    apply(server, *objects)


def tail(server: Server, stream: str, *arguments: str) -> subprocess.CompletedProcess:
    return cli(server, "tail", stream, "--from", "trim-horizon", "--no-follow", *arguments)


def stored(kinesis, stream: str) -> list[bytes]:
    return [it["Data"] for it in read_all(kinesis, stream, SHARD)]


def into_postgres(delivery: Delivery, postgres, columns: str, total: int, **spec) -> list[tuple]:
    postgres.query(f"CREATE TABLE {delivery.name} ({columns})")
    upsert = {"upsert": spec.pop("upsert")} if "upsert" in spec else {}
    delivery.start({"postgresql": {"url": postgres.url, "table": delivery.name, **upsert}}, **spec)
    return delivery.wait(lambda: postgres.query(f"SELECT * FROM {delivery.name} ORDER BY 1"), total)


def assert_orders(server: Server, delivery: Delivery, postgres) -> None:
    """The console finds each version by a nested field, and the same pattern passes it into a table."""
    pattern = {"data": {"customer": {"country": ["dé"]}}}
    found = Console(server).call("SearchRecords", StreamName=delivery.stream, Filter=[json.dumps(pattern)])
    assert [json.loads(base64.b64decode(it["Data"]))["big"] for it in found["Records"]] == [2**63 - 1] * 3, found
    assert into_postgres(delivery, postgres, COLUMNS, 3, filter=[pattern]) == [tuple(row.values()) for row in ROWS]


@pytest.fixture
def delivery(kinesis, make_stream, start_pipe) -> Delivery:
    return Delivery(kinesis, make_stream, start_pipe)


class Registry:
    """Answers the calls of Confluent's serializers and of the server. No package has that registry."""

    def __init__(self):
        self.schemas, self.subjects, self.is_down = [], {}, False
        #: A real registry turns the descriptor that a serializer sends into the text of a file.
        self.texts: dict[int, str] = {}

    def __call__(self, request: Request):
        path = [unquote(it) for it in request.path.partition("?")[0].strip("/").split("/")]
        if request.headers["authorization"] != "Basic " + base64.b64encode(b"reader:open-sesame").decode():
            return 401, {}, {"error_code": 401, "message": "Unauthorized"}
        if self.is_down:
            return 503, {}, "down"
        if request.method == "POST" and path[0] == "subjects":
            schema = request.json()
            if schema not in self.schemas:
                self.schemas.append(schema)
            self.subjects[path[1]] = number = self.schemas.index(schema) + 1
            return 200, {}, schema | {"id": number, "subject": path[1], "version": number}
        if request.method == "GET" and path[-1].isdigit() and int(path[-1]) <= len(self.schemas):
            schema = self.schemas[int(path[-1]) - 1]
            return 200, {}, schema | {"schema": self.texts.get(int(path[-1]), schema["schema"])}
        return 404, {}, {"error_code": 40403, "message": "Schema not found"}


@pytest.fixture
def registry(server, delivery):
    from confluent_kafka.schema_registry import SchemaRegistryClient

    with contextlib.closing(StandIn(registry := Registry())) as stand_in:
        registry.client = SchemaRegistryClient({"url": stand_in.url, "basic.auth.user.info": "reader:open-sesame"})
        settings = {"framing": "Confluent", "registry": {"url": stand_in.url, "credentials": delivery.stream}}
        secret = {"username": "reader", "password": "open-sesame\n"}
        registry.serve = lambda kind: set_format(server, delivery.stream, settings | {"type": kind}, secret=secret)
        yield registry


def serialize(serializer, value) -> bytes:
    from confluent_kafka.serialization import MessageField, SerializationContext

    return serializer(value, SerializationContext("orders", MessageField.VALUE))


BY_TOPIC = {"subject.name.strategy.type": "TOPIC"}


def test_avro_of_confluent_waits_for_its_registry(server, delivery, registry, postgres):
    from confluent_kafka.schema_registry.avro import AvroSerializer

    serializers = [AvroSerializer(registry.client, json.dumps(avro_schema(it)), conf=BY_TOPIC) for it in VERSIONS]
    delivery.put(serialize(it, avro_value(version)) for version, it in enumerate(serializers))
    registry.serve("Avro")
    assert_orders(server, delivery, postgres)

    record = serialize(AvroSerializer(registry.client, json.dumps(avro_schema(["id"])), conf=BY_TOPIC), {"id": 9})
    registry.is_down = True
    delivery.put([record, stored(delivery.kinesis, delivery.stream)[0]])
    status = lambda: cli(server, "pipe", "list").stdout.decode() + delivery.process.log()  # noqa: E731
    eventually(lambda: re.search("waiting for a schema.*the schema 4 .*503", status()), what="the wait", details=status)
    searched = cli(server, "records", delivery.stream, "--contains", "dé").stderr.decode()
    assert "1 records could not be read" in searched and "the schema 4" in searched
    count = lambda: postgres.query(f"SELECT count(*) FROM {delivery.name}")[0][0]  # noqa: E731
    assert count() == 3
    registry.is_down = False
    eventually(lambda: count() == 4, what="the record behind it")
    assert delivery.rejected() == []


def test_protobuf_of_confluent_with_a_reference(server, kinesis, delivery, registry, postgres, tmp_path):
    from confluent_kafka.schema_registry.protobuf import ProtobufSerializer

    for version in range(3):
        kind, _ = compile_order(tmp_path, version)
        delivery.put([serialize(ProtobufSerializer(kind, registry.client, BY_TOPIC), proto_value(kind, version))])
        registry.texts[len(registry.schemas)] = ORDER % PROTO_FIELDS[version]
    registry.texts[registry.subjects["shop/customer.proto"]] = CUSTOMER
    registry.serve("Protobuf")
    columns = "id bigint, big numeric(20), blob bytea, at timestamptz, customer jsonb, counts jsonb, gift boolean"
    same = (2**64 - 1, FIELDS["blob"][1], NOON, {"country": "dé"})
    rows = [(0, *same, None, None), (1, *same, {"a": -1}, None), (2, *same, {"a": -1}, False)]
    assert into_postgres(delivery, postgres, columns, 3) == rows


def test_avro_of_glue_reaches_postgresql_and_iceberg(server, delivery, postgres, catalog):
    from aws_schema_registry import SchemaRegistryClient
    from aws_schema_registry.avro import AvroSchema
    from aws_schema_registry.serde import KafkaSerializer

    with Moto() as moto:
        glue = moto.client("glue")
        glue.create_registry(RegistryName="shop")
        serializer = KafkaSerializer(SchemaRegistryClient(glue, registry_name="shop"), compatibility_mode="NONE")
        schemas = [AvroSchema(json.dumps(avro_schema(it))) for it in VERSIONS]
        delivery.put(serializer.serialize(f"orders{n}", (avro_value(n), schema)) for n, schema in enumerate(schemas))
        settings = {"url": moto.url, "region": "eu-central-1", "credentials": delivery.stream}
        set_format(server, delivery.stream, {"type": "Avro", "framing": "Glue", "registry": settings}, secret=KEYS)
        assert_orders(server, delivery, postgres)

        table = f"shop.{delivery.name}"
        catalog.create(table, pyarrow.Table.from_pylist(ROWS).schema)
        spec = {
            "stream": delivery.stream,
            "batch": {"window": "200ms"},
            "to": {"iceberg": {"catalog": catalog.url, "table": table}},
        }
        process = delivery.start_pipe(json.dumps(named("Pipe", f"{delivery.stream}-2", spec=spec)))
        eventually(lambda: len(catalog.rows(table)) == 3, what="the rows", details=process.log)
        assert sorted(catalog.rows(table), key=lambda it: it["id"]) == ROWS


def test_parquet_has_the_columns_of_all_versions_and_a_pipe_takes_new_files(server, delivery):
    files = {f"{n}.avsc": json.dumps(avro_schema(it)) for n, it in enumerate(VERSIONS)}
    set_format(server, delivery.stream, {"type": "Avro", "framing": "Confluent"}, dict(list(files.items())[:2]))
    delivery.put([b"\0\0\0\0\0" + avro_body(0)[:-1], *(b"\0\0\0\0" + bytes([n]) + avro_body(n) for n in range(3))])
    with Store() as store:
        process = delivery.start_files(store, {"format": "Parquet"}, mapping={"land": {"field": "customer.country"}})
        read = lambda: [row for file in delivery.files() for row in pyarrow.parquet.ParquetFile(file).read().to_pylist()]  # noqa: E731
        delivery.wait(read, 3)
        eventually(
            lambda: f"add 2.avsc to the ConfigMap {delivery.stream}" in process.log(), what="the wait", details=process.log
        )
        assert "changed" in apply(server, named("ConfigMap", delivery.stream, data=files))
        assert [{name: row.get(name) for name in [*FIELDS, "land"]} for row in delivery.wait(read, 4)] == [
            it | {"land": "dé"} for it in ROWS
        ]
        types = pyarrow.parquet.read_schema(delivery.files()[-1])
    assert [str(types.field(it).type) for it in ("price", "blob", "day", "note")] == [
        "decimal128(30, 4)",
        "binary",
        "date32[day]",
        "string",
    ]
    assert [reason for _, reason in delivery.rejected()] == [
        "the record does not fit its schema at customer.country: it ends too early"
    ]


@pytest.mark.parametrize("framing", ["None", "SingleObject"])
def test_what_tail_prints_is_encoded_to_the_same_bytes(server, kinesis, make_stream, framing):
    schema, stream = avro_schema(VERSIONS[2]), make_stream()
    fingerprint = fastavro.schema.fingerprint(fastavro.schema.to_parsing_canonical_form(schema), "CRC-64-AVRO")
    record = (b"\xc3\x01" + bytes.fromhex(fingerprint) if framing == "SingleObject" else b"") + avro_body(2)
    set_format(server, stream, {"type": "Avro", "framing": framing}, {"order.avsc": json.dumps(schema)})
    put(kinesis, stream, record, b"\x01")
    printed = tail(server, stream)
    assert b"1 records could not be read" in printed.stderr
    cli(server, "put", stream, "--encode", data=gzip.compress(printed.stdout.splitlines()[0] + b"\r\n"))
    found = cli(server, "records", stream, "-n", "1", "-o", "json")
    assert b"has stopped at its --limit" in found.stderr
    assert b"add --encode" in cli(server, "put", stream, "--input", "json", data=found.stdout, code=1).stderr
    cli(server, "put", stream, "--input", "json", "--encode", data=found.stdout)
    assert stored(kinesis, stream) == [record, b"\x01", record, record]
    assert tail(server, stream, "--raw").stdout.startswith(record)


def test_container_files_with_each_codec(server, kinesis, make_stream):
    set_format(server, stream := make_stream(), {"type": "Avro", "framing": "Container"})
    for version, codec in enumerate(["null", "deflate"]):
        fastavro.writer(
            file := io.BytesIO(), avro_schema(VERSIONS[version]), [avro_value(version)] * 2, codec=codec, sync_interval=1
        )
        put(kinesis, stream, file.getvalue())
    assert [json.loads(it)["id"] for it in tail(server, stream).stdout.splitlines()] == [0, 0, 1, 1]
    assert b"--whole" in cli(server, "put", stream, data=file.getvalue(), code=1).stderr


def test_plain_protobuf_of_three_versions_with_a_descriptor_set(server, kinesis, delivery, tmp_path):
    for version in range(3):
        kind, descriptors = compile_order(tmp_path, version)
        delivery.put([proto_value(kind, version).SerializeToString()])
    stream = named(
        "DataStream", delivery.stream, spec={"format": {"type": "Protobuf", "schemas": delivery.stream, "message": "shop.Order"}}
    )
    apply(server, stream, named("ConfigMap", delivery.stream, binaryData={"order.desc": base64.b64encode(descriptors).decode()}))
    lines = tail(server, delivery.stream).stdout.splitlines()
    assert [(it["id"], it["counts"], it["gift"]) for it in map(json.loads, lines)] == [
        (0, {}, None),
        (1, {"a": -1}, None),
        (2, {"a": -1}, False),
    ]
    cli(server, "put", delivery.stream, "--encode", data=lines[2])
    records = stored(kinesis, delivery.stream)
    assert kind.FromString(records[3]) == proto_value(kind, 2)

    # A target that takes bytes gets the stored ones that pass the filter.
    with contextlib.closing(StandIn(accept)) as endpoint:
        delivery.start({"http": {"url": endpoint.url}}, filter=[{"data": {"id": [1]}}])
        eventually(lambda: endpoint.requests, what="the request", details=delivery.process.log)
        assert [base64.b64decode(it["data"]) for it in endpoint.requests[0].json()["records"]] == [records[1]]


def test_the_commands_of_the_page_and_a_restart(tmp_path):
    manifest = re.search(r"```yaml\n(.*?)```", PAGE, re.S)[1]
    (tmp_path / "orders.yaml").write_text(manifest)
    script = re.search(r"```console\n(.*?)```", PAGE, re.S)[1].splitlines()
    with Server() as server:
        for line in script[:-1]:
            admin = f" --data-dir {server.data_dir}" if " apply " in line else ""
            command = f"{line.replace('$ anabranch', binary())} --endpoint-url {server.endpoint}{admin}"
            output = subprocess.run(command, shell=True, cwd=tmp_path, check=True, capture_output=True, text=True).stdout
            assert script[-1] in output or not re.search("records|tail", line)
        server.restart()
        assert tail(server, "orders").stdout.decode().strip() == script[-1]

        broken = named("ConfigMap", "order-schemas", data={"order.proto": "message {"})
        assert "order.proto:1" in apply(server, broken, code=1)
        assert "skipped" in apply(server, named("ConfigMap", "other"), code=3)
        lonely = named("DataStream", "lonely", spec={"format": {"type": "Avro", "schemas": "order-schemas2"}})
        assert "no ConfigMap order-schemas2" in apply(server, lonely, code=1)
        assert b"configmap/order-schemas deleted" in cli(server, "delete", "-f", str(tmp_path / "orders.yaml")).stdout
        assert b"configmap/order-schemas created" in cli(server, "apply", "-f", str(tmp_path / "orders.yaml")).stdout
    with Server("--manifests", str(tmp_path)) as server:
        cli(server, "put", "orders", "--encode", script[-1])
        assert tail(server, "orders").stdout.decode().strip() == script[-1]


def test_a_search_counts_what_it_cannot_read(server, kinesis, make_stream):
    put(kinesis, stream := make_stream(), *[b"\3\0" + uuid.uuid4().bytes + b'{"dest": "IAH"}'] * 2)
    search = lambda: cli(server, "records", stream, "--filter", "{data: {dest: [IAH]}}", "-o", "json")  # noqa: E731
    assert re.search(b"2 records could not be read.*set spec.format", search().stderr)
    set_format(server, stream, {"type": "Json", "framing": "Glue"})
    assert (len(search().stdout.splitlines()), search().stderr) == (2, b"")


@pytest.mark.parametrize(
    "data", [b'[\n  {"a": 1},\n  {"a": 2}\n]\n', b'{\r\n  "a": 1\r\n}', b"PAR1\x15\x04\n\x15", b"PK\x03\x04\n\0"]
)
def test_put_refuses_a_file_whose_lines_are_not_records(server, kinesis, make_stream, data):
    stream = make_stream()
    for file in (data, gzip.compress(data)):
        assert b"--whole" in cli(server, "put", stream, data=file, code=1).stderr
    assert stored(kinesis, stream) == []


def test_put_stops_before_a_line_that_damage_has_cut(server, kinesis, make_stream):
    stream, lines = make_stream(), [uuid.UUID(int=n * 7**40).hex.encode() for n in range(300)]
    cli(server, "put", stream, "--key", "k", data=gzip.compress(b"\n".join(lines))[:-500], code=3)
    written = stored(kinesis, stream)
    assert 0 < len(written) < len(lines) and written == lines[: len(written)]


def change(event: str, millis: int, key: str, old: dict | None = None, **item) -> dict:
    keys = {"id": {"S": key}}
    images = {"NewImage": keys | item} if event != "REMOVE" else {}
    images |= {"OldImage": keys | old} if old else {}
    return {
        "eventName": event,
        "tableName": "users",
        "dynamodb": {"ApproximateCreationDateTime": 1767225600000 + millis, "Keys": keys, **images},
    }


def test_a_copy_of_dynamodb_has_the_newest_whole_items(delivery, postgres):
    home = {"M": {"zip": {"N": "7114"}, "tags": {"SS": ["a"]}, "list": {"L": [{"NULL": True}, {"BOOL": True}]}}}
    delivery.put(
        [
            change("INSERT", 1, "a", email={"S": "a@example.com"}, plan={"S": "gold"}),
            change("MODIFY", 2, "a", {"plan": {"S": "gold"}}, home=home, photo={"B": "QVFJRCtnPT0="}),
            change("MODIFY", 9, "b", miles={"N": "1" * 38}),
            change("MODIFY", 5, "b", miles={"N": "2000"}),
            change("INSERT", 1, "bad", miles={"S": "far"}),
            change("INSERT", 1, "c"),
            change("REMOVE", 3, "c"),
            change("REMOVE", 3, "c"),
            change("MODIFY", 2, "c", miles={"N": "1"}),
            change("REMOVE", 1, "b"),
            {"other": 1},
            change("INSERT", 1, "z"),
        ]
    )
    columns = "id text PRIMARY KEY, email text, plan text DEFAULT 'free', miles numeric, home jsonb, photo bytea"
    into_postgres(delivery, postgres, columns, 5, decode="DynamoDB", upsert={"key": ["id"]})
    expected = [
        ("a", None, None, None, {"zip": 7114, "tags": ["a"], "list": [None, True]}, b"\1\2\3\xfa"),
        ("b", None, "free", Decimal("1" * 38), None, None),
        ("z", None, "free", None, None, None),
    ]
    rows = lambda: postgres.query(f"SELECT * FROM {delivery.name} ORDER BY 1")  # noqa: E731
    eventually(lambda: rows() == expected and len(delivery.rejected()) == 2, what="the items", details=rows)


def test_a_path_enters_text_and_selects_by_key(delivery, postgres):
    attributes = [{"key": "host", "value": 1}, {"key": "service.name", "value": '{"n": 9007199254740993}'}]
    messages = [json.dumps({"id": 1, "tags": attributes}), '2026-01-01T00:00:00Z\tINFO\t{"id": 2}\n', "plain"]
    events = [{"id": "0", "timestamp": 1767225600000, "message": it} for it in messages]
    delivery.put([{"messageType": "DATA_MESSAGE", "logGroup": "/gate", "logEvents": events}])
    mapping = {"number": {"field": "message.id"}, "n": {"field": "message.tags[key=service.name].value.n"}}
    rows = into_postgres(delivery, postgres, "number int, n bigint, log_group text", 3, decode="CloudWatchLogs", mapping=mapping)
    assert rows == [(1, 2**53 + 1, "/gate"), (2, None, "/gate"), (None, None, "/gate")]


def test_the_recipe_repairs_a_period(server, kinesis, delivery, postgres):
    delivery.put([{"id": 1, "cents": 1}])
    into_postgres(
        delivery, postgres, "id int, cents int, arrived timestamptz", 1, mapping={"arrived": {"metadata": "ArrivalTime"}}
    )
    rows = lambda: postgres.query(f"SELECT id, cents FROM {delivery.name} ORDER BY id")  # noqa: E731
    delivery.put({"id": n, "cents": n} for n in (2, 3))
    eventually(lambda: len(rows()) == 3, what="the rows")
    postgres.query(f"UPDATE {delivery.name} SET cents = 0 WHERE id > 1")
    since = postgres.query(f"SELECT arrived FROM {delivery.name} WHERE id = 2")[0][0].isoformat()
    for line in re.findall(r"```console\n(.*?)```", PAGE, re.S)[-1].replace("2026-01-31T12:00:00Z", since).splitlines():
        if "psql" in line:
            postgres.query(line.split('"')[-2].replace("orders", delivery.name))
        else:
            cli(server, *line.replace("orders", delivery.stream).split()[2:])
    eventually(lambda: rows() == [(1, 1), (2, 2), (3, 3)], what="the repaired rows", details=rows)
