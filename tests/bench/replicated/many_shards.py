"""The measurements with many shards, each with three replicas. `aims.py` judges their results."""

from __future__ import annotations

import collections
import functools
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from botocore.exceptions import BotoCoreError, ClientError

from bench.comparison.runs import ONLY, troubles
from bench.comparison.warm_up import Load
from bench.replicated.testbed import CHANGE_SECONDS_MAX, WITHOUT_TLS, Testbed
from bench.replicated.usage import repeat, told
from bench.replicated.work import BACKLOG_RECORDS, BATCH, PLAIN, Plan, steady_rate
from harness import kinesis as k

#: The load beside a reshard, a failover or a measurement of memory. 30 minutes of it take 11 GB on the three disks.
STEADY = ("--rate", "2000")
#: Calls that fill the caches of a pod: 100 MB.
FILL_CALLS = 200
FILL_SECONDS_MAX = 180
SMALL_POD = "512Mi"
FEW_SHARDS = 4
#: So little that the generator and the gateway, on the same machine, can offer ten times the capacity of the pods.
OVERLOADED_CPU = "100m"
OVERLOAD_PRODUCERS = 256
FAILOVER_SECONDS_MAX = 60


def put_record(bed: Testbed, shards: int, plan: Plan) -> dict:
    load = functools.partial(load_on, bed, stream_for_puts(bed, shards), shards, "put-record")
    return repeat({str(count): load("--producers", str(count)) for count in plan.producers}, plan)


def paced(bed: Testbed, shards: int, plan: Plan) -> dict:
    flags = ("--rate", str(steady_rate(shards)))
    return repeat({ONLY: load_on(bed, stream_for_puts(bed, shards), shards, "put-records", *flags)}, plan)


def fan_out(bed: Testbed, shards: int, plan: Plan) -> dict:
    """From the time when a record is due at its producer to its delivery, with one subscription to each shard."""
    flags = ("--all-shards", "--consumers", "1", "--rate", str(steady_rate(shards)))
    return repeat({ONLY: load_on(bed, stream_for_puts(bed, shards), shards, "subscribe", *flags)}, plan)


def backlog(bed: Testbed, shards: int, plan: Plan) -> dict:
    found = repeat({ONLY: backlog_load(bed, shards, "json")}, plan)
    with bed.temporary(f"plain-{shards}", WITHOUT_TLS) as plain:
        return found | repeat({PLAIN: backlog_load(plain, shards, "cbor")}, plan)


def backlog_load(bed: Testbed, shards: int, codec: str) -> Load:
    """Four consumers divide the shards, and read them from the start again and again."""
    name = f"backlog-{shards}"
    bed.delete(name)
    bed.stream(name, shards)
    filled = bed.put(name, shards, FILL_SECONDS_MAX, "--count", str(BACKLOG_RECORDS // BATCH))
    if problems := troubles([filled]):
        raise RuntimeError(f"the backlog is incomplete{problems}")
    # Like the consumers of Kafka, each has a thread and decodes its records.
    flags = ("--fill", "0", "--divide", "--decode", "--threads", "4", "--codec", codec)
    return load_on(bed, name, shards, "get-records", *flags)


def consumers(bed: Testbed, shards: int, plan: Plan) -> dict:
    load = functools.partial(load_on, bed, stream_for_puts(bed, shards), shards, "put-records")
    return repeat({"alone": load()} | {how: load("--consumers", how) for how in ("poll", "subscribe")}, plan)


def load_on(bed: Testbed, stream: str, shards: int, workload: str, *flags: str) -> Load:
    return lambda timing: bed.run(workload, stream, shards, timing.seconds, *flags, warm_up=timing.lead_seconds)


def stream_for_puts(bed: Testbed, shards: int) -> str:
    name = f"puts-{shards}"
    bed.stream(name, shards)
    return name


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
