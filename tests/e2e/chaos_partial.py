"""The faults of `chaos.py` in which something half works. A shard is split during each, and most of them hit its leader."""

from __future__ import annotations

import contextlib
import random
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager

from cluster import links
from e2e.reader import all_shards
from e2e.three_pods import ThreePods

#: Takes the pod that leads the shard.
Fault = Callable[[str], AbstractContextManager[None]]

#: Long enough for the pods to notice a hanging disk, and for each producer to meet the fault.
FAULT_SECONDS_MIN = 4
ROUND_TRIP_SECONDS = 0.1


class PartialFaults:
    def __init__(self, site: ThreePods, stream: str, chance: random.Random) -> None:
        self._site = site
        self._stream = stream
        self._chance = chance
        self._installation = site.installation
        self._state = site.installation.cluster.state

    def all(self) -> dict[str, Fault]:
        state = self._state
        addresses = self._site.addresses
        anyone = [state.addresses.pods]
        return {
            "a leader's large packets vanish": lambda pod: links.large_packets_dropped(state, addresses(pod), anyone),
            "nothing can connect to a leader": lambda pod: links.connections_blocked(state, anyone, addresses(pod)),
            "a leader cannot connect to its peers": lambda pod: links.connections_blocked(state, addresses(pod), anyone),
            "the link between two zones is cut": self._cut_zones,
            "the gateways are cut from a leader": lambda pod: links.cut(state, self._gateways(), addresses(pod)),
            "a disk hangs": lambda _: self._site.disk.hanging(),
            "the zones are distant, and connections to the API server die": self._distance_and_dead_watches,
        }

    def split_during(self, fault: Fault, acknowledgements: Callable[[], list[list[float]]]) -> None:
        """The fault lasts until the split is complete and all producers go on, so no retry can outlast it."""
        installation = self._installation
        installation.until("the stream is healthy", lambda: self._site.is_healthy(self._stream), 180)
        count = installation.get("datastream", self._stream)["status"]["shards"]["open"]
        installation.until_gateways_know(self._stream, count)
        split = self._split_of_oldest_shard()
        shard = f"{self._stream}-{int(split['shardId'].removeprefix('shardId-'))}"
        leader = installation.until(f"{shard} has a leader", lambda: installation.get("shard", shard)["status"]["leader"], 180)
        with fault(leader):
            end = time.monotonic() + FAULT_SECONDS_MIN
            installation.apply("Reshard", f"split-{shard}", {"stream": self._stream, "split": split})
            installation.until("the shard is split", lambda: installation.has_shards(self._stream, count + 1), 180)
            end = max(end, time.monotonic())
            installation.until("all producers go on", lambda: all(times[-1] > end for times in acknowledgements()))
        installation.until("the stream is healthy again", lambda: self._site.is_healthy(self._stream), 180)

    def _split_of_oldest_shard(self) -> dict[str, str]:
        """The KCL pauses between a parent and its children, so the stream should have few generations."""
        shards = all_shards(self._installation.kinesis(), self._stream)
        oldest = next(shard for shard in shards if "EndingSequenceNumber" not in shard["SequenceNumberRange"])
        middle = (sum(map(int, oldest["HashKeyRange"].values())) + 1) // 2
        return {"shardId": oldest["ShardId"], "hashKey": str(middle)}

    def _gateways(self) -> list[str]:
        return self._installation.until("the gateways have addresses", lambda: self._site.addresses(*self._site.gateways()))

    def _cut_zones(self, pod: str) -> AbstractContextManager[None]:
        zones = self._installation.zones(self._site.pool)
        own = zones.pop(pod)
        other = self._chance.choice(sorted(zones.values()))
        return links.cut(self._state, links.pods_in(self._state, own), links.pods_in(self._state, other))

    @contextlib.contextmanager
    def _distance_and_dead_watches(self, pod: str) -> Iterator[None]:
        clients = [*self._gateways(), *self._site.addresses(pod)]
        with links.distant_zones(self._state, ROUND_TRIP_SECONDS), links.api_connections_dead(self._state, clients):
            yield
