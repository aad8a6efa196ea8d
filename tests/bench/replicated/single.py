"""A single server with the binaries of the cluster, to show what replication adds to the CPU time of a put."""

from __future__ import annotations

import contextlib
from pathlib import Path

from bench.comparison.many_shards import OwnServer, loads_of
from bench.comparison.peers import ANABRANCH
from bench.replicated.usage import repeat
from bench.replicated.work import Plan


def put_record(scratch: Path, shards: int, plan: Plan) -> dict:
    loads = loads_of("put-record", plan.producers)
    with contextlib.ExitStack() as running:
        return repeat({name: OwnServer(ANABRANCH, scratch, running, shards, flags) for name, flags in loads.items()}, plan)
