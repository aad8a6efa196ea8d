"""Generates documents with awkward names and values, together with the row that each of them must become."""

from __future__ import annotations

import base64
import json
import math
import random
import struct
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date, timedelta, timezone
from decimal import Decimal
from pipes.awkward import COLUMNS, EPOCH, REJECTED, TABLE

NAMES = ["order", "first name", "größe", "@timestamp", "event-type", "a.b", 'say "hi"', "it's", "50%", "back\\slash", "1st", "$1"]
NAMES += ["名前", "x;--", "a/b", "MixedCase", "k=v", "(x)", "😀", "?#"]
ZONES = ["Europe/Berlin", "München", "12:00", "a=b c+d", "100%", "..", "NULL", "__HIVE_DEFAULT_PARTITION__"]
PLANES = [(1, 0x80), (0x80, 0xD800), (0xE000, 0x110000)]


@dataclass
class Value:
    """The JSON text of a field, and what a reader must get for it."""

    text: str
    expected: object


def plain(value) -> Value:
    return Value(json.dumps(value), value)


def integer(chance: random.Random, bits: int) -> int:
    limit = 2 ** (bits - 1)
    return chance.choice([-limit, limit - 1, chance.randrange(-limit, limit), chance.randrange(-100, 100)])


def decimal(chance: random.Random, precision: int, scale: int) -> Value:
    digits = chance.randrange(1, precision + 1)
    value = Decimal(f"{chance.randrange(1 - 10**digits, 10**digits)}e-{scale}")
    return Value(f"{value:f}", value)


def special(chance: random.Random) -> Value | None:
    """Few enough that some files have no NaN."""
    if chance.random() > 0.06:
        return None
    return chance.choice([Value(f'"{word}"', float(word)) for word in ("NaN", "NaN", "Infinity", "-Infinity")] + [plain(-0.0)])


def double(chance: random.Random) -> Value:
    # The exponent is never that of NaN.
    (value,) = struct.unpack("d", struct.pack("Q", chance.getrandbits(64) & ~(1 << 52)))
    return special(chance) or plain(value)


def text(chance: random.Random) -> str:
    """Parquet shortens a bound after 64 bytes, and then has to raise its last character."""
    start = chance.choice(["", "", "x" * 62, "\U0010ffff" * 17, "\ud7ff" * 22, "\x7f" * 70])
    return start + "".join(chr(chance.randrange(*chance.choice(PLANES))) for _ in range(chance.randrange(20)))


def words(chance: random.Random) -> Value:
    value = text(chance)
    return Value(json.dumps(value, ensure_ascii=chance.random() < 0.5), value)


def binary(chance: random.Random) -> Value:
    """The length makes the text end with `=`, so that it cannot be hexadecimal."""
    value = chance.choice([b"", b"\xff" * 66, b"\x00" * 66]) + chance.randbytes(chance.choice([1, 2, 4, 11]))
    return Value(json.dumps(base64.b64encode(value).decode()), value)


def key(chance: random.Random) -> Value:
    value = uuid.UUID(int=chance.getrandbits(128))
    return Value(f'"{value}"', value)


def day(chance: random.Random) -> Value:
    value = date.fromordinal(chance.randrange(1, date.max.toordinal()))
    return Value(f'"{value}"', value)


def moment(chance: random.Random) -> Value:
    if chance.random() < 0.5:
        micros = chance.randrange(4 * 10**14, 9 * 10**15)
        return Value(f"{Decimal(micros).scaleb(chance.choice([-6, -3, 0])):f}", EPOCH + timedelta(microseconds=micros))
    value = EPOCH + timedelta(microseconds=chance.randrange(-6 * 10**16, 25 * 10**16))
    zone = timezone(timedelta(minutes=chance.randrange(-12 * 60, 14 * 60)))
    return Value(json.dumps(value.astimezone(zone).isoformat(chance.choice("T "))), value)


def place(chance: random.Random) -> Value:
    return plain({"city": text(chance), "zip": chance.choice([None, integer(chance, 32)])})


def scores(chance: random.Random) -> Value:
    values = [None, "NaN", 0.1, -2.5]
    return plain({name: chance.choice(values) for name in chance.sample(["", *NAMES], chance.randrange(4))})


def items(chance: random.Random) -> Value:
    item = lambda: {"sku-id": text(chance), "size s": [chance.choice([None, 2**53 + 1])] * chance.randrange(3)}  # noqa: E731
    return plain([chance.choice([None, item(), item()]) for _ in range(chance.randrange(3))])


@dataclass
class Kind:
    """A type in a manifest and in PostgreSQL, with its values."""

    manifest: str
    sql: str
    generate: Callable[[random.Random], Value]
    misfits: tuple[str, ...] = ()


KINDS = {
    "small": Kind(*COLUMNS["small"], lambda chance: plain(integer(chance, 32))),
    "big": Kind(*COLUMNS["big"], lambda chance: plain(integer(chance, 64))),
    "huge": Kind("decimal(38,0)", "numeric(38,0)", lambda chance: decimal(chance, 38, 0), ("1e38", "0.5")),
    "amount": Kind(*COLUMNS["amount"], lambda chance: decimal(chance, 20, 2)),
    "price": Kind("decimal(9,4)", "numeric(9,4)", lambda chance: decimal(chance, 9, 4), ("100000", "0.00001")),
    "ratio": Kind(*COLUMNS["ratio"], double),
    "short": Kind("float", "real", lambda chance: special(chance) or plain(chance.randrange(-9999, 9999) / 4), ("16777217",)),
    "flag": Kind(*COLUMNS["flag"], lambda chance: plain(chance.random() < 0.9)),
    "words": Kind(*COLUMNS["words"], words),
    "zone": Kind("string", "text", lambda chance: plain(chance.choice(ZONES))),
    "bytes": Kind("binary", "bytea", binary, ('"not Base64!"', '"abcd"')),
    "key": Kind("uuid", "uuid", key, ('"f79c3e09"',)),
    "day": Kind(*COLUMNS["day"], day),
    "moment": Kind(*COLUMNS["moment"], moment),
    "numbers": Kind(*COLUMNS["numbers"], lambda chance: plain([integer(chance, 64), None, 0][: chance.randrange(4)])),
    "place": Kind(*COLUMNS["place"], place),
    "scores": Kind("map<string,double>", "jsonb", scores),
    "items": Kind("list<struct<sku-id:string,size s:list<bigint>>>", "jsonb", items),
}


@dataclass
class Document:
    id: int
    #: By the names of the fields.
    values: dict[str, Value]

    @property
    def data(self) -> bytes:
        fields = "".join(f", {json.dumps(name)}: {value.text}" for name, value in self.values.items())
        return f'{{"id": {self.id}{fields}}}'.encode()

    @property
    def misfit(self) -> str | None:
        """The field for which a table must reject the document."""
        return next((name for name, value in self.values.items() if value.expected is REJECTED), None)


class Sample:
    """Columns with random names, and their documents. The first `CLEAN` documents have no misfit."""

    CLEAN = 100

    def __init__(self, seed: int, without: tuple[str, ...] = ()):
        print(f"ANABRANCH_SEED={seed}")
        self.chance = chance = random.Random(seed)
        kinds = [kind for kind in KINDS if kind not in without]
        #: The name of the column of each kind.
        self.names = dict(zip(kinds, chance.sample(NAMES, len(kinds)), strict=True))
        self.columns = {name: KINDS[kind] for kind, name in self.names.items()}

        known = [{self.names[kind]: Value(*value)} for kind, *value in TABLE if kind in kinds]
        known += [{name: Value(misfit, REJECTED)} for name, kind in self.columns.items() for misfit in kind.misfits]
        later = [self.fields() | field for field in known + [{}] * self.CLEAN]
        chance.shuffle(later)
        rows = [self.fields() for _ in range(self.CLEAN)] + later
        self.documents = [Document(number, values) for number, values in enumerate(rows)]

    def fields(self) -> dict[str, Value]:
        """A field is missing or null in one of ten documents each."""
        present = [name for name in self.columns if self.chance.random() > 0.1]
        self.chance.shuffle(present)
        return {name: self.columns[name].generate(self.chance) if self.chance.random() > 0.1 else plain(None) for name in present}

    def row(self, document: Document) -> dict:
        values = {name: value.expected for name, value in document.values.items()}
        return comparable({"id": document.id} | dict.fromkeys(self.columns) | values)


def comparable(value):
    """One form for the values of all readers. Floats become text, so that NaN equals itself, and -0.0 differs from 0.0."""
    if isinstance(value, float):
        return "NaN" if math.isnan(value) else repr(value)
    if isinstance(value, dict):
        return {name: comparable(it) for name, it in value.items()}
    if isinstance(value, list):
        return [comparable(it) for it in value]
    return value
