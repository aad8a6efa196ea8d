"""Changes stored bytes, as a failing disk does."""

from __future__ import annotations

from harness.server import Server

HEADER_BYTES = 72


def overwrite(server: Server, old: bytes, new: bytes) -> None:
    """Replaces the first `old` in each segment of a stopped server."""
    for path in (server.data_dir / "log").iterdir():
        if (offset := path.read_bytes().find(old)) >= 0:
            with path.open("r+b") as file:
                file.seek(offset)
                file.write(new)


def flip_header(server: Server, data: bytes) -> None:
    """Damages the header of the entry whose only record is `data`, with a short key. A second call repairs it."""
    for path in (server.data_dir / "log").iterdir():
        content = path.read_bytes()
        if (offset := content.find(data) - HEADER_BYTES) >= 0:
            with path.open("r+b") as file:
                file.seek(offset)
                file.write(bytes([content[offset] ^ 1]))
