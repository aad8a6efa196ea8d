"""The page of the chart's values: defaults and comments from values.yaml, types from values.schema.json."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from reference.markdown import SourceError, code, codes, document, link, prose, table
from reference.repeats import Repeats
from reference.schema import Schema, type_name

HEADER = ("Value", "Type", "Default", "Description")
KEY = re.compile(r"( *)(\w+):( .*)?")
INTRODUCTION = """\
Every value of the Helm chart. The defaults keep three replicas of every record, and fit on one node. PRODUCTION marks what only
you can choose. [Kubernetes](../deploy/kubernetes.md) shows how to install the chart."""

KeyPath = tuple[str, ...]


def page(chart: Path) -> str:
    text = (chart / "values.yaml").read_text(encoding="utf-8")
    values, schema = yaml.safe_load(text), json.loads((chart / "values.schema.json").read_text(encoding="utf-8"))
    keys = list(_keys(text))
    repeats = Repeats()

    def rows(heading: str, paths: list[tuple[KeyPath, str]]) -> Iterator[tuple[str, ...]]:
        entries = {}
        for path, comment in paths:
            name = ".".join(path)
            if not comment:
                raise SourceError(f"the value {name} has no comment in values.yaml")
            entries[name] = path[1:], type_name(_schema_at(schema, path)), code(_value_at(values, path)), comment
        own, earlier = repeats.split(heading, entries)
        yield from ((code(name), *entries[name][1:]) for name in own)
        yield from ((codes(names), "", "", f"As in {link(first, first)}.") for first, names in earlier.items())

    # A nested group with a comment, such as `resources`, is one value.
    whole = {path for path, comment, is_group in keys if is_group and comment and len(path) > 1}
    leaves = [(path, comment) for path, comment, is_group in keys if (path in whole or not is_group) and path[:-1] not in whole]
    blocks = [INTRODUCTION, "## General", table(HEADER, rows("General", [leaf for leaf in leaves if len(leaf[0]) == 1]))]
    for path, comment, is_group in keys:
        if is_group and len(path) == 1:
            members = [leaf for leaf in leaves if leaf[0][0] == path[0]]
            blocks += [f"## {path[0]}", prose(comment), table(HEADER, rows(path[0], members))]
    return document("Chart value reference", "charts/anabranch/values.yaml", blocks)


def _keys(text: str) -> Iterator[tuple[KeyPath, str, bool]]:
    """Each key that starts a line: its path, the comment directly above it, and whether its members follow on their own lines."""
    path: KeyPath = ()
    comment: list[str] = []
    for line in text.splitlines():
        if line.lstrip().startswith("#"):
            comment.append(line.lstrip().removeprefix("#").strip())
            continue
        if key := KEY.fullmatch(line):
            path = (*path[: len(key[1]) // 2], key[2])
            yield path, " ".join(comment), key[3] is None
        elif line.strip():
            raise SourceError(f"values.yaml: write each value on one line: {line}")
        comment = []


def _value_at(values: dict[str, Any], path: KeyPath) -> object:
    return _value_at(values[path[0]], path[1:]) if len(path) > 1 else values[path[0]]


def _schema_at(root: Schema, path: KeyPath) -> Schema:
    schema = root
    for name in path:
        schema = schema["properties"][name]
        if "$ref" in schema:
            schema = root["$defs"][schema["$ref"].removeprefix("#/$defs/")]
    return schema
