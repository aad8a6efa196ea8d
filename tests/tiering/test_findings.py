"""What a read has found in the bucket stays in the status until the object is back."""

from __future__ import annotations

from pathlib import Path

from harness import kinesis as k
from tiering.tiered import Tiered


def is_in_log(tiered: Tiered, text: str) -> bool:
    try:
        return any(text.encode() in it.read_bytes() for it in (tiered.server.data_dir / "log").iterdir())
    except FileNotFoundError:
        # The offload has freed a segment meanwhile.
        return False


def test_a_restart_keeps_the_damage_in_the_status_until_the_object_is_back(tiered: Tiered) -> None:
    tiered.start()
    tiered.put(1, size=1_000)
    tiered.offload()
    chunk = tiered.chunks()[0]
    intact = tiered.get(chunk)
    tiered.replace(chunk, intact[:500] + bytes([intact[500] ^ 1]) + intact[501:])
    with k.refused("InternalFailure"):
        tiered.read()
    # The finding is stored in the background. Only it has the name of the chunk.
    k.eventually(lambda: is_in_log(tiered, Path(chunk).name), what="the stored finding")
    tiered.server.restart()
    assert "Records cannot be read" in tiered.problems()
    assert tiered.server.stop() == 0
    tiered.replace(chunk, intact)
    tiered.server.start()
    k.eventually(lambda: "Records cannot be read" not in tiered.problems(), what="the end of the finding")
