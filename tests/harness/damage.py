"""Changes stored bytes, as a failing disk does."""

from __future__ import annotations

from harness.server import Server


def overwrite(server: Server, old: bytes, new: bytes) -> None:
    """Replaces the first `old` in each segment of a stopped server."""
    for path in (server.data_dir / "log").iterdir():
        if (offset := path.read_bytes().find(old)) >= 0:
            with path.open("r+b") as file:
                file.seek(offset)
                file.write(new)
