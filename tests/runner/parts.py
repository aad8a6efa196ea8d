"""The parts of the tests, in the order in which they start, and the commands that run each of them."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

#: The exit status of a part that cannot run on this machine. The last line of its output says why.
SKIPPED = 77


class Stage(enum.Enum):
    #: `make test`, which is also the first half of `.ci/run`.
    TEST = "test"
    #: The second half of `.ci/run`.
    CI = "ci"
    NIGHTLY = "nightly"
    RELEASE = "release-check"


class Lane(enum.Enum):
    """What a part keeps busy."""

    #: All cores: no other test runs at the same time.
    CPU = enum.auto()
    #: About one core, for example with servers that often wait for a disk or a clock.
    WAITING = enum.auto()
    #: About one core, with a Kubernetes cluster. One such part runs at a time.
    CLUSTER = enum.auto()
    #: The network. One such part runs at a time, also beside a compiler.
    INSTALL = enum.auto()


IN_TEST = {Stage.TEST: ""}
IN_CI = {Stage.CI: ""}
IN_NIGHTLY = {Stage.NIGHTLY: ""}
#: For a part whose other tests would do at night exactly what they do in `.ci/run`.
MARKED_NIGHTLY = {Stage.NIGHTLY: "-m nightly"}
IN_RELEASE = {Stage.RELEASE: ""}
CORE_FIRST = {Stage.TEST: "-m core", Stage.CI: "-m 'not core'"}


@dataclass(frozen=True)
class Part:
    name: str
    #: For bash, in the root of the repository.
    command: str
    lane: Lane = Lane.CPU
    #: Git pathspecs of everything that can change the result. A part without inputs only prepares: it runs when a part that needs
    #: it runs, and before all tests.
    inputs: tuple[str, ...] = ()
    needs: tuple[str, ...] = ()
    #: `make check` runs the group `check`. `make test PART=GROUP` runs any group.
    group: str = ""
    #: The stages that run the part, each with the arguments that select its share of the tests. `PART=NAME` adds no arguments.
    stages: Mapping[Stage, str] = field(default_factory=IN_CI.copy)
    #: Other users skip it.
    needs_root: bool = False


RUST = ("Cargo.toml", "Cargo.lock", "rust-toolchain.toml", ".cargo", "crds", "dataplane", ":(exclude)dataplane/*.md")
TEST_CRATES = ("tests/autoscale", "tests/bench", "tests/fleet", "tests/fuzz", "tests/simulation")
WORKSPACE = (*RUST, "operator", "clippy.toml", *TEST_CRATES, "tools/features")
HARNESS = ("tests/conftest.py", "tests/pytest.ini", "tests/requirements.txt", "tests/harness", "tools/setup")
SERVER = (*RUST, ":(exclude)*_test.rs", ":(exclude)dataplane/**/tests/**", *HARNESS)
KUBERNETES = (*SERVER, "operator", "charts", "tests/cluster", "tools/image")
# The packages contain documents, which are tests too.
PACKAGED = ("Cargo.toml", "Cargo.lock", "crds", "dataplane", "operator", "charts", "LICENSE")
GENERATED = (*PACKAGED, "docs/reference", "tests/bench", "tests/boundaries", "tools/reference", "tools/console_types.py")
#: The pages whose examples are tests, and what runs them.
MANUAL = ("SECURITY.md", "docs", ":(exclude)docs/internals", ":(exclude)docs/runbooks", "tests/docs")
STORIES = (*KUBERNETES, "tests/e2e", "tests/pipes/channels.py", "tests/api/python", "tests/demo/clicks.yaml", *MANUAL)
PIPES = (*SERVER, "tests/pipes", "tests/examples", "examples", "docs/pipes")
#: These tests of the manual need no server.
MANUAL_CHECKS = [f"docs/test_{name}.py" for name in ("links", "manifests", "readme", "style")]
CLIPPY = "clippy --locked --workspace --all-targets -- -D warnings"
BUILT = ("python", "build")
RELEASE_BINARY = 'ANABRANCH_BIN="$CARGO_TARGET_DIR/release/anabranch"'


def sdk(language: str, lane: Lane = Lane.WAITING) -> Part:
    folder = f"tests/api/{language}"
    return Part(language, f"{folder}/suite.sh", lane, (*SERVER, folder, "docs/develop", "tests/docs"), BUILT, "sdks")


def check(name: str, command: str, *inputs: str, needs: tuple[str, ...] = ()) -> Part:
    return Part(name, command, Lane.WAITING, inputs, needs, "check")


#: It runs five whole simulations, and tests the simulation more than the product.
DETERMINISM = "a_seed_always_gives_the_same_trace"

#: It compiles RocksDB and all crates from nothing, so it is a part of its own.
CARGO_INSTALL = "install/test_cargo.py::test_cargo_install_from_git"

PARTS = (
    # Without the permission to install a package, the tests that need it skip themselves.
    Part(
        "python",
        f"tools/setup/packages.sh test || [ $? = {SKIPPED} ]; tools/setup/python.sh tests/requirements.txt",
        Lane.INSTALL,
    ),
    Part("kubernetes", "tools/setup/packages.sh cluster && cd tests && python3 -m cluster build", Lane.INSTALL, needs_root=True),
    Part(
        "pipe-targets",
        "tools/setup/packages.sh pipes && tools/setup/packages.sh java && tools/setup/versitygw.sh && tools/setup/kinesalite.sh",
    ),
    Part("rocksdb", "tools/setup/packages.sh build && . tools/setup/cargo-env.sh dev"),
    Part("build", 'tools/setup/build.sh "$ANABRANCH_PROFILE"', needs=("rocksdb",)),
    Part("build-tests", "tools/setup/cargo.sh test --locked --workspace --tests --no-run", needs=("rocksdb",)),
    Part("build-simulation", "tools/setup/build.sh dev anabranch-simulation", needs=("rocksdb",)),
    Part("release", "tools/setup/build.sh release", needs=("build",)),
    # The parts that take all cores come first, so that no core is idle while they wait for their turn.
    Part("lints", f"tools/setup/cargo.sh {CLIPPY}", Lane.CPU, WORKSPACE, ("rocksdb",), "check"),
    Part(
        "unit",
        "tools/setup/unit.sh",
        Lane.CPU,
        (*WORKSPACE, "tests/chart/operator-network.json"),
        ("build-tests", "python"),
        "check",
        {Stage.TEST: f"--skip {DETERMINISM}", Stage.CI: DETERMINISM, Stage.NIGHTLY: f"--skip {DETERMINISM}"},
    ),
    Part(
        "simulation",
        "tests/simulation/run",
        Lane.CPU,
        (*RUST, "tests/simulation"),
        ("build-simulation",),
        stages={Stage.TEST: "1..6", Stage.CI: "--regressions-after 6"} | IN_NIGHTLY,
    ),
    # Only this crate has an example in its documentation that compiles.
    Part("doctests", "tools/setup/cargo.sh test --locked --doc -p anabranch-client", Lane.CPU, RUST, ("build-tests",), "check"),
    Part("shared-build", "tests/boundaries/shared_build.py", Lane.CPU, WORKSPACE, ("build", "build-tests"), "check"),
    Part("generated", "tests/boundaries/generated.sh", Lane.CPU, GENERATED, ("rocksdb", "python"), "check"),
    Part(
        "install",
        f"tools/setup/packages.sh cluster && tools/setup/pytest.sh 0 install --deselect {CARGO_INSTALL}",
        Lane.CPU,
        (*PACKAGED, *HARNESS, "*Cargo.toml", "Dockerfile", ".dockerignore", "Makefile", "README.md", "docs", "tests/install"),
        # The build in a clone starts from the dev build, also if `build` uses the release profile.
        (*BUILT, "build-tests"),
        stages=IN_CI | {Stage.RELEASE: "-m nightly"},
    ),
    sdk("rust", Lane.CPU),
    sdk("go", Lane.CPU),
    # Each worker keeps an installation, and many stories add one. With more workers, the probes of pods time out on two cores.
    Part(
        "cluster-stories",
        "tools/setup/pytest.sh 2 e2e -m 'nightly and not exclusive'",
        Lane.CPU,
        STORIES,
        (*BUILT, "kubernetes"),
        stages=IN_NIGHTLY,
    ),
    # A cluster of their own spares these stories the idle installations of other workers. The pods of the chaos tests take
    # all cores, and would starve a second part.
    Part(
        "cluster-exclusive",
        "tools/setup/packages.sh java && tools/setup/pytest.sh 0 e2e -m 'nightly and exclusive'",
        Lane.CPU,
        (*STORIES, "tests/upgrade"),
        (*BUILT, "kubernetes"),
        stages=IN_NIGHTLY,
    ),
    # These tests run thousands of pipes and several JVMs. Beside a busy cluster, they would miss their deadlines.
    Part(
        "pipes-nightly",
        "tools/setup/pytest.sh 4 pipes examples -m nightly",
        Lane.CPU,
        PIPES,
        (*BUILT, "pipe-targets"),
        stages=IN_NIGHTLY,
    ),
    # Of the others, the longest come first.
    Part(
        "cluster",
        "tools/setup/pytest.sh 2 e2e cluster/test_image.py cluster/test_oci.py",
        Lane.CLUSTER,
        STORIES,
        (*BUILT, "kubernetes"),
        stages=CORE_FIRST,
    ),
    Part(
        "durability",
        "tools/setup/pytest.sh 5 durability",
        Lane.WAITING,
        (*SERVER, "tests/durability", "tests/bench"),
        BUILT,
        stages=CORE_FIRST | IN_NIGHTLY,
    ),
    Part(
        "tiering",
        "tools/setup/pytest.sh 5 tiering",
        Lane.WAITING,
        (*SERVER, "tests/tiering", "tests/durability", "docs/operate/bucket.md"),
        BUILT,
        stages=CORE_FIRST | MARKED_NIGHTLY,
    ),
    Part(
        "backup",
        "tools/setup/pytest.sh 5 backup",
        Lane.WAITING,
        (*SERVER, "tests/backup", "tests/pipes", "tests/api/java", "tests/api/flink", "docs/operate"),
        BUILT,
        stages=CORE_FIRST | MARKED_NIGHTLY,
    ),
    replace(sdk("java"), command="tests/api/java/test.sh", stages=IN_CI | {Stage.NIGHTLY: "-Dtest=KplTest"}),
    Part(
        "api",
        "tools/setup/pytest.sh 5 harness api/python",
        Lane.WAITING,
        (*SERVER, "tests/api/python", "SECURITY.md", "docs/deploy/expose.md", "docs/pipes/channels.md"),
        BUILT,
        # Only the two named tests have other inputs at night.
        stages=IN_TEST | {Stage.NIGHTLY: "-k 'nightly or test_generated_keys_and_policies or test_garbage_of_every_kind'"},
    ),
    # A part of its own, because it needs none of the targets that take minutes to install.
    Part("pipes-core", "tools/setup/pytest.sh 3 pipes -m core", Lane.WAITING, (*SERVER, "tests/pipes"), BUILT, stages=IN_TEST),
    Part(
        "pipes",
        "tools/setup/pytest.sh 4 pipes examples",
        Lane.WAITING,
        PIPES,
        (*BUILT, "pipe-targets"),
        stages={Stage.CI: "-m 'not core'"},
    ),
    Part(
        "releases",
        "tools/setup/pytest.sh 3 releases",
        Lane.WAITING,
        (*SERVER, "operator", "charts", "tests/bench", "tests/pipes", "tests/api/python", "tests/releases", "tools/reference"),
        BUILT,
        stages=IN_CI | MARKED_NIGHTLY,
    ),
    Part(
        "released-api",
        'cd tests && "$(../tools/setup/python.sh requirements.txt)/bin/python" -m releases.last_api',
        Lane.WAITING,
        (*SERVER, "tests/releases"),
        BUILT,
        stages=IN_NIGHTLY,
    ),
    Part(
        "manual",
        f"tools/setup/pytest.sh 3 docs {' '.join(f'--ignore {file}' for file in MANUAL_CHECKS)}",
        Lane.WAITING,
        (*SERVER, *MANUAL, "tests/api/python", "tests/pipes"),
        (*BUILT, "pipe-targets"),
        stages=IN_CI | MARKED_NIGHTLY,
    ),
    Part("console", "tests/console/suite.sh", Lane.WAITING, (*SERVER, "tests/console"), BUILT, stages=IN_CI | MARKED_NIGHTLY),
    Part(
        "dashboards",
        "tools/setup/packages.sh cluster && tools/setup/pytest.sh 0 dashboards",
        Lane.WAITING,
        (*KUBERNETES, "tests/dashboards", "tests/pipes/stand_ins.py"),
        (*BUILT, "kubernetes"),
        stages=IN_NIGHTLY,
    ),
    Part(
        "alerts",
        "tools/setup/packages.sh cluster && tools/setup/pytest.sh 2 alerts --dist loadfile",
        Lane.WAITING,
        (*KUBERNETES, "tests/alerts", "tests/dashboards", "tests/durability", "tests/health", "tests/pipes/stand_ins.py"),
        (*BUILT, "kubernetes"),
        stages=IN_NIGHTLY,
    ),
    Part(
        "metrics-sources",
        "tools/setup/packages.sh cluster && tools/setup/pytest.sh 0 metrics_sources",
        Lane.WAITING,
        (*KUBERNETES, "tests/dashboards", "tests/metrics_sources"),
        (*BUILT, "kubernetes"),
        stages=IN_NIGHTLY,
    ),
    Part(
        "health",
        "tools/setup/packages.sh cluster && tools/setup/pytest.sh 0 health",
        Lane.WAITING,
        (*KUBERNETES, "tests/dashboards", "tests/e2e", "tests/health", "tests/releases/archive.py", "examples/argocd"),
        (*BUILT, "kubernetes"),
        stages=IN_NIGHTLY,
    ),
    Part(
        "upgrade",
        "tools/setup/packages.sh java && tools/setup/pytest.sh 0 upgrade",
        Lane.CLUSTER,
        (*KUBERNETES, "tests/e2e", "tests/releases", "tests/upgrade"),
        (*BUILT, "kubernetes"),
        stages=IN_NIGHTLY,
    ),
    Part(
        "gitops",
        "tools/setup/pytest.sh 0 gitops",
        Lane.CLUSTER,
        (*KUBERNETES, "examples/gitops", "tests/e2e", "tests/gitops", "tests/releases", "tests/upgrade"),
        (*BUILT, "kubernetes"),
        stages=IN_NIGHTLY,
    ),
    Part(
        "demo-cluster",
        "tests/demo/cluster.sh",
        Lane.CLUSTER,
        (*KUBERNETES, "tests/e2e", "tests/demo"),
        (*BUILT, "kubernetes"),
        stages=IN_NIGHTLY,
        needs_root=True,
    ),
    Part(
        "opentofu",
        "tools/setup/pytest.sh 0 api/opentofu",
        Lane.WAITING,
        (*PACKAGED, *HARNESS, "tests/api/opentofu", "docs/develop/clients.md"),
        BUILT,
        stages=IN_NIGHTLY,
    ),
    # It starts four Flink clusters, which takes two minutes of processor time.
    Part("flink", "tests/api/flink/test.sh", Lane.WAITING, (*SERVER, "tests/api/flink"), BUILT, stages=IN_NIGHTLY),
    sdk("moto"),
    sdk("node"),
    sdk("cli"),
    Part(
        "chart",
        "tests/chart/test.sh",
        Lane.WAITING,
        (
            "charts",
            "crds",
            "tests/chart",
            "tests/cluster",
            "tests/releases/interfaces",
            "tools/setup",
            "docs/deploy",
            "docs/operate/monitoring.md",
            "tests/alerts",
        ),
        ("kubernetes",),
    ),
    check("format", "cargo fmt --all --check", "*.rs", "rust-toolchain.toml"),
    check("format-python", "tools/setup/ruff.sh", "*.py", "ruff.toml", "tests/requirements.txt", needs=("python",)),
    check("mypy", "tests/lints/run mypy", "*.py", "tests/lints", needs=("python",)),
    check("oxlint", "tests/lints/run oxlint", "*.ts", "*.tsx", "*.mts", "tests/lints"),
    # Not every script has an ending.
    check("shellcheck", "tests/lints/run shellcheck", ".", ":(exclude)*.rs", ":(exclude)*.md"),
    check("actionlint", "tests/lints/run actionlint", ".github", "tests/lints"),
    check("boundaries", "tests/boundaries/crates.py && tests/boundaries/cycles.py", "*.rs", "*.toml", "tests/boundaries"),
    check("dependencies", "tests/boundaries/deny.sh", "*.toml", "Cargo.lock", "tests/boundaries"),
    check(
        "links",
        f"tools/setup/pytest.sh 0 {' '.join(MANUAL_CHECKS)}; tests/docs/links.py .",
        "*.md",
        "crds/yaml",
        "*.svg",
        "tests/docs",
        "tests/demo/*.yaml",
        needs=("python",),
    ),
    check("runner", "tools/setup/pytest.sh 0 runner", "tests/runner", needs=("python",)),
    check("bench-page", "tools/setup/pytest.sh 0 bench/page", "tests/bench", "README.md", "docs/deploy", needs=("python",)),
    check("mutations-apply", "tests/mutations/run --check", *RUST, "operator", "tests/mutations"),
    # One test at a time, because it measures the memory of its process.
    Part(
        "fuzz",
        "ANABRANCH_FUZZ_SECONDS=5 tools/setup/cargo.sh test --locked --workspace --tests --no-fail-fast "
        "fuzz_ -- --test-threads=1",
        Lane.WAITING,
        WORKSPACE,
        ("build-tests",),
        stages=IN_NIGHTLY,
    ),
    Part(
        "mutations",
        "tests/mutations/run",
        Lane.CPU,
        (*RUST, *HARNESS, "tests/mutations", "tests/api/python", "tests/durability", "tests/pipes", "tests/fuzz"),
        ("rocksdb", "python"),
        stages=IN_NIGHTLY,
    ),
    Part(
        "advisories",
        "tests/boundaries/advisories.sh",
        inputs=("Cargo.lock", "deny.toml", "tests/boundaries"),
        stages=IN_RELEASE,
    ),
    Part(
        "dist",
        f"tools/setup/packages.sh cluster && {RELEASE_BINARY} tools/setup/pytest.sh 2 packages --ignore packages/test_arm64.py",
        Lane.CPU,
        (*PACKAGED, *HARNESS, "tests/packages", "tools/dist", "tools/image", "tools/pgo"),
        ("python", "release"),
        stages=IN_RELEASE,
    ),
    Part(
        "cargo-install",
        f"tools/setup/pytest.sh 0 {CARGO_INSTALL}",
        inputs=(*PACKAGED, *HARNESS, "*Cargo.toml", "tests/install"),
        needs=("python",),
        stages=IN_RELEASE,
    ),
    Part(
        "arm64",
        "tools/setup/pytest.sh 0 packages/test_arm64.py",
        inputs=(*PACKAGED, *HARNESS, "tests/packages", "tools/dist"),
        needs=("python",),
        stages=IN_RELEASE,
    ),
    # The tests' own Kubernetes: what a fault does to it, and that it leaves nothing behind on the machine.
    # It compares the whole machine before and after, so nothing else may run.
    Part(
        "cluster-faults",
        "ANABRANCH_NIGHTLY=1 tools/setup/pytest.sh 0 cluster/test_cluster.py cluster/test_faults.py",
        Lane.CPU,
        ("tests/cluster", "tools/image", "tests/harness", "tools/setup"),
        (*BUILT, "kubernetes"),
        stages=IN_NIGHTLY,
    ),
)
