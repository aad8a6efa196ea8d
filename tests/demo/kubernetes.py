"""`make demo-cluster`: the production layout in three zones, under a load that rises and falls.

The pool grows from three pods to six, loses a zone for a while, and shrinks again. The demo verifies every record at the end.
The exit code is 0 if all checks pass.
"""

from __future__ import annotations

import contextlib
import io
import os
import shutil
import signal
import sys
import textwrap
import time
from collections.abc import Callable
from pathlib import Path

from cluster.kubectl import KubectlError
from cluster.lifecycle import node_status
from e2e import prometheus_image
from e2e.installation import Installation
from e2e.node_loss import operators_node
from e2e.production import install_production
from e2e.zones import VoterHistory
from harness.cluster import Cluster
from harness.traffic import Producer

MANIFEST = Path(__file__).with_name("clicks.yaml")
STREAM = "clicks"
POOL = "shared"
NODES = 6
#: Three pods hold two shards with three replicas, and six pods hold four.
SLOTS = 2
#: Records a second. A shard accepts 1,000, so the high load needs more shards than three pods hold.
LOW, HIGH = 200, 2_200
RECORD_BYTES = 100
VALUES = (*prometheus_image.VALUES, f"pool.shardsPerPod={SLOTS}", f"pool.maxReplicas={NODES}")
#: The Service sends clients to the gateway of a dead zone until Kubernetes notices the loss. Their retries must outlast that.
ATTEMPTS = 8
READ_TIMEOUT_SECONDS = 5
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
    """Waits for the stream, and meanwhile prints its load, its pods and each new reshard."""

    def __init__(self, installation: Installation, producer: Producer) -> None:
        self.installation, self.producer = installation, producer
        self.reshards: list[str] = []
        self.shards = 1
        self.is_active = True
        self.line_seconds = 5
        self._printed = (time.monotonic(), 0, 0)

    def until(self, what: str, is_true: Callable[[], object], seconds: float = 180) -> None:
        deadline = time.monotonic() + seconds
        while True:
            self._print_reshards()
            self._print_load()
            if is_true():
                return
            if time.monotonic() > deadline:
                raise DemoError(f"not within {seconds} s: {what}")
            time.sleep(1)

    def _print_reshards(self) -> None:
        status = self.installation.get("datastream", STREAM)["status"]
        self.shards, self.is_active = status["shards"]["open"], status["phase"] == "Active"
        for it in sorted(self.installation.get("reshards")["items"], key=lambda it: it["metadata"]["creationTimestamp"]):
            name = it["metadata"]["name"]
            if it["spec"].get("stream") == STREAM and name not in self.reshards:
                self.reshards.append(name)
                say(f"  Reshard {name}. " + it["spec"].get("reason", "").replace("; ", "\n    "), "36")

    def _print_load(self) -> None:
        now, written, throttled = time.monotonic(), len(self.producer.acknowledged), self.producer.throttled
        at, written_before, throttled_before = self._printed
        if now - at < self.line_seconds:
            return
        self._printed = (now, written, throttled)
        rate = (written - written_before) / (now - at)
        ready = self.installation.get("shardpool", POOL)["status"].get("readyPods", 0)
        pods = ("●" * ready).ljust(len(self.installation.shard_pods(POOL)), "○")
        line = f"  {rate:6,.0f} records/s written   ready pods: {pods:{NODES}}   open shards: {'■' * self.shards} {self.shards}"
        is_throttled = throttled > throttled_before
        say(line + ("   throttled" if is_throttled else ""), "33" if is_throttled else "0")


def set_up(cluster: Cluster) -> Installation:
    step(f"Installing the chart with values-production.yaml, its Prometheus, small requests and {SLOTS} slots for each pod")
    cluster.load_image("prometheus", prometheus_image.build)
    installation = install_production(cluster, "anabranch", cluster.state.directory, *VALUES)
    installation.read_timeout_seconds = READ_TIMEOUT_SECONDS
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
    print_layout(watch.installation)


def print_layout(installation: Installation) -> None:
    """The open shards on each pod, by zone."""
    shards = installation.get("shards", "--selector", f"anabranch.dev/stream={STREAM}")["items"]
    open_shards = [it for it in shards if it.get("status", {}).get("phase") == "Open"]
    for zone, pod in sorted((zone, pod) for pod, zone in installation.zones(POOL).items()):
        held = [it["metadata"]["name"] for it in open_shards if pod in it["spec"]["replicas"]]
        say(f"  {zone}  {pod}  {' '.join(held)}", "36")


def is_healthy(installation: Installation) -> bool:
    return installation.has_pods(POOL, NODES) and installation.condition(STREAM, "Degraded").get("status") == "False"


def raise_load(watch: Watch) -> None:
    step(f"Raising the load to {HIGH:,} records a second. The producer retries throttled records")
    installation, producer, began = watch.installation, watch.producer, time.monotonic()
    producer.rate = HIGH
    watch.until("the pool has six pods", lambda: installation.has_pods(POOL, NODES))

    def has_settled() -> bool:
        return watch.shards > SLOTS and watch.is_active and producer.seconds_without_throttling(began) > 10

    watch.until("throttling ends", has_settled)
    watch.until("every shard has three replicas", lambda: is_healthy(installation))
    say(f"  The pool has six pods. The last put was throttled {max(producer.throttled_at - began, 0):.0f} s after the step", "32")
    print_layout(installation)


def lose_zone(watch: Watch) -> None:
    installation, producer, cluster = watch.installation, watch.producer, watch.installation.cluster
    zone = cluster.zones()[operators_node(installation)]
    nodes = [node.name for node in cluster.state.nodes_in(zone)]
    step(f"Turning off {zone}: {' and '.join(nodes)}, with the leading operator and one replica of each shard")
    began = time.monotonic()
    cluster.kill_zone(zone)
    watch.until("the stream reports the loss", lambda: installation.condition(STREAM, "Degraded")["status"] == "True")
    watch.until("Kubernetes notices the loss", lambda: all(node_status(cluster.kubectl, node) != "True" for node in nodes))
    say(f"  Degraded: {textwrap.shorten(installation.condition(STREAM, 'Degraded')['message'], 110, placeholder=' …')}")
    # So many records in a row reach every shard.
    later = range(producer.offered, producer.offered + 5 * HIGH)
    watch.until("every shard accepts puts without the zone", lambda: all(number in producer.acknowledged for number in later))

    step(f"Turning {zone} on again")
    cluster.start_zone(zone)
    watch.until("every shard has three replicas", lambda: is_healthy(installation))
    say("  Every shard has three replicas again", "32")
    say(f"  The longest time between two acknowledged puts was {longest_pause(producer, began):.1f} s", "32")


def longest_pause(producer: Producer, since: float) -> float:
    times = [since, *sorted({it.at for it in producer.acknowledged.copy().values() if it.at > since}), time.monotonic()]
    return max(later - earlier for earlier, later in zip(times, times[1:], strict=False))


def lower_load(watch: Watch) -> None:
    step(f"Lowering the load to {LOW} records a second. Shards are merged when their peaks have been low for a minute")
    producer = watch.producer
    producer.rate = LOW
    watch.line_seconds = 15
    watch.until("shards are merged", lambda: watch.shards < SLOTS and watch.is_active, 400)
    watch.until("the pool has three pods", lambda: watch.installation.has_pods(POOL, 3), 300)
    say("  The pool has three pods again", "32")
    print_layout(watch.installation)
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
    producer = Producer(installation.kinesis(attempts=ATTEMPTS), STREAM, size=RECORD_BYTES, retries=True)
    with VoterHistory(installation, STREAM) as history, producer:
        watch = Watch(installation, producer)
        warm_up(watch)
        raise_load(watch)
        zones = installation.zones(POOL)
        lose_zone(watch)
        lower_load(watch)
    if exposed := history.exposed(zones):
        raise DemoError(f"shards depended on one zone: {exposed}")
    say("  No shard has reported two voters in one zone", "32")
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
        step("Starting a Kubernetes cluster of six nodes in three zones on this machine. Ctrl-C removes it")
        cluster = Cluster.made(NODES)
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
