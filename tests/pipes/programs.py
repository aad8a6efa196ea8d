"""The programs of the pipes' tests: `anabranch pipe`, a function with AWS's runtime client, and the services behind pipes."""

from __future__ import annotations

import glob
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

import duckdb
import psycopg

from harness.kinesis import eventually
from harness.server import REGION, Server, binary, free_port

TESTS = Path(__file__).parent.parent


def peak_mib(pid: int) -> int:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM:")) // 1024


def stored_files(folder: Path) -> list[Path]:
    """Without the copies that a `Store` keeps for a moment beside a file that it replaces."""
    return [it for it in folder.rglob("*") if ".sgwtmp" not in str(it) and it.is_file()]


class PipeProcess:
    """`anabranch pipe` with its output."""

    def __init__(self, server: Server, log: Path, arguments: tuple[str, ...], env: dict[str, str] | None = None):
        self.server = server
        self.log_path = log
        self.runtime_api = f"127.0.0.1:{free_port()}"
        command = [binary(), "pipe", *arguments, "--endpoint-url", server.endpoint, "--runtime-api", self.runtime_api]
        env = {**os.environ, **(env or {})}
        with log.open("wb") as output:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=env)

    def log(self) -> str:
        return self.log_path.read_text()

    def wait_for(self, text: str, seconds: float = 60) -> None:
        eventually(lambda: text in self.log(), seconds=seconds, what=f"{text!r} in the output of the pipe:\n{self.log()}")

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(30)

    def kill(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()


class Function:
    """A handler for AWS Lambda, run by `awslambdaric` as in the images of AWS."""

    def __init__(self, source: str, runtime_api: str, directory: Path, files: dict[str, str] | None = None):
        directory.mkdir()
        for name, text in {"app.py": source, **(files or {})}.items():
            (directory / name).write_text(text)
        self.directory = directory
        self.environment = {
            **os.environ,
            "AWS_LAMBDA_RUNTIME_API": runtime_api,
            "AWS_LAMBDA_FUNCTION_NAME": "function",
            "AWS_REGION": REGION,
            "LAMBDA_TASK_ROOT": str(directory),
            "SEEN": str(self.seen_path),
        }
        self.start()

    @property
    def seen_path(self) -> Path:
        return self.directory / "seen"

    def start(self) -> None:
        # The handler ends if the pipe does not listen yet. Kubernetes would start it again.
        eventually(self._has_runtime_api, what="the Runtime API listens")
        command = [sys.executable, "-m", "awslambdaric", "app.handler"]
        with (self.directory / "log").open("ab") as log:
            self.process = subprocess.Popen(command, cwd=self.directory, env=self.environment, stdout=log, stderr=log)

    def _has_runtime_api(self) -> bool:
        host, port = self.environment["AWS_LAMBDA_RUNTIME_API"].split(":")
        with socket.socket() as client:
            return client.connect_ex((host, int(port))) == 0

    def seen(self) -> list[str]:
        """The lines that the handler wrote to the file `SEEN`."""
        return self.seen_path.read_text().splitlines() if self.seen_path.exists() else []

    def kill(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()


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
        self.run("initdb", "--pgdata", str(self.directory / "data"), "--username", "postgres", "--auth", "trust")
        self.start()
        return self

    def __exit__(self, kind, error, traceback) -> None:
        self.stop()
        shutil.rmtree(self.directory, ignore_errors=True)


class Alertmanager:
    """Debian's Alertmanager, without receivers."""

    def __init__(self):
        self.url = f"http://127.0.0.1:{free_port()}"

    def alerts(self) -> list[dict]:
        """The labels of all alerts."""
        with urllib.request.urlopen(f"{self.url}/api/v2/alerts") as response:
            return [alert["labels"] for alert in json.load(response)]

    def is_ready(self) -> bool:
        try:
            with urllib.request.urlopen(f"{self.url}/-/ready") as response:
                return response.status == 200
        except OSError:
            return False

    def __enter__(self) -> Alertmanager:
        self.directory = Path(tempfile.mkdtemp(prefix="anabranch-alertmanager-"))
        config = self.directory / "config.yaml"
        config.write_text("route: {receiver: none}\nreceivers: [{name: none}]\n")
        command = ["prometheus-alertmanager", f"--config.file={config}", f"--storage.path={self.directory}"]
        command += [f"--web.listen-address={self.url.removeprefix('http://')}", "--cluster.listen-address="]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        eventually(self.is_ready, what="Alertmanager")
        return self

    def __exit__(self, kind, error, traceback) -> None:
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.directory, ignore_errors=True)


class Store:
    """A server of the S3 API with the bucket `records`, which is a folder as well."""

    def __init__(self):
        self.port = free_port()

    def start(self) -> None:
        program = subprocess.run(
            [TESTS / "../tools/setup/versitygw.sh"], check=True, capture_output=True, text=True
        ).stdout.strip()
        command = [program, "--port", f"127.0.0.1:{self.port}", "--access", "access", "--secret", "secret", "posix"]
        with (self.directory / "log").open("ab") as log:
            self.process = subprocess.Popen([*command, str(self.folder)], stdout=log, stderr=log)
        # A refused connection would become the last error of a pipe.
        eventually(self._listens, what="the store")

    def _listens(self) -> bool:
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", self.port)) == 0

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def query(self, text: str) -> list[tuple]:
        """`FILES` stands for all files of the bucket."""
        files = [str(path) for path in stored_files(self.folder / "records") if "." in path.name]
        return duckdb.sql(text.replace("FILES", str(files))).fetchall() if files else []

    def __enter__(self) -> Store:
        self.directory = Path(tempfile.mkdtemp(prefix="anabranch-store-"))
        self.folder = self.directory / "store"
        (self.folder / "records").mkdir(parents=True)
        self.start()
        return self

    def __exit__(self, kind, error, traceback) -> None:
        self.kill()
        shutil.rmtree(self.directory, ignore_errors=True)


def start_java_server(project: str, log: Path, *arguments: str) -> subprocess.Popen:
    """Runs `Server.java` of a folder with the libraries of its `pom.xml`."""
    folder, classpath = TESTS / "pipes" / project, log.with_suffix(".classpath")
    maven = ["mvn", "--quiet", "--batch-mode", "--no-transfer-progress", "dependency:build-classpath"]
    subprocess.run([*maven, f"-Dmdep.outputFile={classpath}"], cwd=folder, check=True)
    command = ["java", "-Xmx512m", "-cp", classpath.read_text(), str(folder / "Server.java"), *arguments]
    with log.open("wb") as output:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)


class OpenSearch:
    """One node without security, with the libraries from Maven."""

    def __init__(self):
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"

    def request(self, path: str, method: str = "GET", body: dict | None = None) -> dict:
        data = None if body is None else json.dumps(body).encode()
        call = urllib.request.Request(f"{self.url}/{path}", data, {"content-type": "application/json"}, method=method)
        with urllib.request.urlopen(call) as response:
            return json.load(response)

    def is_up(self) -> bool:
        assert self.process.poll() is None, self.log.read_text()[-2000:]
        try:
            return self.request("_cluster/health")["status"] in ("green", "yellow")
        except OSError:
            return False

    def __enter__(self) -> OpenSearch:
        self.directory = Path(tempfile.mkdtemp(prefix="anabranch-opensearch-"))
        (self.directory / "config").mkdir()
        self.log = self.directory / "log"
        self.process = start_java_server("opensearch", self.log, str(self.directory), str(self.port), str(free_port()))
        eventually(self.is_up, seconds=300, what="OpenSearch")
        return self

    def __exit__(self, kind, error, traceback) -> None:
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.directory, ignore_errors=True)


class IcebergCatalog:
    """A REST catalog of Apache Iceberg, with its warehouse in a `Store`. PyIceberg creates the tables and reads them."""

    def __init__(self, store: Store):
        self.store = store
        self.port = free_port()
        self.url = f"http://127.0.0.1:{self.port}"

    def is_ready(self) -> bool:
        assert self.process.poll() is None, self.log.read_text()
        try:
            with urllib.request.urlopen(f"{self.url}/v1/config") as response:
                return response.status == 200
        except OSError:
            return False

    def create(self, table: str, schema, **settings) -> None:
        """`schema` is one of PyIceberg or PyArrow. `table` is in a namespace: `NAMESPACE.TABLE`."""
        self.client.create_namespace_if_not_exists(table.rpartition(".")[0])
        self.client.create_table(table, schema, **settings)

    def rows(self, table: str) -> list[dict]:
        return self.client.load_table(table).scan().to_arrow().to_pylist()

    def __enter__(self) -> IcebergCatalog:
        # It takes seconds to import, and few tests need it.
        from pyiceberg.catalog.rest import RestCatalog

        self.log = self.store.directory / "iceberg.log"
        self.process = start_java_server("iceberg", self.log, str(self.port), f"http://127.0.0.1:{self.store.port}")
        eventually(self.is_ready, seconds=300, what="the Iceberg catalog")
        self.client = RestCatalog("catalog", uri=self.url)
        return self

    def __exit__(self, kind, error, traceback) -> None:
        self.process.kill()
        self.process.wait()


def wait_until_stable(count, seconds: float = 2) -> int:
    """The value of `count()` once it has not changed for some time: what came twice would come now."""
    value, since = count(), time.monotonic()
    while time.monotonic() - since < seconds:
        time.sleep(0.1)
        if (new := count()) != value:
            value, since = new, time.monotonic()
    return value
