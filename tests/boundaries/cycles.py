#!/usr/bin/env python3
"""Find the Rust files of a crate that import each other. A module and its own children may.

If the documentation of a crate has a table of layers, also find the imports that point to a higher layer.
"""

from __future__ import annotations

import graphlib
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

#: A path from the root of a crate, such as `("engine", "lane", "Lane")`.
ItemPath = tuple[str, ...]

COMMENT_OR_STRING = re.compile(r'//[^\n]*|r(#+)".*?"\1|\'\\?"\'|"(?:\\.|[^"\\])*"', re.DOTALL)
INLINE_TESTS = re.compile(r"\n#\[cfg\(test\)\]\n(?:pub\S* )?mod \w+ \{.*", re.DOTALL)
INLINE_MODULE = re.compile(r"^(?:pub\S* )?mod \w+ \{$.*?^\}", re.DOTALL | re.MULTILINE)
TEST_MODULE = re.compile(r"#\[cfg\(test\)\]\s*(?:pub\S* )?mod (\w+);")
USE = re.compile(r"\buse\s+([^;]+);")
INLINE_PATH = re.compile(r"\b(?:crate|super)(?:::\w+)+")
LAYER_TABLE = re.compile(r"^//! \| Layer \|.*\n((?://! \|.*\n)+)", re.MULTILINE)
LAYER = re.compile(r"^//! \| \[?`(\w+)`", re.MULTILINE)
#: No item is re-exported more often than this.
REEXPORTS_MAX = 8


@dataclass(frozen=True)
class Module:
    file: Path
    #: The names that `use` brings into the module, with their paths as written.
    imports: dict[str, ItemPath]
    #: The paths of the imports, and those in the code.
    mentions: list[ItemPath]


def flatten(tree: str) -> Iterator[tuple[str, ItemPath]]:
    """The names and paths of a declaration such as `a::{b, c::D as E}`."""
    prefixes: list[ItemPath] = [()]
    for text, delimiter in re.findall(r"([^{},]*)([{},])", tree + ","):
        written, _, alias = text.strip().partition(" as ")
        path = (*prefixes[-1], *(part for part in written.split("::") if part not in ("", "self")))
        if delimiter == "{":
            prefixes.append(path)
        elif written and path:
            yield alias or path[-1], path
        if delimiter == "}":
            prefixes.pop()


def read_modules(file: Path, path: ItemPath = ()) -> Iterator[tuple[ItemPath, Module]]:
    """The module of `file` and those below it, without tests."""
    code = INLINE_TESTS.sub("", COMMENT_OR_STRING.sub("", file.read_text()))
    code = INLINE_MODULE.sub(lambda module: re.sub(r"(?<!::)super::", "", module[0]), code)
    imports = [pair for tree in USE.findall(code) for pair in flatten(tree)]
    in_code = [tuple(written.split("::")) for written in INLINE_PATH.findall(USE.sub("", code))]
    yield path, Module(file, dict(imports), [written for _, written in imports] + in_code)

    folder = file.parent if file.name in ("lib.rs", "mod.rs") else file.with_suffix("")
    for name in sorted(set(re.findall(r"\bmod (\w+);", code)) - set(TEST_MODULE.findall(code))):
        for child in (folder / f"{name}.rs", folder / name / "mod.rs"):
            if child.exists():
                yield from read_modules(child, (*path, name))


def defining_module(modules: dict[ItemPath, Module], start: ItemPath, written: ItemPath) -> ItemPath:
    """The module that defines what the module `start` names as `written`. It is `start` for an item of another crate."""
    current = start
    for _ in range(REEXPORTS_MAX):
        for name in written:
            if name == "crate":
                current = ()
            elif name == "super":
                current = current[:-1]
            elif (*current, name) in modules:
                current = (*current, name)
            else:
                break
        reexport = modules[current].imports.get(name)
        if reexport is None or current == start:
            break
        written = reexport
    return current


def is_within(path: ItemPath, ancestor: ItemPath) -> bool:
    return path[: len(ancestor)] == ancestor


def cycles(root: Path) -> Iterator[list[Path]]:
    modules = dict(read_modules(root))
    graph: dict[Path, set[Path]] = {}
    for path, module in modules.items():
        used = {defining_module(modules, path, written) for written in module.mentions}
        graph[module.file] = {modules[other].file for other in used if not is_within(path, other) and not is_within(other, path)}
    while True:
        try:
            graphlib.TopologicalSorter(graph).prepare()
            return
        except graphlib.CycleError as error:
            cycle = error.args[1][::-1]
            yield cycle
            graph[cycle[0]].remove(cycle[1])


def layer_violations(root: Path) -> Iterator[str]:
    table = LAYER_TABLE.search(root.read_text())
    if table is None:
        return
    layers = LAYER.findall(table[1])
    modules = dict(read_modules(root))
    for path, module in modules.items():
        if not path:
            continue
        if path[0] not in layers:
            yield f"{module.file} is in no layer of {root}"
            continue
        higher = set(layers[: layers.index(path[0])])
        used = [defining_module(modules, path, written) for written in module.mentions]
        for layer in sorted(higher & {other[0] for other in used if other}):
            yield f"{module.file} must not use `{layer}`, which is a higher layer in {root}"


def main() -> int:
    command = ["git", "ls-files", "-co", "--exclude-standard", *(sys.argv[1:] or ["crds", "dataplane", "operator"])]
    listed = subprocess.run(command, capture_output=True, check=True, text=True).stdout.splitlines()
    roots = [Path(name) for name in listed if name.endswith("src/lib.rs") and Path(name).exists()]
    found = [(root.parent, cycle) for root in roots for cycle in cycles(root)]
    for folder, cycle in found:
        files = " -> ".join(str(file.relative_to(folder)) for file in cycle)
        print(f"boundaries: these files of {folder} import each other: {files}", file=sys.stderr)
    violations = [violation for root in roots for violation in layer_violations(root)]
    for violation in violations:
        print(f"boundaries: {violation}", file=sys.stderr)
    return 1 if found or violations else 0


if __name__ == "__main__":
    sys.exit(main())
