"""The sources of a release, and which of its test files a later release has unchanged."""

from __future__ import annotations

import ast
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]
#: The API, pipe, queue and command tests, below `tests`. Most tests of queues and commands are in the first folder.
TEST_FILES = (
    "api/python/test_*.py",
    "pipes/test_*.py",
    "backup/test_queues.py",
    "tiering/test_queues.py",
    "durability/test_queues.py",
    "durability/test_restore_command.py",
    "durability/test_status.py",
    "durability/test_tail.py",
)
#: For two releases, the support code that differs without an effect on the tests that use it. Nearly all tests use one of these.
SAME_EFFECT = {
    ("f92d422", "5cd5513"): {
        "tests/conftest.py": "cancels the timeout of a test that has failed",
        "tests/harness/console.py": "has another type annotation",
        "tests/harness/server.py": "has the new method peak_mib",
        "tests/pipes/test_catalog.py": "has the same helper functions, and only its own tests read the page that it names",
    },
}
#: conftest.py imports them, but none of these tests has a cluster.
UNUSED_MODULES = {"harness.cluster", "harness.cluster_fixtures"}


def extract(release: str, folder: Path) -> None:
    """Without the means to compile Rust: a test that tries it fails at once."""
    left_out = ["--exclude=Cargo.toml", "--exclude=tools/setup/release.sh"]
    subprocess.run(
        ["tar", "--extract", *left_out, "--directory", folder], input=_git("archive", release), check=True, timeout=120
    )


def files_to_run(source: Path, release: str, later: str | None) -> list[str]:
    """The test files in `source`, relative to its `tests`, except those that the run of the `later` release covers."""
    files = [file for pattern in TEST_FILES for file in sorted((source / "tests").glob(pattern))]
    if later:
        changed = set(_git("diff", "--name-only", "--no-renames", "-z", release, later).decode().split("\0")) - {""}
        files = differing(source, files, changed, set(SAME_EFFECT.get((release, later), ())))
    return [str(file.relative_to(source / "tests")) for file in files]


def differing(source: Path, files: list[Path], changed: set[str], same_effect: set[str]) -> list[Path]:
    """The files that have changed, or that use a changed module or name a changed file, such as a page with an example."""
    # A module can name a file by the end of its path. Without a folder, that is mostly the name of a temporary file.
    changed_names = changed | {path.split("/", start)[-1] for path in changed for start in range(path.count("/"))}
    trees: dict[Path, list[ast.AST]] = {}

    def nodes(module: Path) -> list[ast.AST]:
        if module not in trees:
            found = ast.walk(ast.parse(module.read_text()))
            trees[module] = [node for node in found if isinstance(node, ast.Import | ast.ImportFrom | ast.Constant)]
        return trees[module]

    def differs(file: Path) -> bool:
        modules = [file, *(folder / "conftest.py" for folder in file.parents if folder.is_relative_to(source))]
        modules = [module for module in modules if module.exists()]
        for module in modules:
            path = str(module.relative_to(source))
            texts = {node.value for node in nodes(module) if isinstance(node, ast.Constant)}
            if (module == file or path not in same_effect) and (path in changed or texts & changed_names):
                return True
            names = {name for node in nodes(module) for name in _module_names(node)} - UNUSED_MODULES
            imported = (source / folder / f"{name.replace('.', '/')}.py" for name in names for folder in ("tests", "tools"))
            modules += [other for other in imported if other.exists() and other not in modules]
        return False

    return [file for file in files if differs(file)]


def _module_names(node: ast.AST) -> list[str]:
    """The modules that a node may import. `pytest_plugins` names modules of the harness in strings."""
    if isinstance(node, ast.Import):
        return [alias.name for alias in node.names]
    if isinstance(node, ast.ImportFrom):
        return [str(node.module), *(f"{node.module}.{alias.name}" for alias in node.names)]
    if isinstance(node, ast.Constant) and str(node.value).startswith("harness."):
        return [str(node.value)]
    return []


def _git(*arguments: str) -> bytes:
    return subprocess.run(["git", "-C", ROOT, *arguments], check=True, stdout=subprocess.PIPE, timeout=120).stdout
