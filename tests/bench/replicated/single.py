"""A single server with the binaries of the cluster, to show what replication adds to the CPU time of a put."""

from __future__ import annotations

import functools
from pathlib import Path

from bench.comparison.many_shards import loads_of, on_new_server
from bench.comparison.peers import ANABRANCH
from bench.comparison.runs import take_turns
from bench.replicated.usage import told
from bench.replicated.work import Plan


def put_record(scratch: Path, shards: int, plan: Plan) -> dict:
    def run(load: tuple[str, ...]) -> dict:
        return told(on_new_server(ANABRANCH, scratch / "single", shards, plan.seconds, *load))

    loads = loads_of("put-record", plan.producers)
    return take_turns({name: functools.partial(run, load) for name, load in loads.items()}, plan.repetitions)
