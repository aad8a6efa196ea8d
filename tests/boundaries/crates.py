#!/usr/bin/env python3
"""Check the dependencies between the crates of this repository, and the words in names.

The folder of a crate is its layer, and `dataplane/README.md` says what each layer owns. `deny.toml` says which crate may use
which library, and `cycles.py` checks the imports within a crate.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path

#: From the bottom to the top. A crate may depend on its own folder and on those before it. Tests may depend on more.
LAYERS = (
    "dataplane/model",
    "dataplane/runtime",
    "crds",
    "dataplane/storage",
    "dataplane/control",
    "dataplane/services",
    "operator",
    "dataplane/api",
    "dataplane/pipes",
    "dataplane/commands",
    "dataplane/server",
    "dataplane",
)
NOT_IN_THE_OPERATOR = ("rocksdb", "raft")
#: Words that have a standard term in this field; CONTRIBUTING.md lists it.
OLD_WORDS = re.compile(
    r"founding|founders?|mend(er|ing|ed)?|heirs?|memoirs?|tenure|stillborn|recollection|vantage|workbench|unserved"
    r"|surroundings|recut|wish(es|ed)?|glance|patience|anew|whoever"
)
PREFIX = "anabranch-"


def metadata() -> tuple[dict[str, dict], dict[str, set[str]]]:
    """The packages of the workspace by name, and what each package links."""
    command = ["cargo", "metadata", "--format-version", "1", "--locked"]
    found = json.loads(subprocess.run(command, capture_output=True, check=True, text=True).stdout)
    names = {package["id"]: package["name"] for package in found["packages"]}
    links = {
        names[node["id"]]: {names[it["pkg"]] for it in node["deps"] if any(kind["kind"] is None for kind in it["dep_kinds"])}
        for node in found["resolve"]["nodes"]
    }
    own = {it["name"]: it for it in found["packages"] if it["id"] in found["workspace_members"]}
    return own, links


def linked(name: str, links: dict[str, set[str]]) -> set[str]:
    seen, todo = set(), [name]
    while todo:
        for it in links[todo.pop()] - seen:
            seen.add(it)
            todo.append(it)
    return seen


def folder_of(package: dict) -> Path:
    return Path(package["manifest_path"]).parent.relative_to(Path.cwd())


def layer_of(package: dict) -> int | None:
    """The position in `LAYERS`, or `None` for a crate of the tests or tools."""
    folder = folder_of(package)
    for candidate in (str(folder), str(folder.parent)):
        if candidate in LAYERS:
            return LAYERS.index(candidate)
    return None


def wrong_dependencies() -> list[str]:
    own, links = metadata()
    wrong = []
    for package in own.values():
        layer = layer_of(package)
        if layer is None:
            continue
        folder = folder_of(package)
        if folder.parent == Path("dataplane") and str(folder) not in LAYERS:
            wrong.append(f"{folder} is in no layer")
        for name in sorted(links[package["name"]] & own.keys()):
            other_layer = layer_of(own[name])
            if other_layer is None or other_layer > layer or name == f"{PREFIX}operator":
                wrong.append(f"{folder} must not depend on {folder_of(own[name])}")
    wrong += [f"operator must not link {it}" for it in NOT_IN_THE_OPERATOR if it in linked(f"{PREFIX}operator", links)]
    return wrong


def sources() -> list[Path]:
    folders = ("crds", "dataplane", "operator")
    command = ["git", "ls-files", "-co", "--exclude-standard", *folders]
    listed = subprocess.run(command, capture_output=True, check=True, text=True).stdout
    return [Path(it) for it in listed.split("\n") if it.endswith(".rs") and Path(it).exists()]


def wrong_files() -> list[str]:
    wrong = []
    for path in sources():
        text = path.read_text()
        names = {path.stem, *re.findall(r"\b(?:fn|mod|struct|enum|trait|type|const|static)\s+(\w+)", text)}
        for name in sorted(names):
            words = re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", name).lower().split("_")
            if old := [it for it in words if OLD_WORDS.fullmatch(it)]:
                wrong.append(f"{path}: `{name}` has the word {old[0]!r}; CONTRIBUTING.md has the standard term")
    return wrong


def compiled_paths() -> list[str]:
    """All clones share their compiled tests, so a test may run when the clone that compiled it is gone."""
    command = ["git", "grep", "--untracked", "-lF", 'env!("CARGO_MANIFEST_', "--", "*.rs"]
    found = subprocess.run(command, capture_output=True, text=True).stdout.splitlines()
    return [f"{path} compiles the path of this clone into a program; use a path relative to the crate" for path in found]


def main() -> int:
    wrong = wrong_dependencies() + wrong_files() + compiled_paths()
    for it in wrong:
        print(f"boundaries: {it}", file=sys.stderr)
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
