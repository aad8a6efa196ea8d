"""The page of the command line, from the help of the binaries."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path

from reference.help_text import Argument, Command, commands
from reference.markdown import code, codes, document, link, prose, sentence, table
from reference.repeats import Repeats

BINARIES = ("anabranch", "anabranch-operator")
#: An argument that this many commands have, with the same help, is described once.
SHARED_MIN = 3
INTRODUCTION = """\
Every command and flag, as in `--help`. All commands also take `--help` and `--version`. `anabranch bench` runs the binary
`anabranch-bench`, which must be beside `anabranch` or on the `PATH`. Arguments that many commands take are described under
[Shared flags](#shared-flags)."""


def page(folder: Path) -> str:
    named = {" ".join([name, *command.words]): command for name in BINARIES for command in commands(folder / name)}
    shared = _shared(named.values())
    blocks = [INTRODUCTION, table(("Command", "Purpose", "Subcommands"), _index(named))]
    repeats = Repeats()
    for name, command in named.items():
        blocks += _section(name, command, shared, repeats)
    blocks.append("## Shared flags")
    for heading, arguments in _by_heading(shared).items():
        blocks += [f"### {heading}", _table(arguments)]
    return document("Command line reference", "the help of the binaries", blocks)


def _index(named: dict[str, Command]) -> Iterator[tuple[str, str, str]]:
    for name, command in named.items():
        if len(command.words) <= 1:
            below = [other for other in named if command.words and other.startswith(f"{name} ")]
            links = ", ".join(link(code(other.removeprefix(f"{name} ")), other) for other in below)
            yield link(code(name), name), command.about.split("\n\n")[0], links


def _shared(all_commands: Iterable[Command]) -> list[Argument]:
    """At most one for each name, so that the name identifies it."""
    uses: dict[Argument, int] = defaultdict(int)
    for command in all_commands:
        for argument in _listed(command):
            uses[argument] += 1
    by_name = {argument.name: argument for argument in sorted(uses, key=uses.__getitem__) if uses[argument] >= SHARED_MIN}
    return [argument for argument in uses if argument in by_name.values()]


def _by_heading(arguments: Iterable[Argument]) -> dict[str, list[Argument]]:
    groups = defaultdict(list)
    for argument in arguments:
        groups[argument.heading.partition(" (")[0]].append(argument)
    return groups


def _listed(command: Command) -> list[Argument]:
    return [argument for argument in command.arguments if argument.name not in ("--help", "--version")]


def _section(name: str, command: Command, shared: list[Argument], repeats: Repeats) -> Iterator[str]:
    yield f"## {name}"
    for paragraph in command.about.split("\n\n"):
        # Aligned columns need a fixed width.
        yield _block(paragraph) if "  " in paragraph else prose(sentence(paragraph))
    if command.usage != f"{name} [OPTIONS]":
        yield _block(command.usage)
    arguments = {argument.name: argument for argument in _listed(command) if argument not in shared}
    own, earlier = repeats.split(name, arguments)
    yield _table(arguments[it] for it in own)
    for first, names in earlier.items():
        yield f"As for {link(code(first), first)}: {codes(names)}."
    # The usage names the positional arguments.
    if groups := _by_heading(it for it in command.arguments if it in shared and it.name.startswith("--")):
        yield f"Shared flags: {', '.join(_group(heading, group, shared) for heading, group in groups.items())}."
    if command.afterword:
        yield _block(command.afterword)


def _group(heading: str, flags: list[Argument], shared: list[Argument]) -> str:
    """Names the `flags` only if they are not all that the heading has."""
    whole = link(heading, heading)
    return whole if set(flags) == set(_by_heading(shared)[heading]) else f"{whole} ({codes(it.name for it in flags)})"


def _block(text: str) -> str:
    return f"```text\n{text}\n```"


def _table(arguments: Iterable[Argument]) -> str:
    return table(("Argument", "Default", "Environment", "Description"), map(_row, arguments))


def _row(argument: Argument) -> tuple[str, str, str, str]:
    form = code(", ".join(filter(None, [argument.short, argument.name])) + argument.value)
    # A default with a space is a description, such as "a new stream".
    default = argument.default if " " in argument.default or not argument.default else f"`{argument.default}`"
    choices = "; ".join(f"`{choice}`: {meaning}" if meaning else f"`{choice}`" for choice, meaning in argument.choices)
    description = sentence(argument.help) + (f" Values: {sentence(choices)}" if choices else "")
    return form, default, code(argument.env) if argument.env else "", description
