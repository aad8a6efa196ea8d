#!/usr/bin/env python3
"""Let cargo reuse builds in a fresh clone: mtimes.py TARGET_DIR, before each build.

Cargo compares modification times, and a clone gives every file a new one. This gives a source file whose content is the
same as at the last build the modification time that it had then. The list lies beside what was built.
"""

import hashlib
import json
import os
import subprocess
import sys
from pathlib import Path

SOURCES = ("*.rs", "*.toml", "Cargo.lock", "*.proto", "*.pem", "*.yaml", "*.json", "*.txt", "*.hex")
#: The build script of the console reads these.
CONSOLE = "dataplane/api/console/ui"


def main() -> None:
    known = Path(sys.argv[1]) / "sources.json"
    try:
        before = json.loads(known.read_text())
    except (OSError, ValueError):
        before = {}
    listed = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *SOURCES, CONSOLE], capture_output=True
    )
    # An unpacked archive is no clone: cargo builds it as it is.
    if listed.returncode != 0:
        return
    now = {}
    for name in filter(None, listed.stdout.decode().split("\0")):
        path = Path(name)
        if not path.is_file():
            continue
        digest = hashlib.sha256(path.read_bytes()).hexdigest()
        was, modified = before.get(name, (None, None))
        if was == digest:
            os.utime(path, ns=(modified, modified))
        elif was is not None:
            # It may be older than the build, as after a checkout of another commit.
            os.utime(path)
        now[name] = digest, path.stat().st_mtime_ns
    known.parent.mkdir(parents=True, exist_ok=True)
    new = known.with_suffix(".new")
    new.write_text(json.dumps(now))
    new.replace(known)


if __name__ == "__main__":
    main()
