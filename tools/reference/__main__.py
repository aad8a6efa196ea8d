"""Write the reference pages: `python -m reference BINARIES OUTPUT`. `make generate` runs it."""

import argparse
from pathlib import Path

from reference import chart_values, command_line, custom_resources, metrics

ROOT = Path(__file__).resolve().parents[2]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, help="folder with anabranch, anabranch-bench and anabranch-operator")
    parser.add_argument("output", type=Path, help="folder for the pages")
    arguments = parser.parse_args()
    pages = {
        "chart-values.md": chart_values.page(ROOT / "charts" / "anabranch"),
        "command-line.md": command_line.page(arguments.binaries),
        "custom-resources.md": custom_resources.page(ROOT / "crds" / "yaml"),
        "metrics.md": metrics.page(ROOT),
    }
    arguments.output.mkdir(parents=True, exist_ok=True)
    for name, text in pages.items():
        (arguments.output / name).write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main()
