"""Print the TypeScript types of the console's API from the Rust types. `make generate` runs it.

The console's `operations.ts` names a type as `Rust.StreamList`, and gets it with all types that it contains. This script reads
the sources as rustfmt writes them, because a derive macro would slow down every build of the server. It fails at any type or
attribute of serde that it does not know.
"""

import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

DATAPLANE = Path(__file__).resolve().parents[1] / "dataplane"
OPERATIONS = DATAPLANE / "api/console/ui/src/api/operations.ts"
HEADER = """\
// Generated from the Rust types by `make generate`. Do not edit.
// Times are milliseconds since 1970, rates are per second, and hash keys are decimal numbers.

import type { Json } from './manifests';
"""

#: Comments and attributes. An attribute can have several lines.
PREAMBLE = r"(?P<preamble>(?:^ *(?://.*|#\[[^\]]*\])\n)*)"
DEFINITION = re.compile(PREAMBLE + r"^(?:pub\S* )?(?P<kind>struct|enum) (?P<name>\w+) \{\n(?P<body>(?s:.*?))^\}", re.MULTILINE)
MEMBER = re.compile(PREAMBLE + r"^ {4}(?:pub\S* )?(?P<name>\w+)(?:: (?P<type>.+)|\((?P<content>.+)\))?,\n", re.MULTILINE)

NUMBERS = ("u8", "u16", "u32", "u64", "usize", "i32", "i64", "f32", "f64")
PRIMITIVES = {"String": "string", "Blob": "string", "bool": "boolean", "Value": "Json"} | dict.fromkeys(NUMBERS, "number")
ATTRIBUTES = {"default", "deny_unknown_fields", "flatten", "rename", "rename_all", "skip", "skip_serializing_if"}


@dataclass(frozen=True)
class Definition:
    """A struct or an enum that serde reads or writes."""

    file: Path
    preamble: str
    kind: str
    name: str
    body: str


def read_definitions() -> Iterator[Definition]:
    for file in sorted(DATAPLANE.glob("*/*/src/**/*.rs")):
        for found in DEFINITION.finditer(file.read_text()):
            if re.search(r"derive\([^)]*(Serialize|Deserialize)", found["preamble"]):
                yield Definition(file, **found.groupdict())


def serde_attributes(preamble: str) -> dict[str, str]:
    written = ",".join(re.findall(r"#\[serde\(([^\]]*)\)\]", preamble))
    attributes = dict(re.findall(r'(\w+)(?: = "([^"]*)")?', written))
    for name, value in attributes.items():
        if name not in ATTRIBUTES and value != "as_base64":
            sys.exit(f"console types: the attribute {name} is not supported:\n{preamble}")
    return attributes


def json_name(member: re.Match[str], owner: Definition) -> str:
    pascal = "".join(word[0].upper() + word[1:] for word in member["name"].split("_"))
    by_rule = {None: member["name"], "PascalCase": pascal, "camelCase": pascal[0].lower() + pascal[1:]}
    return serde_attributes(member["preamble"]).get("rename") or by_rule[serde_attributes(owner.preamble).get("rename_all")]


class Translator:
    """Translates Rust types, and collects the declarations of those with a name."""

    def __init__(self) -> None:
        self.definitions = list(read_definitions())
        self.used: dict[str, Definition] = {}
        self.declarations: list[str] = []

    def translate(self, rust: str, file: Path) -> str:
        """The TypeScript for the type that `file` writes as `rust`."""
        if inner := re.fullmatch(r"Option<(.+)>", rust):
            return f"{self.translate(inner[1], file)} | null"
        if inner := re.fullmatch(r"Vec<(.+)>", rust):
            item = self.translate(inner[1], file)
            return f"({item})[]" if "|" in item else f"{item}[]"
        if inner := re.fullmatch(r"BTreeMap<String, (.+)>", rust):
            return f"Record<string, {self.translate(inner[1], file)}>"
        if array := re.fullmatch(r"\[(.+); (\d+)\]", rust):
            return f"[{', '.join([self.translate(array[1], file)] * int(array[2]))}]"
        return PRIMITIVES.get(rust) or self.declare(rust, file)

    def declare(self, name: str, file: Path) -> str:
        named = [it for it in self.definitions if it.name == name]
        candidates = [it for it in named if it.file == file] or named
        if len(candidates) != 1 or self.used.get(name, candidates[0]) != candidates[0]:
            sys.exit(f"console types: {file} uses {name}, and {len(named)} types with serde have this name: one must have it")
        if name not in self.used:
            definition = self.used[name] = candidates[0]
            if unread := MEMBER.sub("", definition.body).strip():
                sys.exit(f"console types: this part of {name} is not supported:\n{unread}")
            body = self.struct(definition) if definition.kind == "struct" else " | ".join(self.variants(definition))
            self.declarations.append(f"export type {name} = {body};\n")
        return name

    def variants(self, enum: Definition) -> Iterator[str]:
        for variant in MEMBER.finditer(enum.body):
            name = json_name(variant, enum)
            yield f"{{ {name}: {self.translate(variant['content'], enum.file)} }}" if variant["content"] else f"'{name}'"

    def struct(self, struct: Definition) -> str:
        flattened = ""
        fields = ""
        for field in MEMBER.finditer(struct.body):
            attributes = serde_attributes(struct.preamble) | serde_attributes(field["preamble"])
            if "skip" in attributes:
                continue
            translated = self.translate(field["type"], struct.file)
            if "flatten" in attributes:
                flattened += f"{translated} & "
                continue
            # The console may omit what the server has a default for, and must expect to miss what the server omits.
            has_default = "default" in attributes or field["type"].startswith("Option<")
            is_optional = has_default if struct.name.endswith("Input") else "skip_serializing_if" in attributes
            written = f"?: {translated.removesuffix(' | null')}" if is_optional else f": {translated}"
            fields += f"  {json_name(field, struct)}{written};\n"
        return f"{flattened}{{\n{fields}}}"


def main() -> None:
    translator = Translator()
    for name in re.findall(r"\bRust\.(\w+)", OPERATIONS.read_text()):
        translator.declare(name, OPERATIONS)
    print(HEADER, *sorted(translator.declarations), sep="\n", end="")


if __name__ == "__main__":
    main()
