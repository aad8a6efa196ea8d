"""A stream finds its records although its manifest names another pool than the one that has them."""

from __future__ import annotations

import pytest

from e2e.installation import Installation
from e2e.test_moves import claims
from e2e.test_recovery import lose_objects, shards, until_pods_are_gone, until_serves
from e2e.test_storage import put

pytestmark = pytest.mark.nightly


def until_in(installation: Installation, stream: str, pool: str) -> None:
    installation.kubectl("wait", f"--for=jsonpath={{.status.pool}}={pool}", "--timeout=120s", f"datastream/{stream}")


def test_the_records_of_a_dedicated_stream_reach_a_stream_of_the_api_and_come_back(installation: Installation) -> None:
    installation.stream("wanders", 2)
    sent = put(installation, "wanders", 20)
    listed = shards(installation, "wanders")
    lose_objects(installation, "wanders")
    until_pods_are_gone(installation, "wanders")

    installation.kinesis().create_stream(StreamName="wanders", ShardCount=2)
    until_serves(installation, "wanders", listed, sent)
    until_in(installation, "wanders", "shared")
    installation.until("the old claim is deleted", lambda: not claims(installation, "wanders"))

    installation.kubectl("patch", "datastream", "wanders", "--type=merge", "--patch", '{"spec":{"deletionPolicy":"Retain"}}')
    lose_objects(installation, "wanders")
    installation.stream("wanders", 2)
    until_serves(installation, "wanders", listed, sent)
    until_in(installation, "wanders", "wanders")
    assert installation.records("wanders") == sent
