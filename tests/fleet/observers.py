"""Keeps what the watches of the Shards and of the Lease have shown, and judges each version of them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

#: An operator stops its controllers if it has not renewed the Lease for this long. A standby would then take over.
RENEW_DEADLINE_SECONDS = 12


@dataclass(frozen=True)
class Shard:
    name: str
    uid: str
    stream: str
    #: The first pod is meant to lead.
    replicas: list[str]
    phase: str | None


def is_exposed(replicas: list[str], zones: Mapping[str, str]) -> bool:
    """Whether half or more of the replicas are in one zone. In a list of four, which is a move, the last pod leaves."""
    counts = Counter(zones[pod] for pod in replicas[:3] if pod in zones)
    return any(count > 1 for count in counts.values())


class Shards:
    def __init__(self, zones: Mapping[str, str]):
        self._zones = zones
        self.by_name: dict[str, Shard] = {}
        self.changes = 0
        #: The pods of each shard that has ever broken the zone rule, by its UID.
        self.exposed: dict[str, list[str]] = {}

    def on_change(self, name: str, item: dict | None) -> None:
        self.changes += 1
        if item is None:
            self.by_name.pop(name, None)
            return
        spec = item["spec"]
        shard = Shard(name, spec["uid"], spec["stream"], spec.get("replicas", []), item.get("status", {}).get("phase"))
        self.by_name[name] = shard
        if is_exposed(shard.replicas, self._zones):
            self.exposed[shard.uid] = shard.replicas

    def open(self) -> list[Shard]:
        return [shard for shard in self.by_name.copy().values() if shard.phase == "Open"]


class Lease:
    def __init__(self) -> None:
        self._terms: set[tuple] = set()
        self._renewed_at: float | None = None
        self._longest_gap = 0.0

    def on_change(self, _name: str, item: dict | None) -> None:
        spec = item["spec"] if item else {}
        self._terms.add((spec.get("holderIdentity"), spec.get("leaseTransitions")))
        if "renewTime" in spec:
            renewed_at = datetime.fromisoformat(spec["renewTime"].replace("Z", "+00:00")).timestamp()
            self._longest_gap = self.longest_gap(renewed_at)
            self._renewed_at = renewed_at

    def longest_gap(self, now: float) -> float:
        """In seconds without a renewal."""
        return max(self._longest_gap, now - (self._renewed_at or now))

    def is_kept(self, now: float) -> bool:
        return len(self._terms) == 1 and self.longest_gap(now) < RENEW_DEADLINE_SECONDS
