"""Mutations: patches that break the code where it matters, and the tests that must notice.

A patch begins with two lines: what it breaks, and the test that is to notice, as `cargo test …` or `pytest …`. The test has to
pass without the patch, and to fail with it, after a build that succeeds: what does not compile proves nothing.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
BREAKS, NOTICED_BY = "Breaks: ", "Noticed by: "
#: A test that hangs has noticed something too. The slowest takes half a minute without a patch.
TEST_SECONDS = 150
BUILD_SECONDS = 3600
CARGO = "tools/setup/cargo.sh"
#: The folders of `dataplane`, each before those that it uses.
LAYERS = ("server", "commands", "pipes", "api", "services", "control", "storage", "runtime", "model")
#: `make release-check` names a file in it, which lists the mutations that were noticed before an interruption.
PASSED_VARIABLE = "ANABRANCH_PASSED_TESTS"


class UnprovenError(Exception):
    """The code does not compile, or no test has run."""


@dataclass(frozen=True)
class Mutation:
    name: str
    patch: Path
    breaks: str
    noticed_by: str
    #: The first file that the patch changes.
    file: Path

    @classmethod
    def read(cls, patch: Path) -> Mutation:
        text = patch.read_text()
        first, second = text.splitlines()[:2]
        if not (first.startswith(BREAKS) and second.startswith(NOTICED_BY)):
            raise SystemExit(f"{patch.name}: the first two lines are to say “{BREAKS}…” and “{NOTICED_BY}…”")
        file = Path(text.partition("\n+++ b/")[2].partition("\n")[0])
        return cls(patch.stem, patch, first.removeprefix(BREAKS), second.removeprefix(NOTICED_BY), file)

    def turn(self) -> tuple[bool, int, tuple[str, ...], str]:
        """Sorts those first that need the whole binary, and low crates last: all that uses a patched crate is built again."""
        layer = self.file.parts[1]
        depth = LAYERS.index(layer) if layer in LAYERS else -1
        return not self.noticed_by.startswith("pytest"), depth, self.file.parts[:3], self.noticed_by


class Copy:
    """The sources, in a folder of their own, and what is built there."""

    def __init__(self, cache: Path):
        folder = cache / "mutations"
        self.sources = folder / "sources"
        # The quick form of a test must notice, and it must run again after it has passed without the patch.
        inherited = {name: value for name, value in os.environ.items() if name not in ("ANABRANCH_NIGHTLY", PASSED_VARIABLE)}
        self.environment = inherited | {
            # The dependencies are those that the clone has compiled.
            "CARGO_BUILD_BUILD_DIR": os.environ.get("CARGO_TARGET_DIR", str(cache / "target")),
            # With any such wrapper, the crates of the workspace get other file names. So they never replace those of the clone.
            "RUSTC_WORKSPACE_WRAPPER": "/usr/bin/env",
            # Nor does a broken binary.
            "CARGO_TARGET_DIR": str(folder / "target"),
            "ANABRANCH_BIN": str(folder / "target/debug/anabranch"),
            "ANABRANCH_CONSOLE_PAGES": "none",
            "ANABRANCH_SEED": "1",
            "PROPTEST_RNG_SEED": "1",
            "PROPTEST_CASES": "64",
            # Were the cache inside a repository, patches would be for that one.
            "GIT_CEILING_DIRECTORIES": str(folder),
        }

    def refresh(self) -> None:
        """Makes the copy what the clone is. Only what differs is written, now: Cargo builds what is newer than it knows."""
        listing = subprocess.run(
            ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=ROOT, check=True, stdout=subprocess.PIPE
        )
        names = {name.decode() for name in listing.stdout.split(b"\0") if name and (ROOT / name.decode()).is_file()}
        for name in sorted(names):
            source, copy = ROOT / name, self.sources / name
            content = source.read_bytes()
            if not copy.is_file() or copy.read_bytes() != content:
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.write_bytes(content)
                copy.chmod(source.stat().st_mode)
        for copy in [path for path in self.sources.rglob("*") if path.is_file()]:
            if str(copy.relative_to(self.sources)) not in names:
                copy.unlink()

    def apply(self, mutation: Mutation) -> None:
        subprocess.run(["git", "apply", str(mutation.patch)], cwd=self.sources, env=self.environment, check=True)

    def run(self, command: list[str], seconds: int, folder: str = ".") -> subprocess.CompletedProcess:
        """Ends the children of the command too: a test that hangs would keep a core busy."""
        how = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        with subprocess.Popen(command, cwd=self.sources / folder, env=self.environment, start_new_session=True, **how) as process:
            try:
                output, _ = process.communicate(timeout=seconds)
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
        return subprocess.CompletedProcess(command, process.returncode, output)

    def build(self, test: str) -> None:
        """What `test` needs, or the compiler's words."""
        words = shlex.split(test)
        if words[:2] == ["cargo", "test"]:
            command = [CARGO, "test", "--locked", "--no-run", *words[2:]]
        else:
            command = [CARGO, "build", "--locked", "--package", "anabranch"]
        done = self.run(command, BUILD_SECONDS)
        if done.returncode != 0:
            raise UnprovenError(f"this does not compile, so it proves nothing\n{done.stdout[-4000:]}")

    def fails(self, test: str) -> tuple[bool, str]:
        """Whether `test` fails, by a test's failure, and its last words."""
        words = shlex.split(test)
        try:
            if words[0] == "pytest":
                command = [os.environ["ANABRANCH_PYTHON"], "-m", "pytest", "-x", "-q", *words[1:]]
                done = self.run(command, TEST_SECONDS, "tests")
                # 1: tests ran and some failed. Anything else is pytest's own trouble.
                ran, failed = done.returncode in (0, 1), done.returncode == 1
            else:
                done = self.run([CARGO, "test", "--locked", *words[2:]], TEST_SECONDS)
                ran = "test result: " in done.stdout and re.search(r"^running [1-9]", done.stdout, re.MULTILINE) is not None
                failed = done.returncode != 0
        except subprocess.TimeoutExpired:
            return True, f"did not end within {TEST_SECONDS} s"
        if not ran:
            raise UnprovenError(f"no test ran: {test}\n{done.stdout[-4000:]}")
        return failed, done.stdout


def failures(output: str) -> str:
    """The names of the tests that failed."""
    names = [line.split()[1] for line in output.splitlines() if line.startswith("test ") and line.endswith("FAILED")]
    names += [line.split()[1] for line in output.splitlines() if line.startswith("FAILED ")]
    short = [name.rsplit("::", 1)[-1] for name in names]
    return ", ".join(sorted(set(short))[:3]) or output.strip().splitlines()[-1]


def check(mutations: list[Mutation]) -> int:
    """Whether each patch still applies to the clone."""
    rotten = 0
    for mutation in mutations:
        done = subprocess.run(["git", "apply", "--check", str(mutation.patch)], cwd=ROOT)
        rotten += done.returncode != 0
    print(f"mutations: {len(mutations) - rotten} of {len(mutations)} patches apply")
    return min(rotten, 1)


def confirm_tests_pass(mutations: list[Mutation], copy: Copy) -> None:
    tests = list(dict.fromkeys(mutation.noticed_by for mutation in mutations))
    # In one command, they are compiled on all cores.
    if packages := sorted({f"--package={name}" for test in tests for name in re.findall(r"-p (\S+) --lib", test)}):
        copy.build(f"cargo test --lib {' '.join(packages)}")
    for test in tests:
        copy.build(test)
        failed, output = copy.fails(test)
        if failed:
            raise UnprovenError(f"this fails without any mutation: {test}\n{output[-4000:]}")
        say(f"passes as it is: {test}")


def who_notices(mutation: Mutation, copy: Copy) -> str | None:
    copy.refresh()
    copy.apply(mutation)
    try:
        copy.build(mutation.noticed_by)
        failed, output = copy.fails(mutation.noticed_by)
    except UnprovenError as error:
        say(f"{mutation.name}: {error}")
        return None
    return failures(output) if failed else None


def prove(mutations: list[Mutation], copy: Copy) -> int:
    noticed = Path(os.environ.get(PASSED_VARIABLE, os.devnull))
    noticed_before = noticed.read_text().splitlines() if noticed.exists() else []
    remaining = sorted((mutation for mutation in mutations if mutation.name not in noticed_before), key=Mutation.turn)
    copy.refresh()
    confirm_tests_pass(remaining, copy)
    rows, unnoticed = [], 0
    for mutation in remaining:
        began = time.monotonic()
        who = who_notices(mutation, copy)
        if who:
            with noticed.open("a") as file:
                print(mutation.name, file=file)
        else:
            unnoticed += 1
        rows.append(f"| `{mutation.name}` | {mutation.breaks} | {who or '**nobody**'} |")
        say(f"{mutation.name}: {who or 'nobody'} ({time.monotonic() - began:.0f} s)")
    print("| mutation | what it breaks | what noticed |\n|---|---|---|")
    print("\n".join(rows))
    print(f"\n{len(rows) - unnoticed} of {len(rows)} noticed")
    return min(unnoticed, 1)


def say(text: str) -> None:
    print(f"mutations: {text}", file=sys.stderr, flush=True)


def main() -> int:
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("names", nargs="*", metavar="NAME", help="some of them; by default all")
    arguments.add_argument("--check", action="store_true", help="only whether each patch still applies")
    arguments.add_argument("--list", action="store_true", help="only what each one breaks")
    chosen = arguments.parse_args()
    every = [Mutation.read(patch) for patch in sorted(HERE.glob("*.patch"))]
    if unknown := set(chosen.names) - {mutation.name for mutation in every}:
        arguments.error(f"no mutation is called {', '.join(sorted(unknown))}")
    mutations = [mutation for mutation in every if not chosen.names or mutation.name in chosen.names]
    if chosen.list:
        print("\n".join(f"{mutation.name}: {mutation.breaks} ({mutation.noticed_by})" for mutation in mutations))
        return 0
    if chosen.check:
        return check(mutations)
    try:
        return prove(mutations, Copy(Path(os.environ["ANABRANCH_CACHE"])))
    except UnprovenError as error:
        say(str(error))
        return 1


if __name__ == "__main__":
    sys.exit(main())
