"""Runs the `console` blocks of a page of the manual, in their order and in one shell, as a reader would.

    with Server() as server, Shell.for_server(server, tmp_path) as shell:
        shell.run_page("docs/start/tutorial.md")

In a `console` block:

* A line that starts with `$ ` is a command. It continues after a backslash and through a here-document, and it must succeed.
* The lines below a command are its whole output, standard error included. `…` stands for any text, also for several lines or
  none, and the amount of white space does not matter. If the page shows no output, the output is not compared.
* A command that ends with `&` runs until the shell is closed.

An HTML comment on the line before a block changes what happens to the block:

    <!-- save: app.py -->        The block, in any language, is written to this file in the shell's directory.
    <!-- not run: REASON -->     The block is left out. Give the reason, or name the test that runs it.
    <!-- eventually -->          Each command is repeated until it succeeds with the output shown, so it must change nothing.
    <!-- fails -->               The last command must fail.

Other blocks are ignored. In commands, output and saved files, the default addresses become those of the test's server.
The shell has `anabranch`, `aws` and the tests' `python3` on its PATH. It has the endpoint URL, so that no client can reach AWS,
but no region and no keys: a page exports them, or its test passes `env=ANY_CREDENTIALS`.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import textwrap
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from harness.server import REGION, Server, binary
from harness.waiting import eventually

ROOT = Path(__file__).parents[2]
ANY_CREDENTIALS = {"AWS_DEFAULT_REGION": REGION, "AWS_REGION": REGION, "AWS_ACCESS_KEY_ID": "any", "AWS_SECRET_ACCESS_KEY": "any"}

BLOCK = re.compile(
    r"^(?: *<!-- (?P<directive>save|not run|eventually|fails)(?:: (?P<argument>[^\n]+))? -->\n+)?"
    r"(?P<indent> *)```(?P<language>\w*)[^\n]*\n(?P<text>.*?)^(?P=indent)```$",
    re.MULTILINE | re.DOTALL,
)
HERE_DOCUMENT = re.compile(r"<<-? ?['\"]?(?P<end>\w+)['\"]?[^\n]*\n(?P<text>.*?)^(?P=end)$", re.MULTILINE | re.DOTALL)


@dataclass
class Command:
    text: str
    shown: str = ""

    def is_complete(self) -> bool:
        if re.search(r"(?<!<)<<-? ?['\"]?\w", self.text):
            return HERE_DOCUMENT.search(self.text) is not None
        return not self.text.endswith("\\\n")


@dataclass
class Block:
    place: str
    language: str
    text: str
    directive: str | None
    argument: str | None

    def commands(self) -> list[Command]:
        assert self.text.startswith("$ "), f"{self.place}: the block does not start with a command"
        commands: list[Command] = []
        for line in self.text.splitlines(keepends=True):
            if commands and not commands[-1].is_complete():
                commands[-1].text += line
            elif line.startswith("$ "):
                commands.append(Command(line.removeprefix("$ ")))
            else:
                commands[-1].shown += line
        return commands


def blocks(page: str | Path) -> list[Block]:
    """The code blocks of a page, whose path is absolute or starts at the root of the repository."""
    text = (ROOT / page).read_text()
    found = []
    for match in BLOCK.finditer(text):
        line = text.count("\n", 0, match.start("text"))
        code = textwrap.dedent(match["text"])
        found.append(Block(f"{page}:{line}", match["language"], code, match["directive"], match["argument"]))
    return found


def matches(shown: str, output: str) -> bool:
    parts = (re.escape(" ".join(part.split())) for part in shown.split("…"))
    return not shown.strip() or re.fullmatch(".*".join(parts), " ".join(output.split())) is not None


class Shell:
    """A context manager for one bash in `folder`. `replace` maps texts of the page to those of the test.

    `env` adds to the environment, and its PATH comes first. `seconds` is the deadline of each command.
    """

    def __init__(self, folder: Path, *, replace: Mapping[str, str], env: Mapping[str, str], seconds: float = 60):
        self.folder = folder
        self.replacements = dict(replace)
        self.seconds = seconds
        self._files = folder / ".shell"
        self._count = 0
        programs = self._files / "bin"
        programs.mkdir(parents=True)
        aws = subprocess.check_output([ROOT / "tools/setup/python.sh", ROOT / "tools/setup/aws-cli.txt"], text=True).strip()
        (programs / "aws").symlink_to(f"{aws}/bin/aws")
        (programs / "anabranch").symlink_to(binary())
        path = [env.get("PATH"), str(programs), str(Path(sys.executable).parent), os.environ["PATH"]]
        self._environment = {"HOME": str(folder), "LANG": "C.UTF-8", "AWS_EC2_METADATA_DISABLED": "true", **env}
        self._environment["PATH"] = ":".join(filter(None, path))

    @classmethod
    def for_server(
        cls,
        server: Server,
        folder: Path,
        *,
        replace: Mapping[str, str] | None = None,
        env: Mapping[str, str] | None = None,
        seconds: float = 60,
    ) -> Self:
        addresses = {"127.0.0.1:4567": f"127.0.0.1:{server.port}", "127.0.0.1:9567": f"127.0.0.1:{server.admin_port}"}
        variables = {"AWS_ENDPOINT_URL": server.endpoint, **(env or {})}
        return cls(folder, replace={**addresses, **(replace or {})}, env=variables, seconds=seconds)

    def __enter__(self) -> Self:
        self._bash = subprocess.Popen(
            ["bash", "-o", "pipefail"],
            stdin=subprocess.PIPE,
            text=True,
            cwd=self.folder,
            env=self._environment,
            start_new_session=True,
        )
        return self

    def __exit__(self, *error: object) -> None:
        # The group has the shell and what it started, including the commands in the background.
        os.killpg(self._bash.pid, signal.SIGKILL)
        self._bash.communicate()

    def run_page(self, page: str | Path) -> None:
        for block in blocks(page):
            self.run_block(block)

    def run_block(self, block: Block) -> None:
        if block.directive == "not run":
            assert block.argument, f"{block.place}: `not run` needs a reason"
        elif block.directive == "save":
            file = self.folder / block.argument
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(self._replaced(block.text))
        elif block.language == "console":
            commands = block.commands()
            for command in commands:
                self._check(block, command, must_fail=block.directive == "fails" and command is commands[-1])

    def run(self, command: str) -> subprocess.CompletedProcess[str]:
        """Runs one command, and returns its exit code and its output."""
        self._count += 1
        script, output, status = (self._files / f"{self._count}.{ending}" for ending in ("sh", "output", "status"))
        script.write_text(self._replaced(command))
        output.touch()
        status.touch()
        print(f"source '{script}' </dev/null >'{output}' 2>&1; echo $? >'{status}'", file=self._bash.stdin, flush=True)
        code = eventually(status.read_text, seconds=self.seconds, what=f"the end of `{command}`", details=output.read_text)
        return subprocess.CompletedProcess(command, int(code), output.read_text(errors="replace"))

    def _check(self, block: Block, command: Command, *, must_fail: bool) -> None:
        shown = self._replaced(command.shown)

        def is_as_shown() -> bool:
            done = self.run(command.text)
            report = f"{block.place}\n$ {command.text}{done.stdout}--- exit code {done.returncode}; the page shows:\n{shown}"
            assert (done.returncode != 0) == must_fail and matches(shown, done.stdout), report
            return True

        if block.directive == "eventually":
            eventually(is_as_shown, seconds=self.seconds, what="the output", pause=0.5, tolerated=(AssertionError,))
        else:
            is_as_shown()

    def _replaced(self, text: str) -> str:
        """In one pass, because a port of the test can begin with a port of the page."""
        pattern = "|".join(map(re.escape, self.replacements))
        return re.sub(pattern, lambda match: self.replacements[match[0]], text) if pattern else text
