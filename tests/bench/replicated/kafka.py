"""Three servers of Kafka on loopback, from the jars that their registry has: with an fsync for each batch, and without."""

from __future__ import annotations

import contextlib
import functools
import itertools
import json
import re
import shutil
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench.comparison.processes import Process, free_port
from bench.comparison.runs import ONLY, median, p99, take_turns, troubles
from bench.replicated.usage import Usage, told
from bench.replicated.work import BACKLOG_RECORDS, BATCH, GROUPS, MANY, ONE, PACE, PACED, RECORD_BYTES, SATURATED, Figure, Plan

LOAD = Path(__file__).resolve().parent / "load-kafka"
VERSION = re.search(r"<kafka.version>(.*)</kafka.version>", (LOAD / "pom.xml").read_text()).group(1)
TITLE = f"Kafka {VERSION}, 3 brokers, `acks=all`, `flush.messages=1`, batches of 512 KiB"
BATCH_BYTES = 512 << 10
TOPIC = "bench"
#: As its own scripts start it, but for half the memory: three share this machine.
SERVER_MEMORY = "-Xmx512m"
#: Longer than the others': its compiler works while it runs.
WARM_UP_SECONDS = 5
#: Of new servers and a new client, before the first measurement with many partitions.
FIRST_WARM_UP_SECONDS = 20
#: Of a run that follows another one of the same load.
NEXT_WARM_UP_SECONDS = 2
#: The rows that Kafka has too, and their loads in `Keyed.java`. Of two values of `linger.ms`, the one with the lower p99 counts.
ROWS = {
    "shards": ("batches",),
    "paced": (f"paced {PACE} 5",),
    "fan-out": (f"fan-out {PACE} 5", f"fan-out {PACE} 0"),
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
    voters = ",".join(f"{voter}@127.0.0.1:{controller}" for voter, controller in enumerate(controllers))
    return f"""
process.roles=broker,controller
node.id={number}
controller.quorum.voters={voters}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controllers[number]}
controller.listener.names=CONTROLLER
inter.broker.listener.name=PLAINTEXT
log.dirs={data}
min.insync.replicas=2
auto.create.topics.enable=false
offsets.topic.num.partitions=1
log.segment.delete.delay.ms=0
"""


class Servers:
    """Three of them, for as long as the stack is open."""

    def __init__(self, class_path: str, scratch: Path, running: contextlib.ExitStack):
        self._java = ["java", "-cp", class_path]
        ports, controllers = [free_port() for _ in range(3)], [free_port() for _ in range(3)]

        def start(number: int) -> Process:
            folder = scratch / f"kafka-{number}"
            folder.mkdir(parents=True)
            (folder / "server.properties").write_text(settings(number, ports[number], controllers, folder / "data"))
            self.run("kafka.tools.StorageTool", "format", "-t", "AnabranchBenchmarkAAAA", "-c", folder / "server.properties")
            command = ["java", SERVER_MEMORY, "-cp", class_path, "kafka.Kafka", str(folder / "server.properties")]
            return running.enter_context(Process(command, controllers[number], folder / "server.log"))

        with ThreadPoolExecutor(3) as pool:
            self.pids = {f"broker-{number}": server.pid for number, server in enumerate(pool.map(start, range(3)))}
        self.addresses = ",".join(f"127.0.0.1:{port}" for port in ports)

    def run(self, main: str | Path, *arguments: object, timeout: int = 120) -> str:
        command = [*self._java, str(main), *map(str, arguments)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=timeout)
        if done.returncode != 0:
            raise RuntimeError(f"{main}: {done.stdout[-2000:]}{done.stderr[-2000:]}")
        return done.stdout

    def make_topic(self) -> None:
        arguments = ["--bootstrap-server", self.addresses, "--create", "--topic", TOPIC, "--partitions", GROUPS]
        arguments += ["--replication-factor", 3, "--config", "flush.messages=1", "--config", "min.insync.replicas=2"]
        self.run("org.apache.kafka.tools.TopicCommand", *arguments)

    def perform(self, rate: int, seconds: int, expected_rate: int) -> Figure:
        """By Kafka's own measure: one client, which fills batches and waits five milliseconds for more records."""
        count = expected_rate * (WARM_UP_SECONDS + seconds)
        arguments = ["--topic", TOPIC, "--num-records", count, "--record-size", RECORD_BYTES, "--throughput", rate]
        arguments += ["--warmup-records", expected_rate * WARM_UP_SECONDS, "--bootstrap-server", self.addresses]
        arguments += ["--command-property", "acks=all", f"batch.size={BATCH_BYTES}"]
        last = self.run("org.apache.kafka.tools.ProducerPerformance", *arguments).strip().splitlines()[-1]
        number = r"([0-9.]+)"
        rate_found = re.search(number + " records/sec", last)
        quantiles = re.search(number + " ms 50th, .*?" + number + " ms 99th", last)
        return Figure(float(rate_found[1]), float(quantiles[1]), float(quantiles[2]))

    def at_a_time(self, callers: int, seconds: int) -> Figure:
        arguments = [self.addresses, TOPIC, callers, RECORD_BYTES, WARM_UP_SECONDS, seconds]
        return Figure.of(json.loads(self.run(LOAD / "AtATime.java", *arguments).strip().splitlines()[-1]))


def measure(cache: Path, scratch: Path, seconds: int) -> dict[str, Figure]:
    class_path = install(cache)
    found = {}
    with contextlib.ExitStack() as running:
        servers = Servers(class_path, scratch, running)
        servers.make_topic()
        measurements = {
            SATURATED: lambda: servers.perform(-1, seconds, 50_000),
            PACED: lambda: servers.perform(PACE, seconds, PACE),
            ONE: lambda: servers.at_a_time(1, seconds),
            MANY: lambda: servers.at_a_time(32, seconds),
        }
        for name, work in measurements.items():
            found[name] = work()
            print(f"bench: Kafka, {name}: {found[name]}", file=sys.stderr)
    return found


class Client:
    """Measures without fsync, which is Kafka's default. One process runs all loads, so that its code is compiled only once."""

    def __init__(self, cache: Path, scratch: Path) -> None:
        self._cache = cache
        self._scratch = scratch
        self._running = contextlib.ExitStack()
        self._process: subprocess.Popen[str] | None = None
        self._pids: dict[str, int] = {}

    def close(self) -> None:
        self._running.close()

    def measure(self, row: str, partitions: int, plan: Plan) -> dict:
        warm_ups = itertools.chain(
            [WARM_UP_SECONDS if self._process else FIRST_WARM_UP_SECONDS], itertools.repeat(NEXT_WARM_UP_SECONDS)
        )

        def run(load: str) -> dict:
            return self._run(load, partitions, next(warm_ups), plan.seconds)

        found = take_turns({load: functools.partial(run, load) for load in ROWS[row]}, plan.repetitions)
        return {ONLY: min(found.values(), key=lambda reports: (bool(troubles(reports)), median(reports, p99)))}

    def _start(self) -> subprocess.Popen[str]:
        class_path = install(self._cache)
        servers = Servers(class_path, self._scratch, self._running)
        command = ["java", "-cp", class_path, str(LOAD / "Keyed.java"), servers.addresses, str(RECORD_BYTES), str(BATCH)]
        log = self._running.enter_context((self._scratch / "client.log").open("w"))
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        self._running.callback(process.wait)
        self._running.callback(process.kill)
        self._pids = servers.pids | {"client": process.pid}
        return process

    def _run(self, load: str, partitions: int, warm_up: int, seconds: int) -> dict:
        process = self._process = self._process or self._start()
        deadline = threading.Timer(seconds + 180, process.kill)
        deadline.start()
        try:
            with Usage(self._pids) as usage:
                print(partitions, warm_up, seconds, load, file=process.stdin, flush=True)
                line = next((line for line in process.stdout if line.startswith("{")), None)
        finally:
            deadline.cancel()
        if line is None:
            log = (self._scratch / "client.log").read_text()[-2000:]
            raise RuntimeError(f"the client of Kafka ended\n{log}")
        return told(json.loads(line) | {"load": load, "processes": usage.of_last(seconds)})
