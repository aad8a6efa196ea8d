"""The parts of the tests, in the order in which they start, and the commands that run each of them."""

from __future__ import annotations

from dataclasses import replace

from runner.part import SKIPPED, Lane, Part, Share, Stage

#: In so many nights, each long cluster story runs once.
TURNS = 6

RUST = ("Cargo.toml", "Cargo.lock", "rust-toolchain.toml", ".cargo", "crds", "dataplane", ":(exclude)dataplane/*.md")
TEST_CRATES = ("tests/autoscale", "tests/bench", "tests/counts", "tests/fleet", "tests/fuzz", "tests/simulation")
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
INSTALLATION = ("*Cargo.toml", "Dockerfile", ".dockerignore", "Makefile", "README.md", "tests/install")
CHART = (
    "charts",
    "crds",
    "tests/chart",
    "tests/cluster",
    "tests/releases/interfaces",
    "tools/setup",
    "docs/deploy",
    "docs/operate/monitoring.md",
    "tests/alerts",
)
#: The crates that pass on, and report, what happens to the data of a shard.
AROUND_SHARDS = ("storage/shard-api", "api/gateway", "api/status", "commands")
CLIPPY = "clippy --locked --workspace --all-targets -- -D warnings"
BUILT = ("python", "build")
RELEASE_BINARY = 'ANABRANCH_BIN="$CARGO_TARGET_DIR/release/anabranch"'
#: It runs whole simulations, and tests the simulation more than the product.
DETERMINISM = "a_seed_always_gives_the_same_trace"
#: It compiles RocksDB and all crates from nothing, so it is a part of its own.
CARGO_INSTALL = "install/test_cargo.py::test_cargo_install_from_git"
#: For a log entry, on each replica. Lower the limit when the count falls.
COUNT_ALLOCATIONS = (
    'tools/setup/build.sh dev anabranch-counts && "$CARGO_TARGET_DIR/debug/anabranch-counts" --allocations-max 2.15'
)
#: It needs a cluster of another size, so it is a part of its own.
SIX_NODES = "e2e/test_six_nodes.py"
IN_RELEASE = {Stage.RELEASE: Share(None)}


def subject(*paths: str, crates: tuple[str, ...]) -> tuple[str, ...]:
    """What a suite is meant to test: these paths, these folders of `dataplane`, and what every suite runs on."""
    folders = [f"dataplane/{name}" for name in ("src", "server", "model/domain", *crates)]
    build = ("Cargo.toml", "Cargo.lock", "rust-toolchain.toml", ".cargo")
    return (*build, *HARNESS, *paths, *folders, ":(exclude)*_test.rs", ":(exclude)dataplane/**/tests/**")


def sdk(language: str, budget_seconds: int, lane: Lane = Lane.WAITING) -> Part:
    own = (f"tests/api/{language}", "docs/develop", "tests/docs")
    return Part(
        language,
        f"{own[0]}/suite.sh",
        lane,
        (*SERVER, *own),
        BUILT,
        "sdks",
        {Stage.CI: Share(budget_seconds), Stage.COMPATIBILITY: Share(budget_seconds)},
        subject(*own, crates=("model/wire", "runtime/net", "api/gateway", "services/tables")),
    )


def check(name: str, budget_seconds: int, command: str, *inputs: str, needs: tuple[str, ...] = ()) -> Part:
    return Part(name, command, Lane.WAITING, inputs, needs, "check", {Stage.CI: Share(budget_seconds)})


def compiling_check(name: str, budget_seconds: int, command: str, *inputs: str, needs: tuple[str, ...]) -> Part:
    return replace(check(name, budget_seconds, command, *inputs, needs=needs), lane=Lane.CPU)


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
        Lane.INSTALL,
    ),
    Part("rocksdb", "tools/setup/packages.sh build && . tools/setup/cargo-env.sh dev"),
    Part("build", 'tools/setup/build.sh "$ANABRANCH_PROFILE"', needs=("rocksdb",), budget_seconds=100),
    Part(
        "build-tests", "tools/setup/cargo.sh test --locked --workspace --tests --no-run", needs=("rocksdb",), budget_seconds=100
    ),
    Part("build-simulation", "tools/setup/build.sh dev anabranch-simulation", needs=("rocksdb",), budget_seconds=10),
    Part("release", "tools/setup/build.sh release", needs=("build",)),
    # The parts that take all cores come first, so that no core is idle while they wait for their turn.
    compiling_check("lints", 70, f"tools/setup/cargo.sh {CLIPPY}", *WORKSPACE, needs=("rocksdb",)),
    Part(
        "unit",
        "tools/setup/unit.sh",
        Lane.CPU,
        (*WORKSPACE, "tests/chart/operator-network.json"),
        ("build-tests", "python"),
        "check",
        {Stage.TEST: Share(230, f"--skip {DETERMINISM}"), Stage.CI: Share(30, DETERMINISM), Stage.DATA: Share(600)},
    ),
    Part(
        "simulation",
        "tests/simulation/run",
        Lane.CPU,
        (*RUST, "tests/simulation"),
        ("build-simulation",),
        stages={Stage.TEST: Share(30), Stage.DATA: Share(500)},
    ),
    # Only this crate has an example in its documentation that compiles.
    compiling_check(
        "doctests", 20, "tools/setup/cargo.sh test --locked --doc -p anabranch-client", *RUST, needs=("build-tests",)
    ),
    compiling_check("shared-build", 10, "tests/boundaries/shared_build.py", *WORKSPACE, needs=("build", "build-tests")),
    compiling_check("allocations", 10, COUNT_ALLOCATIONS, *RUST, "tests/counts", needs=("build",)),
    compiling_check("generated", 15, "tests/boundaries/generated.sh", *GENERATED, needs=("rocksdb", "python")),
    Part(
        "install",
        f"tools/setup/packages.sh cluster && tools/setup/pytest.sh 0 install --deselect {CARGO_INSTALL}",
        Lane.CPU,
        (*PACKAGED, *HARNESS, *INSTALLATION, "docs"),
        # The build in a clone starts from the dev build, also if `build` uses the release profile.
        (*BUILT, "build-tests"),
        stages={
            Stage.CI: Share(60),
            Stage.COMPATIBILITY: Share(60, "-m 'not nightly'"),
            Stage.RELEASE: Share(None, "-m nightly"),
        },
        subject=subject(*INSTALLATION, "docs/start", crates=("api/console/build.rs",)),
    ),
    sdk("rust", 60, Lane.CPU),
    sdk("go", 60, Lane.CPU),
    # Each worker keeps an installation, and many stories add one. With more workers, the probes of pods time out on two cores.
    Part(
        "cluster-stories",
        "tools/setup/pytest.sh 2 e2e -m 'nightly and not exclusive'",
        Lane.CPU,
        STORIES,
        (*BUILT, "kubernetes", "pipe-targets"),
        stages={Stage.CLUSTER: Share(850)},
    ),
    # A cluster of their own spares these stories the idle installations of other workers. The pods of the chaos tests take
    # all cores, and would starve a second part.
    Part(
        "cluster-exclusive",
        f"tools/setup/packages.sh java && tools/setup/pytest.sh 0 e2e -m 'nightly and exclusive' --ignore {SIX_NODES}",
        Lane.CPU,
        (*STORIES, "tests/upgrade"),
        (*BUILT, "kubernetes"),
        stages={Stage.CLUSTER: Share(900)},
    ),
    Part(
        "six-nodes",
        f"tools/setup/packages.sh java && ANABRANCH_NIGHTLY=1 tools/setup/pytest.sh 0 {SIX_NODES} -s",
        Lane.CPU,
        (*STORIES, "tests/upgrade"),
        (*BUILT, "kubernetes"),
        stages={Stage.CLUSTER: Share(420)},
    ),
    # These tests run thousands of pipes and several JVMs. Beside a busy cluster, they would miss their deadlines.
    Part(
        "pipes-nightly",
        "tools/setup/pytest.sh 4 pipes examples -m nightly",
        Lane.CPU,
        PIPES,
        (*BUILT, "pipe-targets"),
        stages={Stage.DATA: Share(600)},
    ),
    # Of the others, the longest come first.
    Part(
        "cluster",
        "tools/setup/pytest.sh 2 e2e cluster/test_image.py cluster/test_oci.py",
        Lane.CLUSTER,
        STORIES,
        (*BUILT, "kubernetes"),
        stages={Stage.CI: Share(240)},
    ),
    Part(
        "durability",
        "tools/setup/pytest.sh 5 durability",
        Lane.WAITING,
        (*SERVER, "tests/durability", "tests/bench"),
        BUILT,
        stages={Stage.TEST: Share(40, "-m core"), Stage.CI: Share(130, "-m 'not core'"), Stage.DATA: Share(900)},
        subject=subject(
            "tests/durability",
            crates=(
                "runtime/process",
                "storage/store",
                "storage/store-rocksdb",
                "storage/raft",
                "storage/shard",
                "control/catalog",
                "api/client",
                *AROUND_SHARDS,
            ),
        ),
    ),
    Part(
        "tiering",
        "tools/setup/pytest.sh 5 tiering",
        Lane.WAITING,
        (*SERVER, "tests/tiering", "tests/durability", "docs/operate/bucket.md"),
        BUILT,
        stages={Stage.TEST: Share(20, "-m core"), Stage.CI: Share(60, "-m 'not core'"), Stage.DATA: Share(400)},
        subject=subject(
            "tests/tiering",
            "docs/operate/bucket.md",
            crates=("runtime/aws", "runtime/transfer", "storage/bucket", "storage/shard", *AROUND_SHARDS),
        ),
    ),
    Part(
        "backup",
        "tools/setup/pytest.sh 5 backup",
        Lane.WAITING,
        (*SERVER, "tests/backup", "tests/pipes", "tests/api/java", "tests/api/flink", "docs/operate"),
        BUILT,
        stages={Stage.TEST: Share(40, "-m core"), Stage.CI: Share(110, "-m 'not core'"), Stage.DATA: Share(600)},
        subject=subject(
            "tests/backup",
            "docs/operate",
            crates=("storage/backup", "storage/bucket", "storage/shard", "control/catalog", "services", *AROUND_SHARDS),
        ),
    ),
    replace(sdk("java", 260), command="tests/api/java/test.sh"),
    Part(
        "api",
        "tools/setup/pytest.sh 5 harness api/python",
        Lane.WAITING,
        (*SERVER, "tests/api/python", "SECURITY.md", "docs/deploy/expose.md", "docs/pipes/channels.md"),
        BUILT,
        stages={
            Stage.TEST: Share(150),
            # Only the two named tests have other inputs at night.
            Stage.DATA: Share(400, "-k 'nightly or test_generated_keys_and_policies or test_garbage_of_every_kind'"),
        },
    ),
    # A part of its own, because it needs none of the targets that take minutes to install.
    Part(
        "pipes-core",
        "tools/setup/pytest.sh 3 pipes -m core",
        Lane.WAITING,
        (*SERVER, "tests/pipes"),
        BUILT,
        stages={Stage.TEST: Share(40)},
    ),
    Part(
        "pipes",
        "tools/setup/pytest.sh 4 pipes examples",
        Lane.WAITING,
        PIPES,
        (*BUILT, "pipe-targets"),
        stages={Stage.CI: Share(450, "-m 'not core'"), Stage.DATA: Share(600, "-m 'not core and not nightly'")},
        subject=subject(
            "tests/pipes",
            "tests/examples",
            "examples",
            "docs/pipes",
            "crds",
            crates=(
                "pipes",
                "commands",
                "api",
                "services",
                "control/catalog",
                "model/pipe-api",
                "model/json",
                "runtime/aws",
                "runtime/transfer",
                "runtime/user-files",
            ),
        ),
    ),
    Part(
        "releases",
        # Each data directory has a ballast of 128 MiB. Together they would fill more than 20 GB.
        "tools/setup/pytest.sh 3 releases -o tmp_path_retention_policy=failed",
        Lane.WAITING,
        (*SERVER, "operator", "charts", "tests/bench", "tests/pipes", "tests/api/python", "tests/releases", "tools/reference"),
        BUILT,
        stages={Stage.CI: Share(240), Stage.COMPATIBILITY: Share(120, "-m nightly")},
    ),
    Part(
        "manual",
        f"tools/setup/pytest.sh 3 docs {' '.join(f'--ignore {file}' for file in MANUAL_CHECKS)}",
        Lane.WAITING,
        (*SERVER, *MANUAL, "tests/api/python", "tests/pipes"),
        (*BUILT, "pipe-targets"),
        stages={Stage.CI: Share(70), Stage.COMPATIBILITY: Share(300)},
        subject=subject(*MANUAL, crates=("commands", "api/status", "runtime/user-files")),
    ),
    Part(
        "console",
        "tests/console/suite.sh",
        Lane.WAITING,
        (*SERVER, "tests/console"),
        BUILT,
        stages={Stage.CI: Share(200), Stage.COMPATIBILITY: Share(300)},
        subject=subject("tests/console", crates=("api/console", "api/status")),
    ),
    Part(
        "dashboards",
        "tools/setup/packages.sh cluster && tools/setup/pytest.sh 0 dashboards",
        Lane.WAITING,
        (*KUBERNETES, "tests/dashboards", "tests/pipes/stand_ins.py"),
        (*BUILT, "kubernetes"),
        stages={Stage.CLUSTER: Share(200)},
    ),
    Part(
        "alerts",
        "tools/setup/packages.sh cluster && tools/setup/pytest.sh 2 alerts --dist loadfile",
        Lane.WAITING,
        (*KUBERNETES, "tests/alerts", "tests/dashboards", "tests/durability", "tests/health", "tests/pipes/stand_ins.py"),
        (*BUILT, "kubernetes"),
        stages={Stage.CLUSTER: Share(500)},
    ),
    Part(
        "metrics-sources",
        "tools/setup/packages.sh cluster && tools/setup/pytest.sh 0 metrics_sources",
        Lane.WAITING,
        (*KUBERNETES, "tests/dashboards", "tests/metrics_sources"),
        (*BUILT, "kubernetes"),
        stages={Stage.CLUSTER: Share(700)},
    ),
    Part(
        "console-cluster",
        "tools/setup/packages.sh cluster && tests/console/suite.sh --cluster",
        Lane.WAITING,
        (*KUBERNETES, "tests/console", "tests/dashboards", "tests/health"),
        (*BUILT, "kubernetes"),
        stages={Stage.COMPATIBILITY: Share(100)},
    ),
    Part(
        "health",
        "tools/setup/packages.sh cluster && tools/setup/pytest.sh 0 health",
        Lane.WAITING,
        (*KUBERNETES, "tests/dashboards", "tests/e2e", "tests/health", "examples/argocd"),
        (*BUILT, "kubernetes"),
        stages={Stage.COMPATIBILITY: Share(800)},
    ),
    # Two KCL applications and 600 replicas take all cores.
    Part(
        "upgrade",
        "tools/setup/packages.sh java && tools/setup/pytest.sh 0 upgrade",
        Lane.CPU,
        (*KUBERNETES, "tests/e2e", "tests/releases", "tests/upgrade"),
        (*BUILT, "kubernetes"),
        stages={Stage.COMPATIBILITY: Share(600)},
    ),
    Part(
        "gitops",
        "tools/setup/pytest.sh 0 gitops",
        Lane.CLUSTER,
        (*KUBERNETES, "examples/gitops", "tests/e2e", "tests/gitops", "tests/releases", "tests/upgrade"),
        (*BUILT, "kubernetes"),
        stages={Stage.COMPATIBILITY: Share(600)},
    ),
    Part(
        "demo-cluster",
        "tests/demo/cluster.sh",
        Lane.CLUSTER,
        (*KUBERNETES, "tests/e2e", "tests/demo"),
        (*BUILT, "kubernetes"),
        stages={Stage.CLUSTER: Share(500)},
        needs_root=True,
    ),
    Part(
        "opentofu",
        "tools/setup/pytest.sh 0 api/opentofu",
        Lane.WAITING,
        (*PACKAGED, *HARNESS, "tests/api/opentofu", "docs/develop/clients.md"),
        BUILT,
        stages={Stage.COMPATIBILITY: Share(200)},
    ),
    # It starts four Flink clusters, which takes two minutes of CPU time.
    Part(
        "flink",
        "tests/api/flink/test.sh",
        Lane.WAITING,
        (*SERVER, "tests/api/flink"),
        BUILT,
        stages={Stage.COMPATIBILITY: Share(200)},
    ),
    sdk("moto", 40),
    sdk("node", 40),
    sdk("cli", 20),
    Part(
        "chart",
        "tests/chart/test.sh",
        Lane.WAITING,
        CHART,
        ("kubernetes",),
        stages={Stage.CI: Share(300), Stage.COMPATIBILITY: Share(300)},
        subject=CHART,
    ),
    check("format", 10, "cargo fmt --all --check", "*.rs", "rust-toolchain.toml"),
    check("format-python", 5, "tools/setup/ruff.sh", "*.py", "ruff.toml", "tests/requirements.txt", needs=("python",)),
    check("mypy", 20, "tests/lints/run mypy", "*.py", "tests/lints", needs=("python",)),
    check("oxlint", 10, "tests/lints/run oxlint", "*.ts", "*.tsx", "*.mts", "tests/lints"),
    # Not every script has an ending.
    check("shellcheck", 15, "tests/lints/run shellcheck", ".", ":(exclude)*.rs", ":(exclude)*.md"),
    check("actionlint", 5, "tests/lints/run actionlint", ".github", "tests/lints"),
    check("boundaries", 10, "tests/boundaries/crates.py && tests/boundaries/cycles.py", "*.rs", "*.toml", "tests/boundaries"),
    check("dependencies", 10, "tests/boundaries/deny.sh", "*.toml", "Cargo.lock", "tests/boundaries"),
    check(
        "links",
        10,
        f"tools/setup/pytest.sh 0 {' '.join(MANUAL_CHECKS)}; tests/docs/links.py .",
        "*.md",
        "crds/yaml",
        "*.svg",
        "tests/docs",
        "tests/demo/*.yaml",
        needs=("python",),
    ),
    check("runner", 40, "tools/setup/pytest.sh 0 runner", "tests/runner", needs=("python",)),
    check(
        "bench-tools",
        10,
        "tools/setup/pytest.sh 0 bench",
        "tests/bench",
        "tools/pgo",
        "README.md",
        "docs/deploy",
        needs=("python",),
    ),
    check("mutations-apply", 5, "tests/mutations/run --check", *RUST, "operator", "tests/mutations"),
    # One test at a time, because it measures the memory of its process.
    Part(
        "fuzz",
        "ANABRANCH_FUZZ_SECONDS=5 tools/setup/cargo.sh test --locked --workspace --tests --no-fail-fast "
        "fuzz_ -- --test-threads=1",
        Lane.WAITING,
        WORKSPACE,
        ("build-tests",),
        stages={Stage.DATA: Share(400)},
    ),
    Part(
        "mutations",
        "tests/mutations/run",
        Lane.CPU,
        (*RUST, *HARNESS, "tests/mutations", "tests/api/python", "tests/durability", "tests/pipes", "tests/fuzz"),
        ("rocksdb", "python"),
        stages=IN_RELEASE,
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
        "profile-data",
        'tools/pgo/check.py "$CARGO_TARGET_DIR/release/anabranch"',
        inputs=(*PACKAGED, "tools/pgo"),
        needs=("release",),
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
        stages={Stage.CLUSTER: Share(380)},
    ),
)
