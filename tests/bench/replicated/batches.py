"""The row `shards`: as many batches as are taken, by Anabranch and by Kafka with and without TLS, in turns."""

from __future__ import annotations

import functools
import os
from collections.abc import Mapping

from bench.comparison.runs import ONLY, take_turns
from bench.comparison.shard_aims import OURS
from bench.comparison.warm_up import WarmLoad, no_jvms
from bench.replicated import kafka, many_shards
from bench.replicated.testbed import Testbed
from bench.replicated.usage import told
from bench.replicated.work import Plan


def measure(bed: Testbed | None, peers: Mapping[str, kafka.Client], shards: int, plan: Plan) -> dict[str, dict]:
    """The runs of each system. The others are idle meanwhile."""
    loads = {name: WarmLoad(functools.partial(peer.run, "batches", shards), plan.seconds) for name, peer in peers.items()}
    if bed:
        ours = many_shards.load_on(bed, many_shards.stream_for_puts(bed, shards), shards, "put-records")
        loads[OURS] = WarmLoad(ours, plan.seconds, no_jvms)
    for load in loads.values():
        load.warm_up()
    found = take_turns({name: functools.partial(turn, load) for name, load in loads.items()}, plan.repetitions)
    return {name: {ONLY: reports} for name, reports in found.items()}


def turn(load: WarmLoad) -> dict:
    # Kafka leaves its writes to the kernel, and the next system must not pay for them.
    os.sync()
    return told(load())
