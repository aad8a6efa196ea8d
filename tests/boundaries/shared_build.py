#!/usr/bin/env python3
"""Check that the Rust tests use the libraries that `make run` has compiled. A second build of them would take minutes."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

CARGO = Path(__file__).resolve().parents[2] / "tools/setup/cargo.sh"


def libraries(*arguments: str) -> dict[str, str]:
    """The name of each library that a command of cargo uses, by its file."""
    output = subprocess.check_output([CARGO, *arguments, "--locked", "--quiet", "--message-format=json"], text=True)
    artifacts = [it for it in map(json.loads, output.splitlines()) if it["reason"] == "compiler-artifact"]
    # The library of a selected package is listed under a second name too. Its metadata is not.
    return {file: it["target"]["name"] for it in artifacts for file in it["filenames"] if file.endswith(".rmeta")}


def main() -> None:
    of_server = libraries("build", "--package", "anabranch")
    of_tests = libraries("test", "--workspace", "--tests", "--no-run")
    twice = {name for file, name in of_server.items() if file not in of_tests} & set(of_tests.values())
    if twice:
        sys.exit(f"compiled twice: {', '.join(sorted(twice))}\nAdd the lowest of them to tools/features/Cargo.toml.")
    of_one_test = libraries("test", "--package", "anabranch-store", "--test", "integration", "--no-run")
    if twice := {name for file, name in of_one_test.items() if file not in of_tests}:
        sys.exit(f"compiled again for one test binary: {', '.join(sorted(twice))}\nSee tools/setup/cargo.sh.")
    print(f"the tests share {len(of_server.keys() & of_tests.keys())} libraries with the server")


if __name__ == "__main__":
    main()
