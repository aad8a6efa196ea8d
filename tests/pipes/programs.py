"""The programs of the pipes' tests: `anabranch pipe`, a function with AWS's runtime client, and the services behind pipes."""

from __future__ import annotations

import functools
import glob
import json
import os
import shutil
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

import duckdb
import psycopg

from harness.ports import free_port, listens
from harness.process import Process
from harness.server import REGION, Server, binary
from harness.service import Service
from harness.waiting import eventually

TESTS = Path(__file__).parent.parent
#: The optimizing compiler and the concurrent collector cost a JVM more CPU time than they save within a test.
SHORT_LIVED_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


def peak_mib(pid: int) -> int:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM:")) // 1024


def stored_files(folder: Path) -> list[Path]:
    """Without the copies that a `Store` keeps for a moment beside a file that it replaces."""
    return [it for it in folder.rglob("*") if ".sgwtmp" not in str(it) and it.is_file()]


class PipeProcess(Process):
    """`anabranch pipe` with its output."""

    def __init__(self, server: Server, log: Path, arguments: tuple[str, ...], env: dict[str, str] | None = None):
        self.server = server
        self.runtime_api = f"127.0.0.1:{free_port()}"
        command = [binary(), "pipe", *arguments, "--endpoint-url", server.endpoint, "--runtime-api", self.runtime_api]
        super().__init__(command, log, env=env)
        log.write_bytes(b"")
        self.spawn()


def wait_for_runtime_api(address: str) -> None:
    """AWS's runtime clients exit if the API does not listen yet. Kubernetes would start them again."""
    host, port = address.split(":")
    eventually(lambda: listens(int(port), host), what="the Runtime API listens")


class Function(Process):
    """A handler for AWS Lambda, run by `awslambdaric` as in the images of AWS."""

    def __init__(self, source: str, runtime_api: str, directory: Path, files: dict[str, str] | None = None):
        directory.mkdir()
        for name, text in {"app.py": source, **(files or {})}.items():
            (directory / name).write_text(text)
        self.directory = directory
        self.runtime_api = runtime_api
        env = {
            "AWS_LAMBDA_RUNTIME_API": runtime_api,
            "AWS_LAMBDA_FUNCTION_NAME": "function",
            "AWS_REGION": REGION,
            "LAMBDA_TASK_ROOT": str(directory),
            "SEEN": str(self.seen_path),
        }
        super().__init__([sys.executable, "-m", "awslambdaric", "app.handler"], directory / "log", env=env, cwd=directory)
        self.start()

    @property
    def seen_path(self) -> Path:
        return self.directory / "seen"

    def start(self) -> None:
        wait_for_runtime_api(self.runtime_api)
        self.spawn()

    def seen(self) -> list[str]:
        """The complete lines that the handler has written to the file `SEEN`."""
        return self.seen_path.read_text().split("\n")[:-1] if self.seen_path.exists() else []


class Postgres:
    """A server of its own, on a free port."""

    def __init__(self):
        self.port = free_port()
        self.directory = Path(tempfile.mkdtemp(prefix="anabranch-postgres-"))
        self.programs = Path(sorted(glob.glob("/usr/lib/postgresql/*/bin"))[-1])

    @property
    def url(self) -> str:
        return f"postgresql://postgres@127.0.0.1:{self.port}/postgres"

    def run(self, program: str, *arguments: str) -> None:
        """As a user without rights: PostgreSQL refuses to run as root."""
        command = [str(self.programs / program), *arguments]
        if os.geteuid() == 0:
            command = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", *command]
        subprocess.run(command, check=True, cwd="/", stdout=subprocess.DEVNULL, timeout=60)

    def start(self) -> None:
        options = f"-p {self.port} -c listen_addresses=127.0.0.1 -c unix_socket_directories={self.directory} -c fsync=off"
        data, log = self.directory / "data", self.directory / "log"
        self.run("pg_ctl", "--pgdata", str(data), "--log", str(log), "--options", options, "--wait", "start")

    def stop(self) -> None:
        self.run("pg_ctl", "--pgdata", str(self.directory / "data"), "--mode", "immediate", "--wait", "stop")

    def query(self, text: str) -> list[tuple]:
        with psycopg.connect(self.url, autocommit=True) as connection:
            found = connection.execute(text)
            return found.fetchall() if found.description else []

    def __enter__(self) -> Postgres:
        if os.geteuid() == 0:
            shutil.chown(self.directory, "postgres", "postgres")
        self.run("initdb", "--pgdata", str(self.directory / "data"), "--username", "postgres", "--auth", "trust", "--no-sync")
        self.start()
        return self

    def __exit__(self, kind, error, traceback) -> None:
        self.stop()
        shutil.rmtree(self.directory, ignore_errors=True)


class Alertmanager(Service):
    """Debian's Alertmanager, without receivers."""

    ready_path = "/-/ready"

    def __init__(self):
        super().__init__()
        self.url = self.endpoint

    def command(self) -> list[str]:
        config = self.scratch / "config.yaml"
        config.write_text("route: {receiver: none}\nreceivers: [{name: none}]\n")
        command = ["prometheus-alertmanager", f"--config.file={config}", f"--storage.path={self.scratch}"]
        return [*command, f"--web.listen-address=127.0.0.1:{self.port}", "--cluster.listen-address="]

    def alerts(self) -> list[dict]:
        """The labels of all alerts."""
        with urllib.request.urlopen(f"{self.url}/api/v2/alerts") as response:
            return [alert["labels"] for alert in json.load(response)]


class Store(Service):
    """A server of the S3 API with the bucket `records`, which is a folder as well."""

    def __init__(self):
        super().__init__()
        self.folder = self.scratch / "store"
        (self.folder / "records").mkdir(parents=True)

    def command(self) -> list[str]:
        program = subprocess.check_output([TESTS / "../tools/setup/versitygw.sh"], text=True).strip()
        return [
            program,
            "--port",
            f"127.0.0.1:{self.port}",
            "--access",
            "access",
            "--secret",
            "secret",
            "posix",
            str(self.folder),
        ]

    def query(self, text: str) -> list[tuple]:
        """`FILES` stands for all files of the bucket."""
        files = [str(path) for path in stored_files(self.folder / "records") if "." in path.name]
        return duckdb.sql(text.replace("FILES", str(files))).fetchall() if files else []


def java_command(source: Path, scratch: Path, project: Path | None = None) -> list[str]:
    """Runs a source file with the libraries of the `pom.xml` in `project`, or else beside it."""
    classpath = scratch / "classpath"
    maven = ["mvn", "--quiet", "--batch-mode", "--no-transfer-progress", "dependency:build-classpath"]
    env = {**os.environ, "MAVEN_OPTS": " ".join(SHORT_LIVED_JVM)}
    subprocess.run([*maven, f"-Dmdep.outputFile={classpath}"], cwd=project or source.parent, env=env, check=True)
    return ["java", *SHORT_LIVED_JVM, "-Xmx512m", "-cp", classpath.read_text(), str(source)]


class JavaService(Service):
    """Runs `Server.java` of a folder."""

    ready_seconds = 300.0

    def java(self, project: str, *arguments: str) -> list[str]:
        return [*java_command(TESTS / "pipes" / project / "Server.java", self.scratch), *arguments]


class OpenSearch(JavaService):
    """One node without security."""

    ready_path = "/_cluster/health?wait_for_status=yellow&timeout=1s"

    def __init__(self):
        super().__init__()
        self.url = self.endpoint
        (self.scratch / "config").mkdir()

    def command(self) -> list[str]:
        return self.java("opensearch", str(self.scratch), str(self.port), str(free_port()))

    def request(self, path: str, method: str = "GET", body: dict | None = None) -> dict:
        data = None if body is None else json.dumps(body).encode()
        call = urllib.request.Request(f"{self.url}/{path}", data, {"content-type": "application/json"}, method=method)
        with urllib.request.urlopen(call) as response:
            return json.load(response)


class IcebergCatalog(JavaService):
    """A REST catalog of Apache Iceberg, with its warehouse in a `Store`. PyIceberg creates the tables and reads them."""

    ready_path = "/v1/config"

    def __init__(self, store: Store):
        super().__init__()
        self.store = store
        self.url = self.endpoint

    def command(self) -> list[str]:
        return self.java("iceberg", str(self.port), self.store.endpoint)

    @functools.cached_property
    def client(self):
        # It takes seconds to import, and few tests need it.
        from pyiceberg.catalog.rest import RestCatalog

        return RestCatalog("catalog", uri=self.url)

    def create(self, table: str, schema, **settings) -> None:
        """`schema` is one of PyIceberg or PyArrow. `table` is in a namespace: `NAMESPACE.TABLE`."""
        self.client.create_namespace_if_not_exists(table.rpartition(".")[0])
        self.client.create_table(table, schema, **settings)

    def rows(self, table: str) -> list[dict]:
        return self.client.load_table(table).scan().to_arrow().to_pylist()
