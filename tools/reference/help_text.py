"""Reads the commands and flags of a binary from the `--help` that clap prints."""

import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from reference.markdown import SourceError

HEADING = re.compile(r"^([A-Z].*):\n", re.MULTILINE)
ENTRY = re.compile(r"^ {2,6}(?=[-<\[])", re.MULTILINE)
FLAG = re.compile(r"(?:(-\w), )?(--[\w-]+)(.*)")
#: Headings that start free text, which lasts until the end.
AFTERWORD = re.compile(r"^(?:Examples?|Environment|Exit codes):\n", re.MULTILINE)


@dataclass(frozen=True)
class Argument:
    #: `--flag`, or `<NAME>` of a positional argument.
    name: str
    short: str
    #: What follows the flag, such as ` <FILE>`.
    value: str
    help: str
    env: str
    default: str
    #: Allowed values, with their descriptions.
    choices: tuple[tuple[str, str], ...]
    #: Of its section in the help.
    heading: str


@dataclass(frozen=True)
class Command:
    #: Without the name of the binary.
    words: tuple[str, ...]
    about: str
    usage: str
    arguments: tuple[Argument, ...]
    afterword: str


def commands(binary: Path, *words: str) -> Iterator[Command]:
    """The command of `words`, and all below it."""
    # Without other variables, because clap prints their values.
    env = {"COLUMNS": "110"}
    done = subprocess.run([binary, *words, "--help"], env=env, capture_output=True, encoding="utf-8", check=True, timeout=60)
    text = re.sub(r" +$", "", done.stdout, flags=re.MULTILINE)
    about, _, rest = text.partition("Usage: ")
    usage, _, rest = rest.partition("\n\n")
    end = afterword.start() if (afterword := AFTERWORD.search(rest)) else len(rest)
    _, *parts = HEADING.split(rest[:end])
    sections = dict(zip(parts[::2], parts[1::2], strict=True))
    names = re.findall(r"^  ([a-z][\w-]*)", sections.pop("Commands", ""), re.MULTILINE)
    arguments = tuple(argument for heading, body in sections.items() for argument in _arguments(heading, body))
    if not any(argument.name == "--help" for argument in arguments):
        raise SourceError(f"cannot read the help of {binary.name} {' '.join(words)}")
    yield Command(words, about.strip(), re.sub(r"\n +", "\n", usage), arguments, rest[end:].strip())
    for name in names:
        if name != "help":
            yield from commands(binary, *words, name)


def _arguments(heading: str, body: str) -> Iterator[Argument]:
    before, *entries = ENTRY.split(body)
    if before.strip():
        raise SourceError(f"the section {heading} of a help text has no arguments: add it to AFTERWORD")
    for entry in entries:
        form, text = re.split(r"\n| {2,}", entry + "\n", maxsplit=1)
        flag = FLAG.fullmatch(form)
        short, name, value = flag.groups("") if flag else ("", form, "")
        text, listed = _take(r"(?s)Possible values:\n(.*?)(?:\n\n|\Z)", text)
        text, env = _take(r"\[env: (\w+)=?\]", " ".join(text.split()))
        text, default = _take(r"\[default: ([^\]]*)\]", text)
        text, inline = _take(r"\[possible values: ([^\]]*)\]", text)
        described = (" ".join(choice.split()).partition(": ") for choice in re.split(r"(?m)^ *- ", listed)[1:])
        choices = [(choice, meaning) for choice, _, meaning in described]
        choices += [(choice, "") for choice in inline.split(", ") if choice]
        yield Argument(name, short, value, text.strip(), env, default, tuple(choices), heading)


def _take(pattern: str, text: str) -> tuple[str, str]:
    """The text without the match, and the group of the match."""
    found = re.search(pattern, text)
    return (text.replace(found[0], ""), found[1]) if found else (text, "")
