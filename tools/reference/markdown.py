"""The parts of a generated page."""

import json
import re
from collections.abc import Iterable, Sequence


class SourceError(Exception):
    """A source has a form that would make its page incomplete."""


def document(title: str, source: str, blocks: Iterable[str]) -> str:
    notice = f"<!-- Generated from {source} by `make generate`. Do not edit. -->"
    return "\n\n".join([f"# {title}", notice, *filter(None, blocks)]) + "\n"


def prose(text: str) -> str:
    """Text on one line. Outside of `code`, characters that would start a tag or an emphasis are escaped."""
    parts = re.split(r"(`[^`]*`)", " ".join(text.split()))
    return "".join(part if part.startswith("`") else re.sub(r"([<*])", r"\\\1", part) for part in parts)


def sentence(text: str) -> str:
    return text if not text or text.endswith(".") else f"{text}."


def code(value: object) -> str:
    """A value as it is written in YAML."""
    is_plain = isinstance(value, str) and value != "" and not value.isdigit()
    return f"`{value if is_plain else json.dumps(value)}`"


def codes(values: Iterable[object]) -> str:
    return ", ".join(map(code, values))


def link(text: str, heading: str) -> str:
    """A link to a heading of the same page."""
    return f"[{text}](#{heading.lower().replace(' ', '-')})"


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Leaves out the columns that no row fills. Empty without rows."""
    columns = [column for column in zip(header, *rows, strict=True) if any(column[1:])]
    lines = [_row(row) for row in zip(*columns, strict=True)]
    return "\n".join([lines[0], "|" + "---|" * len(columns), *lines[1:]]) if lines else ""


def _row(cells: Sequence[str]) -> str:
    return "| " + " | ".join(prose(cell).replace("|", "\\|") for cell in cells) + " |"
