"""Everything that may go wrong, in an order that a seed decides, under an SDK's load, and a judge at the end: `make chaos`.

`test_chaos.py` does one round of each fault, this as many as it is told to. A stream with three copies of each record on
three nodes; producers and readers note when each call began and ended; `harness/history.py` judges. With many shards, the
producers put batches, so that all shards are busy during each fault.
"""

from __future__ import annotations

import argparse
import collections
import json
import os
import random
import signal
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from cluster.lifecycle import KUBELET_SECONDS
from e2e.installation import Installation, install, process_of
from e2e.node_loss import node_of, node_to_lose, operators_node, shard_names
from harness.cluster import Cluster
from harness.conditions import ReadyWatch, disagreements
from harness.history import History, Put, Read, check, lost, staleness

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
#: The default. With it, the replicas of a node that is off stay on their pods.
KEEP_PODS = "placement.replaceAfterSeconds=600"


@dataclass(frozen=True)
class Stream:
    shards: int

    @property
    def is_wide(self) -> bool:
        return self.shards > FEW_SHARDS

    @property
    def name(self) -> str:
        return "chaos-wide" if self.is_wide else "chaos"

    @property
    def pods(self) -> list[str]:
        return [f"{self.name}-shards-{ordinal}" for ordinal in range(3)]


class Clients:
    """Producers and readers that go on whatever happens, and note what they see."""

    def __init__(self, installation: Installation, stream: Stream, producers: int = 4, readers: int = 2) -> None:
        self._stream = stream.name
        self.history = History()
        self.failures: list[str] = []
        #: Of successful and failed puts.
        self.slowest_seconds = 0.0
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
        count = 0
        while not self._no_more_puts.is_set():
            key, data = f"k{producer}-{count % 16}", f"{producer}:{count}"
            count += 1
            began = time.monotonic()
            try:
                answer = kinesis.put_record(StreamName=self._stream, PartitionKey=key, Data=data)
            except Exception as error:  # noqa: BLE001  an SDK that gave up: the story is about it
                self._note_failure("put", error)
                continue
            finally:
                ended = time.monotonic()
                self.slowest_seconds = max(self.slowest_seconds, ended - began)
            self.history.put(Put(answer["ShardId"], int(answer["SequenceNumber"]), data, began, ended))
            time.sleep(0.02)

    def _produce_batches(self, kinesis, producer: int) -> None:
        count = 0
        while not self._no_more_puts.wait(BATCH_PAUSE_SECONDS):
            batch = [f"{producer}:{number}" for number in range(count, count + BATCH_RECORDS)]
            count += BATCH_RECORDS
            began = time.monotonic()
            try:
                self._put_batch(kinesis, batch)
            except Exception as error:  # noqa: BLE001
                self._note_failure("put", error)
            self.slowest_seconds = max(self.slowest_seconds, time.monotonic() - began)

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

    def _shard_ids(self, kinesis) -> list[str]:
        pages = [kinesis.list_shards(StreamName=self._stream)]
        while token := pages[-1].get("NextToken"):
            pages.append(kinesis.list_shards(NextToken=token))
        return [shard["ShardId"] for page in pages for shard in page["Shards"]]

    def _read(self, kinesis, reader: str) -> None:
        iterators: dict[str, str | None] = {}
        while True:
            is_last = self._read_to_the_end.is_set()
            is_at_end = True
            try:
                for shard_id in self._shard_ids(kinesis):
                    if shard_id not in iterators:
                        where = {"ShardId": shard_id, "ShardIteratorType": "TRIM_HORIZON"}
                        iterators[shard_id] = kinesis.get_shard_iterator(StreamName=self._stream, **where)["ShardIterator"]
                    if iterators[shard_id] is None:
                        continue
                    began = time.monotonic()
                    answer = kinesis.get_records(ShardIterator=iterators[shard_id])
                    ended = time.monotonic()
                    records = tuple((int(it["SequenceNumber"]), it["Data"].decode()) for it in answer["Records"])
                    at_tip = answer["MillisBehindLatest"] == 0
                    self.history.read(Read(reader, shard_id, records, at_tip, began, ended))
                    iterators[shard_id] = answer.get("NextShardIterator")
                    is_at_end &= at_tip and not records
            except Exception as error:  # noqa: BLE001
                self._note_failure("read", error)
                is_at_end = False
                time.sleep(0.2)
            if is_last and is_at_end:
                return
            time.sleep(0.1)


class Faults:
    def __init__(self, installation: Installation, stream: Stream, chance: random.Random) -> None:
        self.stream = stream
        self.installation = installation
        self.chance = chance
        self.kubectl = installation.kubectl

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
            "shards are split and merged": self.reshard,
            "the operator's node is turned off during a reshard": self.lose_operators_node_in_reshard,
            "shards are split and merged while a node is off": self.reshard_without_a_node,
        }

    def is_whole(self) -> bool:
        """Whether every shard has three voters, a leader and three pods that are ready."""
        # The `Shard` objects of a wide stream follow later, and listing them keeps the API server busy.
        if self.stream.is_wide and self.installation.condition(self.stream.name, "Degraded").get("status") != "False":
            return False
        shards = self.installation.get("shards", "--selector", f"anabranch.dev/stream={self.stream.name}")["items"]
        alive = [it for it in shards if it["status"].get("phase") not in ("Closed", "Expired")]
        readiness = "jsonpath={.items[*].status.containerStatuses[*].ready}"
        ready = self.kubectl("get", "pods", *self.stream.pods, "--output", readiness)
        return ready.split() == ["true"] * 3 and all(len(it["status"].get("voters", [])) == 3 for it in alive)

    def until_whole(self) -> None:
        def whole() -> bool:
            try:
                return self.is_whole()
            except RuntimeError:
                return False

        self.installation.until("three copies of everything are there again", whole, 180)
        time.sleep(PAUSE_SECONDS)

    def _pod(self) -> str:
        return self.chance.choice(self.stream.pods)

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
        self.installation.cluster.partition(node)
        time.sleep(4)
        self.installation.cluster.heal(node)

    def lose_disk(self) -> None:
        pod = self._pod()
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
        self.kubectl("rollout", "restart", f"statefulset/{self.stream.name}-shards")
        self.installation.until_rolled_out(self.stream.name)

    def reshard(self) -> None:
        self._until_shards(self._scale())

    def lose_operators_node_in_reshard(self) -> None:
        with node_to_lose(self.installation, operators_node(self.installation)) as node:
            before = shard_names(self.installation, self.stream.name)
            shards = self._scale()
            self.installation.until("the reshard has begun", lambda: shard_names(self.installation, self.stream.name) - before)
            time.sleep(self.chance.uniform(0, 0.3))
            self.installation.cluster.kill_node(node)
            time.sleep(NODE_OFF_SECONDS)
        self._until_shards(shards)

    def reshard_without_a_node(self) -> None:
        nodes = {node_of(self.installation, pod) for pod in self.stream.pods} - {operators_node(self.installation)}
        with node_to_lose(self.installation, self.chance.choice(sorted(nodes))) as node:
            self.installation.cluster.kill_node(node)
            self.reshard()

    def _scale(self) -> int:
        """Asks for another number of shards, and returns it."""
        name, all_shards = self.stream.name, self.stream.shards
        if self.stream.is_wide:
            # Merges every pair, or splits every shard again.
            shards = all_shards // 2 if self.installation.has_shards(name, all_shards) else all_shards
        else:
            shards = self.chance.choice([count for count in (2, 3, 4) if not self.installation.has_shards(name, count)])
        self.kubectl("scale", f"datastream/{name}", f"--replicas={shards}")
        return shards

    def _until_shards(self, shards: int) -> None:
        self.installation.until(f"{shards} shards", lambda: self.installation.has_shards(self.stream.name, shards), 180)


def run(installation: Installation, rounds: int, seed: int, shards: int = FEW_SHARDS) -> dict:
    """Each fault once a round, in another order each. What the judge finds is in the answer."""
    chance, stream = random.Random(seed), Stream(shards)
    # All replicas stay on three pods.
    pods = {"podTemplate": {"shardsPerPod": 2 * shards}} if stream.is_wide else {}
    # Two readers that look often; what they may is not what this is about.
    installation.stream(stream.name, shards, replication={"factor": 3}, shardLimits={"readCallsPerSecond": "Unlimited"}, **pods)
    faults = Faults(installation, stream, chance)
    done: collections.Counter[str] = collections.Counter()
    slowest: dict[str, float] = {}
    nodes_lost = installation.cluster.nodes_lost()
    with Clients(installation, stream) as clients, ReadyWatch(lambda: installation.condition(stream.name, "Ready")) as watch:
        faults.until_whole()
        for _ in range(rounds):
            names = list(faults.all())
            chance.shuffle(names)
            for name in names:
                clients.slowest_seconds, clients.fault = 0, name
                faults.all()[name]()
                faults.until_whole()
                done[name] += 1
                slowest[name] = max(slowest.get(name, 0), clients.slowest_seconds)
                print(f"chaos: {name}; slowest put {clients.slowest_seconds:.2f} s", file=sys.stderr, flush=True)
    history = clients.history
    return {
        "seed": seed,
        "faults": dict(done),
        "slowestPutSeconds": {name: round(seconds, 2) for name, seconds in slowest.items()},
        "puts": len(history.puts),
        "shardsWithPuts": len({put.shard for put in history.puts}),
        "reads": len(history.reads),
        "failures": clients.failures,
        # More than the faults that turn a node off point to the test cluster.
        "nodesLost": max(0, installation.cluster.nodes_lost() - nodes_lost),
        "contradictions": check(history) + disagreements(watch.samples, clients.acknowledgements()),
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
    try:
        report = run(install(cluster, "anabranch", "--set", KEEP_PODS), chosen.rounds, chosen.seed, chosen.shards)
    except BaseException:
        print(f"chaos: logs and objects are in {cluster.keep('chaos')}", file=sys.stderr)
        raise
    finally:
        Cluster.end()
    print(json.dumps(report, indent=2))
    return 1 if report["contradictions"] or report["lost"] or report["failures"] else 0


if __name__ == "__main__":
    sys.exit(main())
