"""The measurements with many shards, each with three replicas. `aims.py` judges their results."""

from __future__ import annotations

import collections
import functools
import os
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from botocore.exceptions import BotoCoreError, ClientError

from bench.comparison.runs import ONLY, take_turns, troubles
from bench.replicated.testbed import CHANGE_SECONDS_MAX, Testbed
from bench.replicated.usage import told
from bench.replicated.work import BACKLOG_RECORDS, BATCH, PACE, Plan
from harness import kinesis as k

#: The load beside a reshard, a failover or a measurement of memory. 30 minutes of it take 11 GB on the three disks.
STEADY = ("--rate", "2000")
#: Calls that fill the caches of a pod: 100 MB.
FILL_CALLS = 200
WARM_UP_CALLS = 100
FILL_SECONDS_MAX = 180
SMALL_POD = "512Mi"
FEW_SHARDS = 4
#: So little that the generator and the gateway, on the same machine, can offer ten times the capacity of the pods.
OVERLOADED_CPU = "100m"
OVERLOAD_PRODUCERS = 256
FAILOVER_SECONDS_MAX = 60


def put_record(bed: Testbed, shards: int, plan: Plan) -> dict:
    name = f"puts-{shards}"
    bed.stream(name, shards)
    run = functools.partial(bed.run, "put-record", name, shards, plan.seconds, warm_up=1)
    return repeat({str(count): functools.partial(run, "--producers", str(count)) for count in plan.producers}, plan)


def puts(bed: Testbed, shards: int, plan: Plan) -> dict:
    return repeat({ONLY: put_records(bed, shards, plan)}, plan)


def paced(bed: Testbed, shards: int, plan: Plan) -> dict:
    return repeat({ONLY: functools.partial(put_records(bed, shards, plan), "--rate", str(PACE))}, plan)


def fan_out(bed: Testbed, shards: int, plan: Plan) -> dict:
    """From the time when a record is due at its producer to its delivery, with one subscription to each shard."""
    name = warm_stream(bed, shards)
    flags = ("--all-shards", "--consumers", "1", "--rate", str(PACE))
    return repeat({ONLY: functools.partial(bed.run, "subscribe", name, shards, plan.seconds, *flags)}, plan)


def backlog(bed: Testbed, shards: int, plan: Plan) -> dict:
    """Four consumers divide the shards, and read them from the start again and again."""
    name = f"backlog-{shards}"
    bed.delete(name)
    bed.stream(name, shards)
    filled = bed.put(name, shards, FILL_SECONDS_MAX, "--count", str(BACKLOG_RECORDS // BATCH))
    if problems := troubles([filled]):
        raise RuntimeError(f"the backlog is incomplete{problems}")
    # Like the consumers of Kafka, each has a thread and decodes its records.
    flags = ("--fill", "0", "--divide", "--decode", "--threads", "4")
    return repeat({ONLY: functools.partial(bed.run, "get-records", name, shards, plan.seconds, *flags)}, plan)


def consumers(bed: Testbed, shards: int, plan: Plan) -> dict:
    put = put_records(bed, shards, plan)
    return repeat({"alone": put} | {how: functools.partial(put, "--consumers", how) for how in ("poll", "subscribe")}, plan)


def put_records(bed: Testbed, shards: int, plan: Plan) -> Callable[..., dict]:
    """A load, which takes further flags of the generator."""
    return functools.partial(bed.put, warm_stream(bed, shards), shards, plan.seconds)


def warm_stream(bed: Testbed, shards: int) -> str:
    """Returns its name. A new stream is slower until all its shards have leaders and records."""
    name = f"puts-{shards}"
    bed.stream(name, shards)
    bed.put(name, shards, FILL_SECONDS_MAX, "--count", str(WARM_UP_CALLS))
    return name


def repeat(loads: dict[str, Callable[[], dict]], plan: Plan) -> dict:
    return take_turns({name: lambda load=load: told(load()) for name, load in loads.items()}, plan.repetitions)


def create(bed: Testbed, shards: int, _: Plan) -> dict:
    """From the manifest to the condition Ready, including the start of the pods."""
    bed.delete(f"puts-{shards}")
    return {"seconds": bed.stream(f"puts-{shards}", shards)}


def memory(bed: Testbed, shards: int, plan: Plan) -> dict:
    """The same load on a few shards and on many. Both fill the caches, so the difference belongs to the replicas."""
    found = {}
    for size, count, seconds in (("few", FEW_SHARDS, plan.seconds), ("many", shards, plan.memory_seconds)):
        name = f"small-{count}"
        bed.stream(name, count, memory=SMALL_POD)
        found[f"{size}Fill"] = told(bed.put(name, count, FILL_SECONDS_MAX, "--count", str(FILL_CALLS)))
        found[size] = told(bed.put(name, count, seconds, *STEADY))
    return found


def failover(bed: Testbed, shards: int, _: Plan) -> dict:
    """From SIGKILL for the pod with the most leaders until every shard has acknowledged a later record."""
    name, kinesis = f"small-{shards}", bed.installation.kinesis(attempts=1)
    bed.stream(name, shards, memory=SMALL_POD)
    keys = [str((2 * shard + 1) * (1 << 127) // shards) for shard in range(shards)]

    def put_to_each(hash_keys: list[str], deadline: float) -> None:
        records = [{"PartitionKey": "probe", "ExplicitHashKey": key, "Data": b"probe"} for key in hash_keys]
        while records:
            if time.monotonic() > deadline:
                raise RuntimeError(f"{len(records)} shards accept no write for {FAILOVER_SECONDS_MAX} s")
            try:
                results = kinesis.put_records(StreamName=name, Records=records)["Records"]
                records = [record for record, result in zip(records, results, strict=True) if "ErrorCode" in result]
            except (BotoCoreError, ClientError):
                time.sleep(0.05)

    def until_all_accept() -> float:
        begun = time.monotonic()
        calls = [keys[first : first + BATCH] for first in range(0, shards, BATCH)]
        with ThreadPoolExecutor(len(calls)) as pool:
            list(pool.map(lambda call: put_to_each(call, begun + FAILOVER_SECONDS_MAX), calls))
        return time.monotonic() - begun

    def all_leaders() -> list[str]:
        """The statuses follow the creation by many seconds."""
        selector, output = f"--selector=anabranch.dev/stream={name}", "--output=jsonpath={.items[*].status.leader}"
        found = bed.installation.kubectl("get", "shards", selector, output).split()
        return found if len(found) == shards else []

    leaders = k.eventually(lambda: time.sleep(2) or all_leaders(), seconds=CHANGE_SECONDS_MAX, what="the leaders of all shards")
    with bed.putting(name, shards, *STEADY) as load:
        ((pod, led),) = collections.Counter(leaders).most_common(1)
        pid = bed.processes(name)[pod]
        until_all_accept()
        time.sleep(3)
        healthy = until_all_accept()
        os.kill(pid, signal.SIGKILL)
        seconds = until_all_accept()
    return {"seconds": seconds, "healthySeconds": healthy, "led": led, "load": told(load)}


def overload(bed: Testbed, shards: int, plan: Plan) -> dict:
    """The capacity is what four producers get. Ten times as much follows, from producers that do not back off."""
    name = f"overload-{shards}"
    bed.stream(name, shards, cpu=OVERLOADED_CPU)
    capacity = told(bed.put(name, shards, plan.seconds))
    rate = max(1, round(10 * capacity["recordsPerSecond"]))
    flags = ("--rate", str(rate), "--producers", str(OVERLOAD_PRODUCERS))
    return {"capacity": capacity, "overloaded": told(bed.put(name, shards, plan.seconds, *flags, warm_up=4))}
