"""One broker of Kafka with its tiered storage in a directory. The plug-in is that of Kafka's own quick start."""

from __future__ import annotations

import contextlib
import functools
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from bench.comparison.processes import Process, free_port
from bench.replicated.kafka import BROKER_JVM, LOAD, VERSION, Generator, install, run_tool, settings
from bench.tiered.testbed import MIB, scratch
from harness import kinesis as k

TITLE = f"Kafka {VERSION} and `LocalTieredStorage`"
TOPIC = "bench"
BATCH_BYTES = 512 << 10
TIERED = """
min.insync.replicas=1
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
remote.log.storage.system.enable=true
remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage
remote.log.metadata.manager.listener.name=PLAINTEXT
rlmm.config.remote.log.metadata.topic.replication.factor=1
rlmm.config.remote.log.metadata.topic.min.isr=1
rlmm.config.remote.log.metadata.topic.num.partitions=1
remote.log.manager.task.interval.ms=500
log.retention.check.interval.ms=500
log.initial.task.delay.ms=500
"""
TOPIC_SETTINGS = ("remote.storage.enable=true", "local.retention.ms=1000", f"segment.bytes={128 * MIB}")


def class_path() -> str:
    cache = Path(os.environ.get("ANABRANCH_CACHE", Path.home() / ".cache/anabranch"))
    broker, plug_in = install(cache), cache / f"peers/kafka-storage-{VERSION}-test-fixtures.jar"
    if not plug_in.exists():
        command = ["mvn", "--quiet", "--batch-mode", "--no-transfer-progress", "--file", str(LOAD / "pom.xml"), "dependency:copy"]
        command += [f"-Dartifact=org.apache.kafka:kafka-storage:{VERSION}:jar:test-fixtures"]
        subprocess.run([*command, f"-DoutputDirectory={plug_in.parent}"], check=True, stdout=sys.stderr)
    return f"{broker}:{plug_in}"


def local_bytes(data: Path) -> int | None:
    """`None` while a segment is being deleted."""
    with contextlib.suppress(FileNotFoundError):
        return sum(it.stat().st_size for it in data.glob(f"{TOPIC}-0/*.log"))
    return None


@contextlib.contextmanager
def cold_reader(records: int) -> Iterator[Callable[[], float]]:
    """Yields a read of all records, which returns its MB/s. Joining the consumer group does not count."""
    jars = class_path()
    tool = functools.partial(run_tool, jars)
    with scratch(3 * records * 1_024) as folder:
        port, controller, file = free_port(), free_port(), folder / "server.properties"
        file.write_text(f"{settings(0, port, [controller], folder / 'data')}{TIERED}rsm.config.dir={folder}\n")
        tool("kafka.tools.StorageTool", "format", "-t", "AnabranchBenchmarkAAAA", "-c", file)
        topic = ("--bootstrap-server", f"127.0.0.1:{port}", "--topic", TOPIC)
        broker = ["java", *BROKER_JVM, "-cp", jars, "kafka.Kafka", str(file)]
        with Process(broker, port, folder / "server.log"), contextlib.ExitStack() as running:
            tool("org.apache.kafka.tools.TopicCommand", *topic, "--create", *(f"--config={it}" for it in TOPIC_SETTINGS))
            load = ("--num-records", records, "--record-size=1024", "--throughput=-1")
            tool("org.apache.kafka.tools.ProducerPerformance", *topic, *load, "--command-property", f"batch.size={BATCH_BYTES}")
            k.eventually(lambda: local_bytes(folder / "data") == 0, seconds=600, what="the local trim of Kafka")
            consumer = Generator(jars, Path(__file__).with_name("Reread.java"), folder, running)

            def read() -> float:
                # The fetches are as large as those of `GetRecords`.
                flags = ("--num-records", records, "--fetch-size", 10 * MIB, "--group", k.unique_name("group"))
                lines = consumer.run(*topic, *flags, seconds_max=600)
                report = dict(zip(*(line.split(", ") for line in lines[-2:]), strict=True))
                assert int(report["data.consumed.in.nMsg"]) == records, lines
                return records * 1_024 / float(report["fetch.time.ms"]) / 1e3

            yield read
