"""`make demo-cluster`: an autoscaled stream on a new Kubernetes cluster, under a load that rises and falls.

On the way, it turns off the operator's node in the middle of a split, and deletes the pod of a leader. It verifies every record
at the end. The exit code is 0 if all checks pass.
"""

from __future__ import annotations

import contextlib
import io
import json
import os
import shutil
import signal
import sys
import textwrap
import time
from collections.abc import Callable
from pathlib import Path

from cluster.kubectl import KubectlError
from e2e import prometheus_image
from e2e.installation import Installation, install
from e2e.node_loss import node_to_lose, operators_node
from harness.cluster import Cluster
from harness.traffic import Producer

MANIFEST = Path(__file__).with_name("clicks.yaml")
STREAM = "clicks"
#: Records a second. A shard accepts 1,000.
LOW, HIGH, HIGHER = 300, 1_200, 3_600
RECORD_BYTES = 100
#: Two operators, as in production, and the default time before the replicas of a lost node are replaced.
VALUES = (*prometheus_image.VALUES, "operator.replicas=2", "placement.replaceAfterSeconds=600")
#: A split takes less time than turning off a node. This fail-point holds the operator once, after it has closed the parent.
HOLD_SPLIT = [
    {"name": "ANABRANCH_FAILPOINTS", "value": "1"},
    {"name": "FAILPOINTS", "value": "reshard-before-activate=1*sleep(4000)"},
]
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
BEGAN = time.monotonic()


class DemoError(Exception):
    """Something that the demo promises did not happen."""


def say(text: str, style: str = "0") -> None:
    """Writes to the real standard output. What the harness prints about its waits is discarded."""
    out = sys.__stdout__
    minutes, seconds = divmod(int(time.monotonic() - BEGAN), 60)
    width = shutil.get_terminal_size((130, 30)).columns - 8
    lines = [
        part
        for line in text.splitlines()
        for part in textwrap.wrap(line, width, subsequent_indent="      ", break_on_hyphens=False)
    ]
    text = "\n       ".join(lines)
    if out.isatty() and "NO_COLOR" not in os.environ:
        text = f"\033[{style}m{text}\033[0m"
    # A closed terminal must not prevent the clean-up.
    with contextlib.suppress(OSError):
        print(f"{minutes:2}:{seconds:02}  {text}", file=out, flush=True)


def step(text: str) -> None:
    say(text, "1")


class Watch:
    """Waits for the stream, and meanwhile prints its load and each new reshard."""

    def __init__(self, installation: Installation, producer: Producer) -> None:
        self.installation, self.producer = installation, producer
        self.reshards: list[str] = []
        self.shards = 1
        self.is_active = True
        self.line_seconds = 5
        self._printed = (time.monotonic(), 0, 0)

    def until(self, what: str, is_true: Callable[[], object], seconds: float = 180, pause: float = 1) -> None:
        deadline = time.monotonic() + seconds
        while True:
            self._print_reshards()
            self._print_load()
            if is_true():
                return
            if time.monotonic() > deadline:
                raise DemoError(f"not within {seconds} s: {what}")
            time.sleep(pause)

    def wait(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        self.until(f"{seconds} s have passed", lambda: time.monotonic() > end)

    def _print_reshards(self) -> None:
        objects = self.installation.get("datastreams,reshards")["items"]
        status = next(it["status"] for it in objects if it["kind"] == "DataStream")
        self.shards, self.is_active = status["shards"]["open"], status["phase"] == "Active"
        for it in sorted(objects, key=lambda it: it["metadata"]["creationTimestamp"]):
            name = it["metadata"]["name"]
            if it["kind"] == "Reshard" and it["spec"].get("stream") == STREAM and name not in self.reshards:
                self.reshards.append(name)
                say(f"  Reshard {name}. " + it["spec"].get("reason", "").replace("; ", "\n    "), "36")

    def _print_load(self) -> None:
        now, written, throttled = time.monotonic(), len(self.producer.acknowledged), self.producer.throttled
        at, written_before, throttled_before = self._printed
        if now - at < self.line_seconds:
            return
        self._printed = (now, written, throttled)
        rate = (written - written_before) / (now - at)
        line = f"  {rate:6,.0f} records/s written   open shards: {'■' * self.shards} {self.shards}"
        is_throttled = throttled > throttled_before
        say(line + ("   throttled" if is_throttled else ""), "33" if is_throttled else "0")


def set_up(cluster: Cluster) -> Installation:
    step("Installing the chart, with its Prometheus")
    cluster.load_image("prometheus", prometheus_image.build)
    hold = f"operator.extraEnv={json.dumps(HOLD_SPLIT)}"
    installation = install(cluster, "anabranch", "--set", ",".join(VALUES), "--set-json", hold)
    step(f"kubectl apply -f tests/demo/{MANIFEST.name}")
    say(textwrap.indent(MANIFEST.read_text(), "  "))
    installation.kubectl("apply", "--filename", MANIFEST)
    installation.kubectl("wait", "--for=condition=Ready", "--timeout=180s", f"datastream/{STREAM}")
    return installation


def warm_up(watch: Watch) -> None:
    step(f"Putting {LOW} records a second. A shard accepts 1,000")
    watch.producer.rate = LOW

    def is_measured() -> bool:
        load = watch.installation.get("datastream", STREAM)["status"].get("autoscaling", {}).get("load", 0)
        return float(load) > 0 and watch.installation.condition(STREAM, "MetricsAvailable").get("status") == "True"

    watch.until("the autoscaler reads the load from Prometheus", is_measured)
    watch.wait(10)


def raise_load(watch: Watch, rate: int, during_split: Callable[[], None] = lambda: None) -> None:
    step(f"Raising the load to {rate:,} records a second. The producer retries throttled records")
    producer, shards, began = watch.producer, watch.shards, time.monotonic()
    producer.rate = rate
    during_split()

    def has_settled() -> bool:
        return watch.shards > shards and watch.is_active and producer.seconds_without_throttling(began) > 10

    watch.until("throttling ends", has_settled)
    say(f"  The last put was throttled {max(producer.throttled_at - began, 0):.0f} s after the step", "32")


def split_without_a_node(watch: Watch) -> None:
    installation, began = watch.installation, time.monotonic()
    with node_to_lose(installation, operators_node(installation)) as node:

        def turn_off() -> None:
            kinesis = installation.kinesis()
            watch.until("the parent is closed", lambda: len(kinesis.list_shards(StreamName=STREAM)["Shards"]) > 1, pause=0.2)
            installation.cluster.kill_node(node)
            if installation.get("datastream", STREAM)["status"]["phase"] == "Active":
                raise DemoError("the operator has finished the split before its node was turned off")
            step(f"Turned off {node} in the middle of the split. It ran the leading operator and one replica of each shard")

        raise_load(watch, HIGH, turn_off)
        raise_load(watch, HIGHER)
        degraded = installation.condition(STREAM, "Degraded")
        say(f"  Degraded={degraded['status']}: {textwrap.shorten(degraded['message'], 110, placeholder=' …')}")
        say(f"  The longest time between two acknowledged puts was {longest_pause(watch.producer, began):.1f} s", "32")
        step(f"Turning {node} on again")
    watch.until("every shard has three replicas", lambda: installation.condition(STREAM, "Degraded").get("status") == "False")
    say("  Every shard has three replicas again", "32")


def longest_pause(producer: Producer, since: float) -> float:
    times = [since, *sorted({it.at for it in producer.acknowledged.copy().values() if it.at > since}), time.monotonic()]
    return max(later - earlier for earlier, later in zip(times, times[1:], strict=False))


def delete_leader(watch: Watch) -> None:
    installation, producer = watch.installation, watch.producer
    shards = installation.get("shards", "--selector", f"anabranch.dev/stream={STREAM}")["items"]
    newest = max((it for it in shards if it.get("status", {}).get("leader")), key=lambda it: it["spec"]["shardId"])
    pod = newest["status"]["leader"]
    step(f"Deleting the pod {pod}, the leader of {newest['spec']['shardId']}")
    deleted, began = installation.get("pod", pod)["metadata"]["uid"], time.monotonic()
    installation.kubectl("delete", "pod", pod, "--wait=false")

    def is_back() -> bool:
        pods = installation.get("pods", "--field-selector", f"metadata.name={pod}")["items"]
        conditions = [it for new in pods if new["metadata"]["uid"] != deleted for it in new["status"].get("conditions", [])]
        return any(it["type"] == "Ready" and it["status"] == "True" for it in conditions)

    watch.until(f"{pod} is ready again", is_back)
    say(f"  The pod is back. The longest time between two acknowledged puts was {longest_pause(producer, began):.1f} s", "32")


def lower_load(watch: Watch) -> None:
    step(f"Lowering the load to {LOW} records a second. Shards are merged when their peaks have been low for a minute")
    producer = watch.producer
    producer.rate = LOW
    watch.line_seconds = 15
    half = watch.shards // 2
    watch.until("shards are merged", lambda: watch.shards <= half and watch.is_active, 300)
    producer.rate = 0
    time.sleep(1)
    watch.until("every record is acknowledged", lambda: len(producer.acknowledged) == producer.offered)


def verify(installation: Installation, producer: Producer) -> str:
    step(f"Reading all {producer.offered:,} records back")
    if producer.failures:
        raise DemoError(f"{len(producer.failures)} puts failed, such as {producer.failures[0]}")
    by_key = installation.records(STREAM)
    for key, records in by_key.items():
        numbers = [number for number, _ in records]
        if numbers != sorted(set(numbers)):
            raise DemoError(f"the sequence numbers of {key} do not increase")
    found = {record for records in by_key.values() for record in records}
    expected = {(it.sequence_number, producer.data(number)) for number, it in producer.acknowledged.items()}
    if lost := expected - found:
        raise DemoError(f"{len(lost)} acknowledged records are lost or changed, such as {min(lost)}")
    if foreign := {data for _, data in found} - {data for _, data in expected}:
        raise DemoError(f"{len(foreign)} records were never put, such as {min(foreign)}")
    # A put whose response was lost is stored again by the retry, as on AWS.
    duplicates = len(found - expected)
    return f"No put failed. All {len(expected):,} records are there, unchanged and with their numbers. Duplicates: {duplicates}"


def run(cluster: Cluster) -> None:
    installation = set_up(cluster)
    with Producer(installation.kinesis(), STREAM, size=RECORD_BYTES, retries=True) as producer:
        watch = Watch(installation, producer)
        for scene in (warm_up, split_without_a_node, delete_leader, lower_load):
            scene(watch)
    say(f"  {verify(installation, producer)}", "1;32")


def interrupt(*_: object) -> None:
    """Later signals must not interrupt the clean-up."""
    ignore_signals()
    raise KeyboardInterrupt


def ignore_signals() -> None:
    for number in SIGNALS:
        signal.signal(number, signal.SIG_IGN)


def main() -> int:
    for number in SIGNALS:
        signal.signal(number, interrupt)
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    cluster = None
    try:
        step("Starting a Kubernetes cluster of three nodes on this machine. Ctrl-C removes it")
        cluster = Cluster.made()
        say(f"  The kubeconfig is {cluster.kubectl.kubeconfig}, and the namespace anabranch")
        run(cluster)
    except KeyboardInterrupt:
        return 130
    except (DemoError, KubectlError, AssertionError) as error:
        say(f"Failed: {error}", "1;31")
        if cluster:
            say(f"Logs, events and objects are in {cluster.keep('demo')}")
        return 1
    finally:
        ignore_signals()
        step("Removing the cluster")
        Cluster.end()
    return 0


if __name__ == "__main__":
    with contextlib.redirect_stdout(io.StringIO()):
        sys.exit(main())
