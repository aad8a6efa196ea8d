"""The records of the benchmark, in JSON, Avro and Protobuf."""

from __future__ import annotations

import base64
import functools
import io
import json
import random
from collections.abc import Callable
from dataclasses import dataclass

import fastavro
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

PUT_MAX = 500
#: With this much text, a record of JSON has about 1 KiB.
TEXT_CHARACTERS = 900
#: Each field with its type in Avro and in Protobuf. `kcl/Row.java` has them too.
FIELDS = {
    "id": ("int", "int32"),
    "user": ("string", "string"),
    "country": ("string", "string"),
    "price": ("double", "double"),
    "at": ("string", "string"),
    "text": ("string", "string"),
}
AVRO = {"type": "record", "name": "Row", "fields": [{"name": name, "type": kind} for name, (kind, _) in FIELDS.items()]}
PROTO_FIELDS = [(kind, name, number) for number, (name, (_, kind)) in enumerate(FIELDS.items(), 1)]
PROTO = 'syntax = "proto3"; message Row { ' + " ".join("{} {} = {};".format(*field) for field in PROTO_FIELDS) + " }"


@dataclass(frozen=True)
class Encoding:
    name: str
    encode: Callable[[dict], bytes]
    #: The name and the text of the file with the schema.
    schema: tuple[str, str] | None = None


def avro_encoder() -> Callable[[dict], bytes]:
    schema = fastavro.parse_schema(AVRO)

    def encode(fields: dict) -> bytes:
        fastavro.schemaless_writer(body := io.BytesIO(), schema, fields)
        return body.getvalue()

    return encode


def protobuf_encoder() -> Callable[[dict], bytes]:
    fields = [{"name": name, "number": number, "type": f"TYPE_{kind.upper()}"} for kind, name, number in PROTO_FIELDS]
    pool = descriptor_pool.DescriptorPool()
    pool.Add(descriptor_pb2.FileDescriptorProto(name="row", syntax="proto3", message_type=[{"name": "Row", "field": fields}]))
    row = message_factory.GetMessageClass(pool.FindMessageTypeByName("Row"))
    return lambda values: row(**values).SerializeToString()


JSON = Encoding("JSON", lambda fields: json.dumps(fields).encode())
IN_AVRO = Encoding("Avro", avro_encoder(), ("row.avsc", json.dumps(AVRO)))
IN_PROTOBUF = Encoding("Protobuf", protobuf_encoder(), ("row.proto", PROTO))


@functools.lru_cache(maxsize=2)
def batches(count: int, encoding: Encoding = JSON, characters: int = TEXT_CHARACTERS) -> list[str]:
    """The member `Records` of each call."""
    chance = random.Random(1)
    words = ["".join(chance.choices("abcdefghijklmnopqrstuvwxyz", k=chance.randint(2, 10))) for _ in range(5_000)]
    text = " ".join(chance.choices(words, k=500_000))

    def record(number: int) -> dict:
        start = chance.randrange(len(text) - characters)
        fields = {
            "id": number,
            "user": f"user-{number % 5_000}",
            "country": chance.choice(["at", "de", "fr"]),
            "price": round(chance.random() * 100, 2),
            "at": f"2026-01-31T12:00:{number % 60:02}Z",
            "text": text[start : start + characters],
        }
        return {"Data": base64.b64encode(encoding.encode(fields)).decode(), "PartitionKey": str(number)}

    numbers = range(count)
    return [json.dumps([record(number) for number in numbers[start : start + PUT_MAX]]) for start in numbers[::PUT_MAX]]
