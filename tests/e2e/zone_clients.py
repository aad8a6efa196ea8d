"""The applications of one zone: producers and a KCL application that run on a node, and so use that node's way to the Service."""

from __future__ import annotations

import contextlib
import enum
import itertools
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from botocore.config import Config

from cluster import network
from cluster.state import Node
from e2e.chaos import kcl_contradictions, key_of
from e2e.installation import Installation
from e2e.put_log import PutLog, PutTimer
from e2e.reader import Reader
from harness.history import History, Put, check, lost
from harness.waiting import eventually
from upgrade.consumer import Consumer

#: The strictest of the common defaults of the SDKs. No proxy of the machine is reachable from a node.
STRICT = Config(connect_timeout=2, read_timeout=12, retries={"mode": "standard", "total_max_attempts": 3}, proxies={})
PRODUCERS_OF_A_KIND = 2
PAUSE_SECONDS = 0.5
SMALL_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


class Connection(enum.Enum):
    #: The producer opens a connection for each put.
    NEW = "new"
    KEPT = "kept"


class ZoneClients:
    """Each zone has its own stream, because the KCL application takes its name from the stream."""

    def __init__(self, installation: Installation, node: Node, log: PutLog, folder: Path) -> None:
        self.node = node
        self.stream = stream_of(node.zone)
        #: How each producer connects, by its name in the log.
        self.producers = {f"{node.zone}/{kind.value}-{it}": kind for kind in Connection for it in range(PRODUCERS_OF_A_KIND)}
        self._installation = installation
        self._log = log
        self._history = History()
        self._namespace = network.node_namespace(installation.cluster.state, node)
        java = network.inside(self._namespace, "java", *SMALL_JVM)
        self._consumer = Consumer(installation, self.stream, folder, heap="192m", java=java)

    def consuming(self) -> contextlib.AbstractContextManager[Consumer]:
        return self._consumer

    @contextlib.contextmanager
    def producing(self) -> Iterator[None]:
        stop = threading.Event()
        threads = [threading.Thread(target=self._produce, args=(self.client(), it, stop), daemon=True) for it in self.producers]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            stop.set()
            # The timeouts of the SDK bound this wait.
            for thread in threads:
                thread.join()

    def client(self):
        """For a thread that calls `enter` first."""
        return self._installation.client("kinesis", config=STRICT)

    def enter(self) -> None:
        network.move_thread(self._namespace)

    def until_the_kcl_reads(self, seconds: float) -> None:
        def reads() -> list[int]:
            assert self._consumer.process.poll() is None, f"the KCL of {self.node.zone} has ended:\n{self._details()}"
            return self._consumer.numbers()

        eventually(reads, seconds=seconds, what=f"the KCL of {self.node.zone} reads", pause=1, details=self._details)

    def contradictions(self, seconds: float) -> list[str]:
        """After the last put: what the KCL got, and what a reader finds in the stream."""
        reader = Reader("reader", self._installation.kinesis(), self.stream, self._history)
        eventually(reader.poll, what=f"the reader is at the end of {self.stream}")
        found = check(self._history)[:10] + [f"{put} is lost" for put in lost(self._history)[:10]]
        return [f"{self.stream}: {it}" for it in found + kcl_contradictions(self._consumer, self._history, seconds)]

    def _details(self) -> str:
        errors = [put.error for put in list(self._log.puts) if put.error and put.producer in self.producers]
        puts = f"{len(self._history.puts)} puts succeeded, and the last errors are {errors[-3:]}"
        return f"{puts}\n{self._consumer.log.read_text()[-4000:]}"

    def _produce(self, kinesis, producer: str, stop: threading.Event) -> None:
        self.enter()
        timer = PutTimer(self._log, producer, kinesis)
        for count in itertools.count():
            if stop.wait(PAUSE_SECONDS):
                return
            data = f"{producer}:{count}"
            began = time.monotonic()
            # The log has the error.
            with contextlib.suppress(Exception), timer.put():
                answer = kinesis.put_record(StreamName=self.stream, PartitionKey=key_of(data), Data=data)
                self._history.put(Put(answer["ShardId"], int(answer["SequenceNumber"]), data, began, time.monotonic()))
            if self.producers[producer] is Connection.NEW:
                kinesis.close()


def stream_of(zone: str) -> str:
    return f"orders-{zone}"
