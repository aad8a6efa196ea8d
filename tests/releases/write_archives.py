"""Write the archives of a new release, as root in the folder tests: python -m releases.write_archives COMMIT [FOLDER]

FOLDER has bin/anabranch and source/ of the release. By default, tools/setup/release.sh builds it.
"""

from __future__ import annotations

import argparse
import os
import tempfile
from pathlib import Path

from releases import stored_bucket, stored_pipes, stored_pods, stored_server, stored_sites
from releases.archive import ARCHIVES, built


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="its first seven digits")
    parser.add_argument("folder", type=Path, nargs="?")
    arguments = parser.parse_args()
    release = arguments.folder or built(arguments.commit)
    os.environ["ANABRANCH_BIN"] = str(release / "bin/anabranch")
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    for kind in ("server", "bucket", "pipes", "sites", "pods"):
        archive = ARCHIVES / f"{arguments.commit}-{kind}.tar.xz"
        # What a release stored never changes.
        if archive.exists():
            print(f"kept {archive}")
            continue
        with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryDirectory() as scratch:
            if kind == "server":
                stored_server.write(arguments.commit, Path(folder), Path(scratch))
            elif kind == "bucket":
                stored_bucket.write(arguments.commit, Path(folder), Path(scratch))
            elif kind == "pipes":
                stored_pipes.write(arguments.commit, Path(folder), Path(scratch))
            elif kind == "sites":
                stored_sites.write(arguments.commit, Path(folder), Path(scratch))
            else:
                stored_pods.write(arguments.commit, Path(folder), Path(scratch), release / "source")
        print(f"wrote {archive}")


if __name__ == "__main__":
    main()
