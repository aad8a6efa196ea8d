"""Run an example and print its result: `python -m examples NAME`."""

from __future__ import annotations

import importlib
import sys

from examples.application import EXAMPLES

NAMES = sorted(path.parent.name for path in EXAMPLES.glob("*/app.py"))


def main() -> None:
    name = sys.argv[1] if len(sys.argv) == 2 else ""
    if name not in NAMES:
        sys.exit(f"usage: make example NAME={'|'.join(NAMES)}")
    example = importlib.import_module(f"examples.{name}")
    print(example.__doc__)
    columns, rows = example.run()
    table = [columns, *([str(value) for value in row] for row in rows)]
    widths = [max(len(row[column]) for row in table) for column in range(len(columns))]
    for row in table:
        print("  ".join(value.ljust(width) for value, width in zip(row, widths, strict=True)).rstrip())


main()
