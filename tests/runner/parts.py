"""The parts of the tests, in the order in which they start.

Add a part here, and `make check`, `make test`, `make nightly`, CI and `make test PART=NAME` run it.
"""

from __future__ import annotations

import enum
import os
from dataclasses import dataclass

CORES = os.cpu_count() or 1
#: The exit status of a part that cannot run on this machine. The last line of its output says why.
SKIPPED = 77


class Lane(enum.Enum):
    """What a part keeps busy, and how many parts of the lane run at the same time."""

    #: Compilers and simulations, at a low priority. Two, because a compiler often has work for one core only.
    CPU = "cpu", 2
    #: Tests that mostly wait for a server, a disk or a clock. With few cores, two such parts slow each other down.
    WAITING = "waiting", 2 if CORES > 2 else 1
    #: Stories on the Kubernetes cluster of the tests.
    CLUSTER = "cluster", 1
    #: Tests that look at the whole machine: they run when no other part does.
    ALONE = "alone", 1

    @property
    def width(self) -> int:
        return self.value[1]


@dataclass(frozen=True)
class Part:
    name: str
    #: For bash, in the root of the repository.
    command: str
    lane: Lane = Lane.CPU
    #: Git pathspecs of everything that can change the result. A part without inputs only prepares: it runs when a part that needs
    #: it runs.
    inputs: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    #: `make check` runs the group `check`. `make test PART=GROUP` runs any group.
    group: str = ""
    #: Not in CI.
    local: bool = False
    #: In `make nightly` only.
    nightly: bool = False
    #: Other users skip it.
    needs_root: bool = False


DOCUMENTS = ":(exclude)*.md"
RUST = ("Cargo.toml", "Cargo.lock", "rust-toolchain.toml", ".cargo", "crds", "dataplane", DOCUMENTS)
TEST_CRATES = ("tests/autoscale", "tests/bench", "tests/fuzz", "tests/simulation")
WORKSPACE = (*RUST, "operator", "clippy.toml", *TEST_CRATES, "tools/features")
HARNESS = ("tests/conftest.py", "tests/pytest.ini", "tests/requirements.txt", "tests/harness", "tools/setup")
SERVER = (*RUST, ":(exclude)*_test.rs", ":(exclude)dataplane/**/tests/**", *HARNESS)
KUBERNETES = (*SERVER, "operator", "charts", "tests/cluster", "tools/image")
# The packages contain documents, which are tests too.
PACKAGED = ("Cargo.toml", "Cargo.lock", "crds", "dataplane", "operator", "charts", "LICENSE")
# Without `DOCUMENTS`, which would exclude the generated pages.
GENERATED = (*PACKAGED, "docs/reference", "tests/bench", "tests/boundaries", "tools/reference")
CLIPPY = "clippy --locked --workspace --all-targets -- -D warnings"
BUILT = ("python", "build")
RELEASE_BINARY = 'ANABRANCH_BIN="$CARGO_TARGET_DIR/release/anabranch"'


def sdk(language: str) -> Part:
    folder = f"tests/api/{language}"
    return Part(language, f"{folder}/suite.sh", Lane.WAITING, (*SERVER, folder), BUILT, "sdks")


def check(name: str, command: str, *inputs: str, needs: tuple[str, ...] = ()) -> Part:
    return Part(name, command, Lane.CPU, inputs, needs, "check")


#: It compares the whole machine before and after, so it runs in `cluster-faults` only.
SECOND_CLUSTER = "cluster/test_cluster.py::test_second_cluster_comes_up_beside_and_leaves_nothing_behind"

#: It compiles RocksDB and all crates from nothing, which would keep the other parts of its lane waiting for an hour.
CARGO_INSTALL = "install/test_cargo.py::test_cargo_install_from_git"

PARTS = (
    check("format", "cargo fmt --all --check", "*.rs", "rust-toolchain.toml"),
    check("format-python", "tools/setup/ruff.sh", "*.py", "ruff.toml", "tests/requirements.txt", needs=("python",)),
    check("mypy", "tests/lints/run mypy", "*.py", "tests/lints", needs=("python",)),
    check("oxlint", "tests/lints/run oxlint", "*.ts", "*.tsx", "*.mts", "tests/lints"),
    # Not every script has an ending.
    check("shellcheck", "tests/lints/run shellcheck", ".", ":(exclude)*.rs", DOCUMENTS),
    check("boundaries", "tests/boundaries/crates.py", "*.rs", "*.toml", "tests/boundaries"),
    check("dependencies", "tests/boundaries/deny.sh", "*.toml", "Cargo.lock", "tests/boundaries"),
    check(
        "links",
        "tools/setup/pytest.sh 0 docs; tests/docs/links.py .",
        "*.md",
        "*.svg",
        "tests/docs",
        "tests/demo/*.yaml",
        needs=("python",),
    ),
    check("runner", "tools/setup/pytest.sh 0 runner", "tests/runner", needs=("python",)),
    check("mutations-apply", "tests/mutations/run --check", *RUST, "operator", "tests/mutations"),
    # Without the permission to install a package, the tests that need it skip themselves.
    Part("python", f"tools/setup/packages.sh test || [ $? = {SKIPPED} ]; tools/setup/python.sh tests/requirements.txt"),
    Part("rocksdb", "tools/setup/packages.sh build && . tools/setup/cargo-env.sh dev"),
    Part("build", 'tools/setup/build.sh "$ANABRANCH_PROFILE"', needs=("rocksdb",)),
    Part("release", "tools/setup/build.sh release", needs=("build",)),
    Part("kubernetes", "tools/setup/packages.sh cluster && cd tests && python3 -m cluster build", needs_root=True),
    # The longest parts first.
    Part(
        "cluster",
        f"tools/setup/pytest.sh 2 cluster e2e --deselect {SECOND_CLUSTER}",
        Lane.CLUSTER,
        (*KUBERNETES, "tests/e2e", "tests/pipes/channels.py", "docs/channels.md"),
        (*BUILT, "kubernetes"),
    ),
    Part("durability", "tools/setup/pytest.sh 4 durability", Lane.WAITING, (*SERVER, "tests/durability", "tests/bench"), BUILT),
    Part(
        "tiering",
        "tools/setup/pytest.sh 3 tiering",
        Lane.WAITING,
        (*SERVER, "tests/tiering", "tests/durability", "docs/tiered-storage.md"),
        BUILT,
    ),
    Part(
        "backup",
        "tools/setup/pytest.sh 3 backup",
        Lane.WAITING,
        (*SERVER, "tests/backup", "tests/pipes", "tests/api/java", "tests/api/flink", "docs/continuous-backup.md"),
        BUILT,
    ),
    Part("java", "tests/api/java/test.sh", Lane.WAITING, (*SERVER, "tests/api/java"), BUILT, "sdks"),
    Part("api", "tools/setup/pytest.sh 4 harness api/python", Lane.WAITING, (*SERVER, "tests/api/python"), BUILT),
    Part(
        "pipes",
        "tools/setup/packages.sh pipes && tools/setup/packages.sh java && tools/setup/versitygw.sh && "
        "tools/setup/pytest.sh 3 pipes examples",
        Lane.WAITING,
        (*SERVER, "tests/pipes", "tests/examples", "examples", "docs/pipe-apply.md", "docs/channels.md"),
        BUILT,
    ),
    Part(
        "releases",
        "tools/setup/pytest.sh 3 releases",
        Lane.WAITING,
        (*SERVER, "operator", "charts", "tests/bench", "tests/releases", "tools/reference"),
        BUILT,
    ),
    Part("console", "tests/console/suite.sh", Lane.WAITING, (*SERVER, "tests/console"), BUILT),
    Part(
        "dist",
        f"tools/setup/packages.sh cluster && {RELEASE_BINARY} tools/setup/pytest.sh 2 packages --ignore packages/test_arm64.py",
        Lane.WAITING,
        (*PACKAGED, *HARNESS, "tests/packages", "tools/dist", "tools/image"),
        ("python", "release"),
        nightly=True,
    ),
    Part(
        "dashboards",
        "tools/setup/packages.sh cluster && tools/setup/pytest.sh 0 dashboards",
        Lane.WAITING,
        (*KUBERNETES, "tests/dashboards", "tests/pipes/stand_ins.py"),
        (*BUILT, "kubernetes"),
        nightly=True,
    ),
    Part(
        "metrics-sources",
        "tools/setup/packages.sh cluster && tools/setup/pytest.sh 0 metrics_sources",
        Lane.WAITING,
        (*KUBERNETES, "tests/dashboards", "tests/metrics_sources"),
        (*BUILT, "kubernetes"),
        nightly=True,
    ),
    Part(
        "health",
        "tools/setup/packages.sh cluster && tools/setup/pytest.sh 0 health",
        Lane.WAITING,
        (*KUBERNETES, "tests/dashboards", "tests/e2e", "tests/health", "tests/releases/archive.py"),
        (*BUILT, "kubernetes"),
        nightly=True,
    ),
    Part(
        "upgrade",
        "tools/setup/packages.sh java && tools/setup/pytest.sh 0 upgrade",
        Lane.CLUSTER,
        (*KUBERNETES, "tests/e2e", "tests/upgrade"),
        (*BUILT, "kubernetes"),
        nightly=True,
    ),
    Part(
        "demo-cluster",
        "tests/demo/cluster.sh",
        Lane.CLUSTER,
        (*KUBERNETES, "tests/e2e", "tests/demo"),
        (*BUILT, "kubernetes"),
        nightly=True,
        needs_root=True,
    ),
    Part(
        "install",
        f"tools/setup/packages.sh cluster && tools/setup/pytest.sh 0 install --deselect {CARGO_INSTALL}",
        Lane.WAITING,
        (*PACKAGED, *HARNESS, "*Cargo.toml", "Dockerfile", ".dockerignore", "Makefile", "README.md", "docs", "tests/install"),
        BUILT,
    ),
    Part(
        "opentofu",
        "tools/setup/pytest.sh 0 api/opentofu",
        Lane.WAITING,
        (*PACKAGED, *HARNESS, "tests/api/opentofu", "docs/clients.md"),
        BUILT,
        nightly=True,
    ),
    # It starts four Flink clusters, which takes two minutes of processor time.
    Part("flink", "tests/api/flink/test.sh", Lane.WAITING, (*SERVER, "tests/api/flink"), BUILT, nightly=True),
    sdk("moto"),
    sdk("rust"),
    sdk("go"),
    sdk("node"),
    sdk("cli"),
    Part(
        "chart",
        "tests/chart/test.sh",
        Lane.WAITING,
        ("charts", "crds", "tests/chart", "tests/cluster", "tests/releases/interfaces", "tools/setup"),
        ("kubernetes",),
    ),
    check("generated", "tests/boundaries/generated.sh", *GENERATED, needs=("rocksdb", "python")),
    check("lints", f"tools/setup/cargo.sh {CLIPPY}", *WORKSPACE, needs=("rocksdb",)),
    check("unit", "tools/setup/unit.sh", *WORKSPACE, "tests/chart/operator-network.json", needs=("rocksdb", "python")),
    Part("simulation", "tests/simulation/run", inputs=(*RUST, "tests/simulation"), needs=("rocksdb",)),
    # One test at a time, because it measures the memory of its process.
    Part(
        "fuzz",
        "ANABRANCH_FUZZ_SECONDS=60 tools/setup/cargo.sh test --locked --workspace --no-fail-fast fuzz_ -- --test-threads=1",
        inputs=WORKSPACE,
        needs=("rocksdb",),
        nightly=True,
    ),
    Part(
        "cargo-install",
        f"tools/setup/pytest.sh 0 {CARGO_INSTALL}",
        inputs=(*PACKAGED, *HARNESS, "*Cargo.toml", "tests/install"),
        needs=("python",),
        nightly=True,
    ),
    Part(
        "arm64",
        "tools/setup/pytest.sh 0 packages/test_arm64.py",
        inputs=(*PACKAGED, *HARNESS, "tests/packages", "tools/dist"),
        needs=("python",),
        nightly=True,
    ),
    # The tests' own Kubernetes: what a fault does to it, and that it leaves nothing behind on the machine.
    Part(
        "cluster-faults",
        "ANABRANCH_NIGHTLY=1 tools/setup/pytest.sh 0 cluster",
        Lane.ALONE,
        ("tests/cluster", "tools/image", "tests/harness", "tools/setup"),
        (*BUILT, "kubernetes"),
        local=True,
    ),
)
