"""The SQS servers that queues are compared with: how each is installed from its registry, and how it is started.

All have their default settings, except that they listen only on the loopback interface and log no requests.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from bench.comparison.peers import CACHE, PEERS, Peer, log_of
from bench.comparison.processes import Process, free_port

SOURCES = Path(__file__).resolve().parent / "sqs"
SETUP = SOURCES.parents[3] / "tools" / "setup"
ELASTICMQ_VERSION = "1.7.1"
FAUXQS_VERSION = "2.8.0"
INSTALL_SECONDS_MAX = 600


@dataclass(frozen=True)
class SqsPeer(Peer):
    #: For `anabranch-bench queue --protocol`.
    protocol: str = "sqs"


@dataclass(frozen=True)
class ElasticMq(SqsPeer):
    database: bool = False

    def start(self, scratch: Path) -> Process:
        port = free_port()
        scratch.mkdir(parents=True, exist_ok=True)
        settings: dict[str, object] = {"rest-sqs.bind-hostname": "127.0.0.1", "rest-sqs.bind-port": port}
        settings |= {"node-address.host": "127.0.0.1", "node-address.port": port}
        if self.database:
            settings |= {"messages-storage.enabled": "true", "messages-storage.uri": f"jdbc:h2:{scratch.resolve()}/messages"}
        command = ["java", *(f"-D{name}={value}" for name, value in settings.items())]
        return Process([*command, "-cp", f"{elasticmq()}/*", "org.elasticmq.server.Main"], port, log_of(scratch))


@dataclass(frozen=True)
class GoAws(SqsPeer):
    def start(self, scratch: Path) -> Process:
        port = free_port()
        scratch.mkdir(parents=True, exist_ok=True)
        settings = scratch / "goaws.yaml"
        settings.write_text(f'Local:\n  Host: 127.0.0.1\n  Port: "{port}"\n')
        return Process([str(goaws()), str(settings)], port, log_of(scratch))


@dataclass(frozen=True)
class Fauxqs(SqsPeer):
    def start(self, scratch: Path) -> Process:
        port = free_port()
        scratch.mkdir(parents=True, exist_ok=True)
        # Its own command listens on all interfaces.
        script = "import {buildApp} from 'fauxqs';"
        script += f"await buildApp({{logger: false}}).listen({{host: '127.0.0.1', port: {port}}})"
        node = Path(install(SETUP / "node.sh", "22")) / "node"
        return Process([str(node), "--input-type=module", "--eval", script], port, log_of(scratch), cwd=fauxqs())


ALL = (
    ElasticMq("elasticmq", "memory, no signature"),
    ElasticMq("h2-elasticmq", "H2 file without fsync, no signature", database=True),
    GoAws("goaws", "memory, no signature", protocol="sqs-query"),
    Fauxqs("fauxqs", "memory, no signature"),
)


def install(*command: str | Path, cwd: Path = SOURCES, env: dict[str, str] | None = None) -> str:
    """Returns the output. A failure is a `RuntimeError`, so that the run continues with the other servers."""
    try:
        return subprocess.check_output(command, cwd=cwd, env=env, text=True, timeout=INSTALL_SECONDS_MAX).strip()
    except subprocess.SubprocessError as error:
        raise RuntimeError(f"cannot install it: {error}") from error


def elasticmq() -> Path:
    """The folder of its jars, fetched once for each version."""
    folder = PEERS / f"elasticmq-{ELASTICMQ_VERSION}"
    if not (folder / ".complete").exists():
        print(f"bench: fetching ElasticMQ {ELASTICMQ_VERSION} with Maven", file=sys.stderr)
        install(SETUP / "packages.sh", "java")
        shutil.rmtree(folder, ignore_errors=True)
        flags = (f"-Delasticmq.version={ELASTICMQ_VERSION}", "-DincludeScope=runtime", f"-DoutputDirectory={folder}")
        install("mvn", "--quiet", "--batch-mode", "dependency:copy-dependencies", *flags)
        (folder / ".complete").touch()
    return folder


def goaws() -> Path:
    """The binary. Go compiles it again only after a change."""
    binary = PEERS / "goaws"
    env = {**os.environ, "PATH": f"{install(SETUP / 'go.sh', '1.26')}:{os.environ['PATH']}", "GOFLAGS": "-mod=readonly"}
    env |= {"GOMODCACHE": str(CACHE / "go/modules"), "GOCACHE": str(CACHE / "go/build")}
    install("go", "build", "-buildvcs=false", "-o", binary, ".", cwd=SOURCES / "goaws", env=env)
    return binary


def fauxqs() -> Path:
    """A folder in which Node.js finds the package, installed once for each version."""
    folder = PEERS / f"fauxqs-{FAUXQS_VERSION}"
    if not (folder / ".complete").exists():
        print(f"bench: installing fauxqs {FAUXQS_VERSION} from npm", file=sys.stderr)
        folder.mkdir(parents=True, exist_ok=True)
        flags = ("--no-audit", "--no-fund", "--silent", "--ignore-scripts", "--prefix", str(folder))
        install("npm", "install", *flags, f"fauxqs@{FAUXQS_VERSION}", cwd=folder)
        (folder / ".complete").touch()
    return folder
