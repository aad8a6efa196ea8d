"""Which pods lead the shards of a stream."""

from __future__ import annotations

import re
import urllib.request

from e2e.installation import Installation


def leaders(installation: Installation, stream: str) -> set[str | None]:
    """As the operator last saw them. `None` stands for a shard without a leader."""
    shards = installation.get("shards", "--selector", f"anabranch.dev/stream={stream}")["items"]
    return {shard.get("status", {}).get("leader") for shard in shards}


def accepted_records(installation: Installation, pod: str, stream: str) -> int:
    """Only a leader accepts records. So under load, this count reveals a leadership that was too short for the status."""
    address = installation.get("pod", pod)["status"]["podIP"]
    with urllib.request.urlopen(f"http://{address}:9567/metrics", timeout=10) as response:
        metrics = response.read().decode()
    series = rf'^anabranch_shard_incoming_records_total{{.*stream="{stream}".*}} (\d+)$'
    return sum(map(int, re.findall(series, metrics, re.MULTILINE)))
