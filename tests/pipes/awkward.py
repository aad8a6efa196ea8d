"""Values that delivery tools get wrong, with what a column of each type must hold afterwards."""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

REJECTED = object()
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
SOME_TIME = datetime(2018, 2, 7, 19, 58, 48, tzinfo=UTC)

# Each column with its type in a manifest and in PostgreSQL.
COLUMNS = {
    "id": ("bigint", "bigint"),
    "small": ("int", "int"),
    "big": ("bigint", "bigint"),
    "ratio": ("double", "double precision"),
    "amount": ("decimal(20,2)", "numeric(20,2)"),
    "flag": ("boolean", "boolean"),
    "words": ("string", "text"),
    "day": ("date", "date"),
    "moment": ("timestamp", "timestamptz"),
    "numbers": ("list<bigint>", "bigint[]"),
    "place": ("struct<city:string,zip:int>", "jsonb"),
}

# The field, its JSON text, and the value of the column.
TABLE = [
    ("small", "-2147483648", -(2**31)),
    ("small", "2147483648", REJECTED),
    ("small", "null", None),
    ("big", "9007199254740993", 2**53 + 1),
    ("big", "-9223372036854775808", -(2**63)),
    ("big", "18446744073709551615", REJECTED),
    ("big", "19.99", REJECTED),
    ("big", "1.5e3", 1500),
    ("big", '"42"', 42),
    ("big", '"one"', REJECTED),
    ("big", "{}", REJECTED),
    ("BIG", "7", 7),
    ("ratio", "0.1", 0.1),
    ("ratio", "1.7976931348623157e308", 1.7976931348623157e308),
    ("ratio", "5e-324", 5e-324),
    ("ratio", "9007199254740993", REJECTED),
    ("ratio", "12345678901234567.89", REJECTED),
    ("ratio", "1e400", REJECTED),
    ("amount", "12345678901234567.89", Decimal("12345678901234567.89")),
    ("amount", '"-0.05"', Decimal("-0.05")),
    ("amount", "0.005", REJECTED),
    ("amount", "1e18", REJECTED),
    ("flag", "false", False),
    ("flag", '"maybe"', REJECTED),
    ("words", '""', ""),
    ("words", r'"\ud842\udfb7 \ud83d\ude00"', "\U00020bb7 \U0001f600"),
    ("words", r'"\ud83d"', REJECTED),
    ("words", r'''" it's a \"line\"\n\\ ; -- "''', ' it\'s a "line"\n\\ ; -- '),
    ("words", '"}{"', "}{"),
    ("words", "1.10", "1.10"),
    ("words", '{"a":[1]}', '{"a":[1]}'),
    ("words", json.dumps("x" * 100_000), "x" * 100_000),
    ("day", '"2026-01-31"', date(2026, 1, 31)),
    ("day", "20260131", date(2026, 1, 31)),
    ("day", '"1969-12-31"', date(1969, 12, 31)),
    ("day", '"2026-02-30"', REJECTED),
    ("day", '"2026-01-31T12:00:00Z"', REJECTED),
    ("moment", "1518033528", SOME_TIME),
    ("moment", "1518033528.123", SOME_TIME + timedelta(milliseconds=123)),
    ("moment", "1518033528123", SOME_TIME + timedelta(milliseconds=123)),
    ("moment", '"1518033528123456"', SOME_TIME + timedelta(microseconds=123456)),
    ("moment", '"2018-02-07T21:58:48+02:00"', SOME_TIME),
    ("moment", '"2018-02-07 19:58:48 UTC"', SOME_TIME),
    ("moment", '"20180207T195848Z"', SOME_TIME),
    ("moment", '"1969-12-31T23:59:59.5Z"', EPOCH - timedelta(milliseconds=500)),
    ("moment", '"9999-12-31T23:59:59Z"', datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)),
    ("moment", "12", REJECTED),
    ("numbers", "[]", []),
    ("numbers", "[9007199254740993,null]", [2**53 + 1, None]),
    ("numbers", "[1.5]", REJECTED),
    ("place", '{"city":"Köln","zip":null}', {"city": "Köln", "zip": None}),
]


@dataclass
class Case:
    id: int
    field: str
    text: str
    expected: object

    @property
    def data(self) -> bytes:
        """Every third record is indented."""
        gap = "" if self.id % 3 else "\n  "
        return f'{{{gap}"id": {self.id},{gap}"{self.field}": {self.text}{gap}}}'.encode()


CASES = [Case(number, *entry) for number, entry in enumerate(TABLE)]
