"""Everything that may go wrong, in an order that a seed decides, under an SDK's load, and a judge at the end: `make chaos`.

`test_chaos.py` does one round of each fault, this as many as it is told to. A stream with three copies of each record on
three nodes; producers and readers note when each call began and ended; `harness/history.py` judges. With many shards, the
producers put batches, so that all shards are busy during each fault. With few, a KCL application reads too, and its lease
table is on the same three pods. Each node is a zone, so a gateway reads from the replica on its node, which is mostly a follower.
The report has the puts that were connected to a lost node apart from the others: `put_log.py` says why.
"""

from __future__ import annotations

import argparse
import collections
import contextlib
import json
import os
import random
import secrets
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from cluster.lifecycle import KUBELET_SECONDS
from e2e.chaos_partial import PartialFaults
from e2e.gateway_load import create_table
from e2e.installation import Installation, process_of
from e2e.node_loss import node_of, node_to_lose, operators_node, shard_names
from e2e.put_log import PutLog, PutTimer, slowest_seconds, summary
from e2e.reader import LARGE_RECORD_BYTES, Reader
from e2e.three_pods import ThreePods, three_pods
from harness.cluster import Cluster
from harness.conditions import ReadyWatch, disagreements
from harness.history import History, Put, check, lost, staleness
from harness.waiting import eventually
from upgrade.consumer import Consumer

#: Between two faults: what is broken is whole again before the next.
PAUSE_SECONDS = 3
FEW_SHARDS = 2
#: Twice the time within which a handover completes.
NODE_OFF_SECONDS = 10
#: With many shards: the records of a call and the pause after it. Four producers put about 1,000 records a second.
BATCH_RECORDS = 100
BATCH_PAUSE_SECONDS = 0.3
#: An SDK does not repeat the failed records of a batch. The producers do, as often as boto3 repeats a call.
BATCH_ATTEMPTS = 5
#: With few shards: the partition keys of a producer, and which of its records are large. The numbers have no common factor.
KEYS = 16
LARGE_EVERY = 5
#: For a reader to reach the end of the stream, after the last put.
CATCH_UP_SECONDS = 600


@dataclass(frozen=True)
class Stream:
    shards: int

    @property
    def is_wide(self) -> bool:
        return self.shards > FEW_SHARDS

    @property
    def name(self) -> str:
        return "chaos-wide" if self.is_wide else "chaos"


def key_of(data: str) -> str:
    producer, count = data.split(":")
    return f"k{producer}-{int(count) % KEYS}"


class Clients:
    """Producers and readers that go on whatever happens, and note what they see."""

    def __init__(self, installation: Installation, stream: Stream, producers: int = 4, readers: int = 2) -> None:
        self._stream = stream.name
        self.history = History()
        self.failures: list[str] = []
        #: Successful and failed puts.
        self.log = PutLog()
        #: The name of the latest fault.
        self.fault = "none"
        self._no_more_puts = threading.Event()
        self._read_to_the_end = threading.Event()
        # A client is made before the first fault, because that needs the API server.
        produce = self._produce_batches if stream.is_wide else self._produce
        self._producers = [threading.Thread(target=produce, args=(installation.kinesis(), it)) for it in range(producers)]
        self._readers = [
            threading.Thread(target=self._read, args=(installation.kinesis(), f"reader-{it}")) for it in range(readers)
        ]

    def __enter__(self) -> Clients:
        for thread in (*self._producers, *self._readers):
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._no_more_puts.set()
        for thread in self._producers:
            thread.join()
        self._read_to_the_end.set()
        for thread in self._readers:
            thread.join()

    def acknowledgements(self) -> list[list[float]]:
        """Their times, for each producer."""
        return [[put.ended for put in self.history.puts if put.data.startswith(f"{it}:")] for it in range(len(self._producers))]

    def _note_failure(self, call: str, error: Exception) -> None:
        """With the time in UTC, as the logs of the cluster have it."""
        self.failures.append(f"{time.strftime('%H:%M:%S', time.gmtime())} {call}, after the fault '{self.fault}': {error}")

    def _produce(self, kinesis, producer: int) -> None:
        timer = PutTimer(self.log, str(producer), kinesis)
        count = 0
        while not self._no_more_puts.is_set():
            data = f"{producer}:{count}"
            padded = data if count % LARGE_EVERY else data.ljust(LARGE_RECORD_BYTES)
            count += 1
            began = time.monotonic()
            try:
                with timer.put():
                    answer = kinesis.put_record(StreamName=self._stream, PartitionKey=key_of(data), Data=padded)
            except Exception as error:  # noqa: BLE001  an SDK that gave up: the story is about it
                self._note_failure("put", error)
                continue
            ended = time.monotonic()
            self.history.put(Put(answer["ShardId"], int(answer["SequenceNumber"]), data, began, ended))
            time.sleep(0.02)

    def _produce_batches(self, kinesis, producer: int) -> None:
        timer = PutTimer(self.log, str(producer), kinesis)
        count = 0
        while not self._no_more_puts.wait(BATCH_PAUSE_SECONDS):
            batch = [f"{producer}:{number}" for number in range(count, count + BATCH_RECORDS)]
            count += BATCH_RECORDS
            try:
                with timer.put():
                    self._put_batch(kinesis, batch)
            except Exception as error:  # noqa: BLE001
                self._note_failure("put", error)

    def _put_batch(self, kinesis, batch: list[str]) -> None:
        for attempt in range(BATCH_ATTEMPTS):
            began = time.monotonic()
            answer = kinesis.put_records(StreamName=self._stream, Records=[{"PartitionKey": it, "Data": it} for it in batch])
            ended = time.monotonic()
            failed = {}
            for data, result in zip(batch, answer["Records"], strict=True):
                if "ErrorCode" in result:
                    failed[data] = result["ErrorCode"]
                else:
                    self.history.put(Put(result["ShardId"], int(result["SequenceNumber"]), data, began, ended))
            if not failed:
                return
            batch = list(failed)
            time.sleep(0.05 * 2**attempt)
        raise RuntimeError(f"{len(failed)} records failed {BATCH_ATTEMPTS} times: {sorted(set(failed.values()))}")

    def _read(self, kinesis, name: str) -> None:
        reader = Reader(name, kinesis, self._stream, self.history)

        def poll() -> bool:
            try:
                return reader.poll()
            except Exception as error:  # noqa: BLE001
                self._note_failure("read", error)
                time.sleep(0.2)
                return False

        while not self._read_to_the_end.wait(0.1):
            poll()
        try:
            eventually(poll, seconds=CATCH_UP_SECONDS, what=f"{name} is at the end")
        except AssertionError as error:
            self._note_failure("read", error)


class Faults:
    def __init__(self, site: ThreePods, stream: Stream, chance: random.Random, log: PutLog) -> None:
        self.site = site
        self.log = log
        self.stream = stream
        self.installation = site.installation
        self.chance = chance
        self.kubectl = site.installation.kubectl

    def all(self) -> dict[str, Callable[[], None]]:
        return {
            "a process is killed": self.kill,
            "a process stands still for three seconds": self.freeze,
            "a pod is deleted in order": self.delete,
            "a node is cut off for four seconds": self.partition,
            "a disk is lost": self.lose_disk,
            "the API server is away for five seconds": self.stop_api,
            "the operator is killed": self.kill_operator,
            "the pods are restarted one by one": self.restart,
            "the operator's node is turned off during a reshard": self.lose_operators_node_in_reshard,
            "shards are split and merged while a node is off": self.reshard_without_a_node,
        }

    def is_whole(self) -> bool:
        """Whether the three pods are ready, and every shard has three voters, also that of the lease table."""
        # The `Shard` objects of a wide stream follow later, and listing them keeps the API server busy.
        if self.stream.is_wide and self.installation.condition(self.stream.name, "Degraded").get("status") != "False":
            return False
        shards = self.installation.get("shards")["items"]
        alive = [it for it in shards if it["status"].get("phase") not in ("Closed", "Expired")]
        readiness = "jsonpath={.items[*].status.containerStatuses[*].ready}"
        ready = self.kubectl("get", "pods", *self.site.pods, "--output", readiness)
        return ready.split() == ["true"] * 3 and all(len(it["status"].get("voters", [])) == 3 for it in alive)

    def until_whole(self) -> None:
        def whole() -> bool:
            try:
                return self.is_whole()
            except RuntimeError:
                return False

        self.installation.until("three copies of everything are there again", whole, 180)
        time.sleep(PAUSE_SECONDS)

    def _outage(self, node: str) -> contextlib.AbstractContextManager[None]:
        return self.log.outage(self.installation.cluster.state, node)

    def _pod(self) -> str:
        return self.chance.choice(self.site.pods)

    def _pid(self) -> int | None:
        return process_of(self._pod())

    def kill(self) -> None:
        os.kill(self.installation.until("it runs", self._pid), signal.SIGKILL)

    def freeze(self) -> None:
        process = self.installation.until("it runs", self._pid)
        os.kill(process, signal.SIGSTOP)
        time.sleep(3)
        os.kill(process, signal.SIGCONT)

    def delete(self) -> None:
        self.kubectl("delete", "pod", self._pod(), "--wait=true", f"--timeout={KUBELET_SECONDS}s")

    def partition(self) -> None:
        node = self.installation.get("pod", self._pod())["spec"]["nodeName"]
        with self._outage(node):
            self.installation.cluster.partition(node)
            time.sleep(4)
            self.installation.cluster.heal(node)

    def lose_disk(self) -> None:
        # The first pod keeps the disk that can hang.
        pod = self.chance.choice(self.site.pods[1:])
        self.kubectl("delete", "pvc", f"data-{pod}", "--wait=false")
        self.kubectl("delete", "pod", pod, "--grace-period=0", "--force")
        # Two disks of three at once lose records, and until the operator has looked at the new one it is not known for one.
        self.installation.until("it runs", lambda: process_of(pod), KUBELET_SECONDS)
        self.installation.until_the_operator_looked()

    def stop_api(self) -> None:
        self.installation.cluster.stop_api()
        time.sleep(5)
        self.installation.cluster.start_api()

    def kill_operator(self) -> None:
        self.kubectl("delete", "pod", "--selector", "app.kubernetes.io/component=operator", "--grace-period=0", "--force")

    def restart(self) -> None:
        self.kubectl("rollout", "restart", f"statefulset/{self.site.pool}-shards")
        self.installation.until_rolled_out(self.site.pool)

    def lose_operators_node_in_reshard(self) -> None:
        with node_to_lose(self.installation, operators_node(self.installation)) as node, self._outage(node):
            before = shard_names(self.installation, self.stream.name)
            shards = self._scale()
            self.installation.until("the reshard has begun", lambda: shard_names(self.installation, self.stream.name) - before)
            time.sleep(self.chance.uniform(0, 0.3))
            self.installation.cluster.kill_node(node)
            time.sleep(NODE_OFF_SECONDS)
        self._until_shards(shards)

    def reshard_without_a_node(self) -> None:
        nodes = {node_of(self.installation, pod) for pod in self.site.pods} - {operators_node(self.installation)}
        with node_to_lose(self.installation, self.chance.choice(sorted(nodes))) as node, self._outage(node):
            self.installation.cluster.kill_node(node)
            self._until_shards(self._scale())

    def _scale(self) -> int:
        """Asks for another number of shards, and returns it."""
        name, all_shards = self.stream.name, self.stream.shards
        # A split leaves `spec.shards` as it is, and the operator acts only on a change of it.
        found = self.installation.get("datastream", name)
        requested = found["spec"]["shards"]
        if self.stream.is_wide:
            # Merges every pair, or splits every shard again.
            shards = all_shards // 2 if requested == all_shards else all_shards
        else:
            shards = self.chance.choice(sorted({2, 3, 4} - {requested, found["status"]["shards"]["open"]}))
        self.kubectl("scale", f"datastream/{name}", f"--replicas={shards}")
        return shards

    def _until_shards(self, shards: int) -> None:
        self.installation.until(f"{shards} shards", lambda: self.installation.has_shards(self.stream.name, shards), 180)


def installed(cluster: Cluster, stream: Stream) -> contextlib.AbstractContextManager[ThreePods]:
    """The pool's name is unique on the machine, because processes are found by the names of their pods."""
    room = f"pool.shardsPerPod={max(100, 2 * stream.shards)},pool.resources.limits=null"
    return three_pods(cluster, f"chaos-{secrets.token_hex(2)}", "--set", room)


def kcl_contradictions(consumer: Consumer, history: History, seconds: float = CATCH_UP_SECONDS) -> list[str]:
    """After a lost lease or checkpoint, the KCL repeats records. But it skips none, and first gets those of a key in order."""
    keys = {put.number: key_of(put.data) for put in history.puts}
    try:
        eventually(lambda: keys.keys() <= set(consumer.numbers()), seconds=seconds, pause=2)
    except AssertionError:
        return [f"the KCL lacks {len(keys.keys() - set(consumer.numbers()))} records: {consumer.log.read_text()[-3000:]}"]
    first_reads = [number for number in dict.fromkeys(consumer.numbers()) if number in keys]
    # The sort is stable, so it keeps the order within each key.
    is_in_order = sorted(first_reads, key=keys.get) == sorted(keys, key=keys.get)
    return [] if is_in_order else ["the KCL got the records of a partition key out of order"]


def run(site: ThreePods, stream: Stream, rounds: int, seed: int) -> dict:
    """Each fault once a round, in another order each. What the judge finds is in the answer."""
    site.stream(stream.name, stream.shards)
    if stream.is_wide:
        return _run_rounds(site, stream, rounds, seed, consumer=None)
    # The first table creates the shard of all tables, which must exist before the first fault.
    create_table(site.installation.client("dynamodb"))
    with tempfile.TemporaryDirectory() as folder, Consumer(site.installation, stream.name, Path(folder)) as consumer:
        return _run_rounds(site, stream, rounds, seed, consumer)


def _run_rounds(site: ThreePods, stream: Stream, rounds: int, seed: int, consumer: Consumer | None) -> dict:
    installation = site.installation
    chance = random.Random(seed)
    clients = Clients(installation, stream)
    faults = Faults(site, stream, chance, clients.log)
    partial = PartialFaults(site, stream.name, chance)
    done: collections.Counter[str] = collections.Counter()
    slowest: dict[str, float] = {}
    slowest_connected: dict[str, float] = {}
    have_followers_served = False
    nodes_lost = installation.cluster.nodes_lost()
    with clients, ReadyWatch(lambda: installation.condition(stream.name, "Ready")) as watch:
        faults.until_whole()
        for _ in range(rounds):
            names = [*faults.all(), *partial.all()]
            chance.shuffle(names)
            for name in names:
                clients.fault = name
                began = time.monotonic()
                if name in faults.all():
                    faults.all()[name]()
                else:
                    if consumer:
                        installation.until("the KCL reads", consumer.numbers, 300)
                    partial.split_during(partial.all()[name], clients.acknowledgements)
                faults.until_whole()
                # A restart resets the counters.
                with contextlib.suppress(OSError):
                    have_followers_served = have_followers_served or site.follower_read_bytes() > 0
                done[name] += 1
                others = clients.log.others(began)
                slowest[name] = max(slowest.get(name, 0), slowest_seconds(others))
                line = f"chaos: {name}; {summary(others)}"
                if connected := clients.log.connected_to_lost_node(began):
                    slowest_connected[name] = max(slowest_connected.get(name, 0), slowest_seconds(connected))
                    line += f"; connected to the lost node: {summary(connected)}"
                print(line, file=sys.stderr, flush=True)
    history = clients.history
    of_kcl = kcl_contradictions(consumer, history) if consumer else []
    return {
        "seed": seed,
        "faults": dict(done),
        "slowestPutSeconds": {name: round(seconds, 2) for name, seconds in slowest.items()},
        "connectedToLostNode": {
            "puts": len(clients.log.connected_to_lost_node(since=0)),
            "slowestPutSeconds": {name: round(seconds, 2) for name, seconds in slowest_connected.items()},
        },
        "puts": len(history.puts),
        "shardsWithPuts": len({put.shard for put in history.puts}),
        "reads": len(history.reads),
        "followersServedReads": have_followers_served,
        "failures": clients.failures,
        # More than the faults that turn a node off point to the test cluster.
        "nodesLost": max(0, installation.cluster.nodes_lost() - nodes_lost),
        "contradictions": check(history) + of_kcl + disagreements(watch.samples, clients.acknowledgements()),
        "lost": [f"{put.shard} {put.number} {put.data}" for put in lost(history)],
        "staleSeconds": round(staleness(history), 3),
    }


def main() -> int:
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument("--rounds", type=int, default=20, help="how often each fault happens")
    arguments.add_argument("--seed", type=int, default=1)
    arguments.add_argument("--shards", type=int, default=FEW_SHARDS, help="with more than two, the producers put batches")
    chosen = arguments.parse_args()
    cluster = Cluster.made()
    stream = Stream(chosen.shards)
    with contextlib.ExitStack() as teardown:
        teardown.callback(Cluster.end)
        try:
            report = run(teardown.enter_context(installed(cluster, stream)), stream, chosen.rounds, chosen.seed)
        except BaseException:
            print(f"chaos: logs and objects are in {cluster.keep('chaos')}", file=sys.stderr)
            raise
    print(json.dumps(report, indent=2))
    return 1 if report["contradictions"] or report["lost"] or report["failures"] else 0


if __name__ == "__main__":
    sys.exit(main())
