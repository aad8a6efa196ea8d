"""Three servers of Kafka on loopback, from the jars that their registry has: with an fsync for each batch, and without."""

from __future__ import annotations

import contextlib
import functools
import json
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench.comparison.processes import Process, free_port
from bench.comparison.runs import ONLY, median, p99, rate
from bench.comparison.warm_up import Timing, WarmLoad
from bench.replicated.usage import Usage, repeat, told
from bench.replicated.work import (
    BACKLOG_RECORDS,
    BATCH,
    GROUPS,
    MANY,
    ONE,
    PACE,
    PACED,
    RECORD_BYTES,
    SATURATED,
    Figure,
    Plan,
    steady_rate,
)

LOAD = Path(__file__).resolve().parent / "load-kafka"
VERSION = re.search(r"<kafka.version>(.*)</kafka.version>", (LOAD / "pom.xml").read_text()).group(1)
TITLE = f"Kafka {VERSION}, 3 brokers, `acks=all`, `flush.messages=1`"
#: As kafka-run-class.sh and kafka-server-start.sh start a broker.
BROKER_JVM = (
    "-Xmx1G",
    "-Xms1G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:MaxInlineLevel=15",
)
THREE_JVMS = (("java", *BROKER_JVM),) * 3
FSYNC = "log.flush.interval.messages=1\n"
#: A run replaces a topic with more records, which take 4.5 GB with their replicas. Otherwise it could fill the disk.
TOPIC_RECORDS_MAX = 1_500_000
#: Of a key that lasts for one measurement.
KEY_PASSWORD = "benchmark"
#: The loads in `Keyed.java` for the row with fsync.
WORK = {SATURATED: "batches", PACED: f"paced {PACE} 5", ONE: "singles 1", MANY: "singles 32"}
#: The other rows of Kafka, and their loads in `Keyed.java`. Of two values of `linger.ms`, the one with the lower p99 counts.
ROWS = {
    "paced": ("paced {rate} 5", "paced {rate} 0"),
    "fan-out": ("fan-out {rate} 5", "fan-out {rate} 0"),
    "backlog": (f"backlog {BACKLOG_RECORDS}",),
}


def install(cache: Path) -> str:
    """The class path, fetched once for each version."""
    folder = cache / "peers" / f"kafka-{VERSION}"
    if not (folder / ".complete").exists():
        subprocess.run([LOAD.parents[3] / "tools" / "setup" / "packages.sh", "java"], check=True)
        print(f"bench: fetching Kafka {VERSION} with Maven (a minute, once)", file=sys.stderr)
        shutil.rmtree(folder, ignore_errors=True)
        command = ["mvn", "--quiet", "--batch-mode", "--no-transfer-progress", "--file", str(LOAD / "pom.xml")]
        command += ["dependency:copy-dependencies", "-DincludeScope=runtime", f"-DoutputDirectory={folder}"]
        subprocess.run(command, check=True, stdout=sys.stderr)
        (folder / ".complete").touch()
    return f"{folder}/*"


def settings(number: int, port: int, controllers: list[int], data: Path) -> str:
    """The kernel sizes the socket buffers. With Kafka's fixed sizes, calls stall for 200 ms and leave cores idle."""
    voters = ",".join(f"{voter}@127.0.0.1:{controller}" for voter, controller in enumerate(controllers))
    return f"""
process.roles=broker,controller
node.id={number}
controller.quorum.voters={voters}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controllers[number]}
controller.listener.names=CONTROLLER
inter.broker.listener.name=PLAINTEXT
log.dirs={data}
min.insync.replicas={len(controllers) // 2 + 1}
auto.create.topics.enable=false
offsets.topic.num.partitions=1
log.segment.delete.delay.ms=0
socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
replica.socket.receive.buffer.bytes=-1
"""


def create_key(folder: Path) -> Path:
    """One self-signed certificate, which all brokers present and trust."""
    path = folder / "brokers.p12"
    command = ["keytool", "-genkeypair", "-keyalg", "RSA", "-dname", "CN=broker", "-ext", "SAN=ip:127.0.0.1"]
    subprocess.run([*command, "-keystore", str(path), "-storepass", KEY_PASSWORD], check=True, capture_output=True, timeout=60)
    return path


def tls_settings(port: int, controller: int, key: Path) -> str:
    """Brokers replicate over mutual TLS, as Strimzi runs them. Clients have none, like ours. These lines replace earlier ones."""
    return f"""
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller},REPLICATION://127.0.0.1:{free_port()}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,REPLICATION:SSL
inter.broker.listener.name=REPLICATION
ssl.client.auth=required
ssl.keystore.location={key}
ssl.keystore.password={KEY_PASSWORD}
ssl.truststore.location={key}
ssl.truststore.password={KEY_PASSWORD}
"""


class Servers:
    """A broker for each command in `jvms`, for as long as the stack is open."""

    def __init__(
        self,
        class_path: str,
        scratch: Path,
        running: contextlib.ExitStack,
        more_settings: str,
        jvms: Sequence[Sequence[str]] = THREE_JVMS,
        key: Path | None = None,
    ):
        ports, controllers = [free_port() for _ in jvms], [free_port() for _ in jvms]

        def start(number: int) -> Process:
            folder = scratch / f"kafka-{number}"
            folder.mkdir(parents=True)
            tls = tls_settings(ports[number], controllers[number], key) if key else ""
            (folder / "server.properties").write_text(
                settings(number, ports[number], controllers, folder / "data") + tls + more_settings
            )
            run_tool(
                class_path,
                "kafka.tools.StorageTool",
                "format",
                "-t",
                "AnabranchBenchmarkAAAA",
                "-c",
                folder / "server.properties",
            )
            command = [*jvms[number], "-cp", class_path, "kafka.Kafka", str(folder / "server.properties")]
            return running.enter_context(Process(command, controllers[number], folder / "server.log"))

        with ThreadPoolExecutor(3) as pool:
            self.pids = {f"broker-{number}": server.pid for number, server in enumerate(pool.map(start, range(len(jvms))))}
        self.addresses = ",".join(f"127.0.0.1:{port}" for port in ports)


def run_tool(class_path: str, main: str, *arguments: object) -> None:
    done = subprocess.run(["java", "-cp", class_path, main, *map(str, arguments)], capture_output=True, text=True, timeout=600)
    if done.returncode != 0:
        raise RuntimeError(f"{main}: {done.stdout[-2000:]}{done.stderr[-2000:]}")


class Generator:
    """A Java program that makes one run for each line of its input, and then prints `done`. So its JVM stays warm."""

    def __init__(self, class_path: str, source: Path, scratch: Path, running: contextlib.ExitStack, *arguments: object) -> None:
        subprocess.run(["javac", "-proc:none", "-cp", class_path, "-d", scratch / "classes", source], check=True, timeout=300)
        command = ["java", "-cp", f"{scratch / 'classes'}:{class_path}", source.stem, *map(str, arguments)]
        self._log = scratch / "client.log"
        with self._log.open("w") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        running.callback(self.process.wait)
        running.callback(self.process.kill)

    def run(self, *words: object, seconds_max: int) -> list[str]:
        """Returns the lines that the run has printed."""
        deadline = threading.Timer(seconds_max, self.process.kill)
        deadline.start()
        try:
            print(*words, file=self.process.stdin, flush=True)
            lines = []
            for line in self.process.stdout:
                if line == "done\n":
                    return lines
                lines.append(line.strip())
        finally:
            deadline.cancel()
        raise RuntimeError(f"the client of Kafka ended\n{self._log.read_text()[-2000:]}")


def measure(cache: Path, scratch: Path, seconds: int) -> dict[str, Figure]:
    with contextlib.closing(Client(cache, scratch, FSYNC)) as client:
        loads = {name: WarmLoad(functools.partial(client.run, load, GROUPS), seconds) for name, load in WORK.items()}
        return {name: Figure.of(told(load())) for name, load in loads.items()}


class Client:
    """Three brokers and one generator, which start with the first run and serve all loads."""

    def __init__(self, cache: Path, scratch: Path, more_settings: str = "", *, has_tls: bool = False) -> None:
        self._cache = cache
        self._scratch = scratch
        self._more_settings = more_settings
        self._has_tls = has_tls
        self._running = contextlib.ExitStack()
        self._generator: Generator | None = None
        self._pids: dict[str, int] = {}
        self._topic_number = 0
        self._topic_records = 0.0

    def close(self) -> None:
        self._running.close()

    @property
    def broker_pids(self) -> list[int]:
        """Empty until the first run."""
        return [pid for name, pid in self._pids.items() if name != "client"]

    def replace_topic(self) -> None:
        """The next run of puts deletes the topic, and creates an empty one."""
        self._topic_number += 1
        self._topic_records = 0

    def measure(self, row: str, partitions: int, plan: Plan) -> dict:
        loads = [load.format(rate=steady_rate(partitions)) for load in ROWS[row]]
        found = repeat({load: functools.partial(self.run, load, partitions) for load in loads}, plan)
        sound = [reports for reports in found.values() if all(rate(it) and not it["errors"] for it in reports)]
        return {ONLY: min(sound or found.values(), key=lambda reports: median(reports, p99))}

    def run(self, load: str, partitions: int, timing: Timing) -> dict:
        self._generator = self._generator or self._start()
        if self._topic_records > TOPIC_RECORDS_MAX:
            self.replace_topic()
        is_backlog = load in ROWS["backlog"]
        topic = f"backlog-{partitions}" if is_backlog else f"keyed-{partitions}-{self._topic_number}"
        with Usage(self._pids) as usage:
            words = (topic, partitions, timing.lead_seconds, timing.seconds, load)
            lines = self._generator.run(*words, seconds_max=timing.seconds + 180)
        report = json.loads(next(line for line in lines if line.startswith("{")))
        if not is_backlog:
            self._topic_records += rate(report) * (timing.lead_seconds + timing.seconds)
        return report | {"load": load, "processes": usage.of_last(timing.seconds)}

    def _start(self) -> Generator:
        class_path = install(self._cache)
        key = create_key(self._scratch) if self._has_tls else None
        servers = Servers(class_path, self._scratch, self._running, self._more_settings, key=key)
        arguments = (servers.addresses, RECORD_BYTES, BATCH)
        generator = Generator(class_path, LOAD / "Keyed.java", self._scratch, self._running, *arguments)
        self._pids = servers.pids | {"client": generator.process.pid}
        return generator
