"""The page of the custom resources, from their CRDs."""

from collections.abc import Iterator
from pathlib import Path

import yaml

from reference.markdown import SourceError, code, codes, document, link, prose, sentence, table
from reference.repeats import Repeats
from reference.schema import Schema, type_name

#: The kinds that users write come first. Others follow by name.
FIRST = ("DataStream", "Pipe", "Queue", "StreamConsumer", "Reshard", "ShardPool")
#: An object with at least this many fields is described only where it first appears.
REPEATED_FIELDS_MIN = 2
#: So is a description or a validation message with at least this many words.
REPEATED_WORDS_MIN = 15
INTRODUCTION = """\
Every field of every kind, as in `kubectl explain`. [Kubernetes](../deploy/kubernetes.md) and [Pipes](../pipes/index.md) have
examples. `[]` stands for each element of a list. A required field is needed only if its parent is set. "Validation" quotes the
errors for invalid values. The values of an enum are in its description."""

Row = tuple[str, str, str, str]


def page(folder: Path) -> str:
    definitions = [yaml.safe_load(path.read_text(encoding="utf-8"))["spec"] for path in sorted(folder.glob("*.yaml"))]
    by_kind = {definition["names"]["kind"]: definition for definition in definitions}
    kinds = [*FIRST, *sorted(set(by_kind) - set(FIRST))]
    contents = " · ".join(f"[{kind}](#{kind.lower()})" for kind in kinds)
    writer = _Writer()
    sections = (block for kind in kinds for block in writer.kind(kind, by_kind[kind]))
    return document("Custom resource reference", "crds/yaml", [INTRODUCTION, contents, *sections])


class _Writer:
    """Writes the sections in order, and refers to what an earlier row has said."""

    def __init__(self) -> None:
        self._siblings = Repeats()
        # Links to the first row with a schema, with the fields of an object, and with a message as its only one.
        self._fields: dict[str, str] = {}
        self._objects: dict[str, str] = {}
        self._messages: dict[str, str] = {}

    def kind(self, kind: str, definition: Schema) -> Iterator[str]:
        (version,) = definition["versions"]
        schema, names = version["schema"]["openAPIV3Schema"], definition["names"]
        yield f"## {kind}"
        yield self._description(kind, schema)
        aliases = codes([names["plural"], *names.get("shortNames", [])])
        yield f"`apiVersion: {definition['group']}/{version['name']}`. Names for kubectl: {aliases}."
        for part in ("spec", "status"):
            yield f"### {kind} {part}"
            yield prose(self._description(part, schema["properties"][part]))
            yield table(("Field", "Type", "Default", "Description"), self._rows(f"{kind} {part}", schema["properties"][part]))

    def _rows(self, section: str, schema: Schema, prefix: str = "") -> Iterator[Row]:
        fields, required = schema.get("properties", {}), schema.get("required", ())
        place = _reference(section, prefix.removesuffix("."))
        own, earlier = self._siblings.split(place, {name: repr((name, name in required, it)) for name, it in fields.items()})
        for first, names in earlier.items():
            yield codes(prefix + name for name in names), "", "", f"As in {first}."
        for name in own:
            yield from self._field(section, prefix + name, fields[name], name in required)

    def _field(self, section: str, path: str, field: Schema, is_required: bool) -> Iterator[Row]:
        here = _reference(section, path)
        separator, inner = _inner(field)
        is_large = _field_count(inner) >= REPEATED_FIELDS_MIN
        description = self._description(path, field)
        cells = code(path), _type(field), _default(field, is_required)
        if (is_large or _is_long(description)) and repr(field) in self._fields:
            yield *cells, f"Like {self._fields[repr(field)]}."
            return
        self._fields.setdefault(repr(field), here)
        if len(messages := _messages(field)) == 1 and _is_long(messages[0]):
            self._messages.setdefault(messages[0], here)
        shape = repr((inner.get("properties"), inner.get("required")))
        if is_large and shape in self._objects:
            yield *cells, f"{description} Fields as in {self._objects[shape]}."
            return
        self._objects.setdefault(shape, here)
        yield *cells, description
        yield from self._rows(section, inner, path + separator)

    def _description(self, path: str, field: Schema) -> str:
        if "description" not in field:
            raise SourceError(f"the field {path} has no doc comment in crds/src")
        quoted = [sentence(message) for message in _messages(field) if message not in self._messages]
        known = [f"Validated like {self._messages[message]}." for message in _messages(field) if message in self._messages]
        return " ".join([field["description"], *(["Validation:", *quoted] if quoted else []), *known])


def _reference(section: str, path: str) -> str:
    """A link with the full name of a field, such as `Pipe.spec.to`."""
    return link(code(".".join(filter(None, [*section.split(), path]))), section)


def _is_long(text: str) -> bool:
    return len(text.split()) >= REPEATED_WORDS_MIN


def _inner(field: Schema) -> tuple[str, Schema]:
    """The object in a list or a map, or else the field itself, with the text that precedes its fields in a path."""
    if "items" in field:
        return "[].", field["items"]
    if isinstance(values := field.get("additionalProperties"), dict):
        return ".*.", values
    return ".", field


def _field_count(schema: Schema) -> int:
    return sum(1 + _field_count(_inner(field)[1]) for field in schema.get("properties", {}).values())


def _default(field: Schema, is_required: bool) -> str:
    # The default of an object repeats those of its fields.
    if "default" in field and "properties" not in field:
        return code(field["default"])
    return "required" if is_required else ""


def _type(field: Schema) -> str:
    values = field.get("items", field).get("enum", ())
    if values and all(code(value) in field["description"] for value in values):
        return "list of enum" if "items" in field else "enum"
    return type_name(field)


def _messages(field: Schema) -> list[str]:
    parts = [field, field.get("items", {}), field.get("additionalProperties") or {}]
    return list(dict.fromkeys(rule["message"] for part in parts for rule in part.get("x-kubernetes-validations", ())))
