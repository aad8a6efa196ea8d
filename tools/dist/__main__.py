"""`python3 -m dist`: make every package of a release from the programs that `make build` made."""

from __future__ import annotations

import argparse
import hashlib
import os
import shutil
import subprocess
import tempfile
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from dist import archive, chart, deb, dependencies, npm, wheel
from dist.release import ARCHITECTURES, ROOT, Program, Release, native, program
from image import anabranch


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 -m dist", description=__doc__)
    parser.add_argument("architectures", nargs="+", choices=ARCHITECTURES, metavar="amd64|arm64")
    parser.add_argument("--address", default="https://example.com/anabranch", help="URL of the folder with the published files")
    parser.add_argument("--image", default="localhost/anabranch", help="name of the published image, for the chart")
    parser.add_argument("--target", type=Path, default=ROOT / "target/dist")
    parser.add_argument("--compression", type=int, default=6, help="0 to 9; 0 is for tests")
    options = parser.parse_args()

    with tempfile.TemporaryDirectory(prefix="anabranch-dist-") as scratch:
        programs = [program(name, _built(name), Path(scratch)) for name in options.architectures]
        shutil.rmtree(options.target, ignore_errors=True)
        options.target.mkdir(parents=True)
        release = Release(
            options.target,
            Path(scratch),
            anabranch.release_binary(),
            options.address.rstrip("/"),
            options.image,
            options.compression,
        )
        _build(release, programs)
    packages = sorted(options.target.iterdir())
    checksums = [f"{hashlib.sha256(package.read_bytes()).hexdigest()}  {package.name}\n" for package in packages]
    (options.target / "SHA256SUMS").write_text("".join(checksums))
    for package in packages:
        print(f"{package.stat().st_size / 2**20:7.1f} MiB  {package.name}")
    print(f"dist: the packages are in {options.target}. RELEASING.md explains how to publish them.")


def _built(architecture: str) -> Path:
    if architecture == native():
        return anabranch.release_binary()
    if architecture != "arm64":
        raise SystemExit(f"dist: this machine cannot build for {architecture}")
    done = subprocess.run([ROOT / "tools/dist/cross.sh"], check=True, stdout=subprocess.PIPE, text=True)
    return Path(done.stdout.strip()) / "anabranch"


def _build(release: Release, programs: list[Program]) -> None:
    """Make the packages side by side, because most of the time goes into compression."""
    # Threads would compute these twice.
    dependencies.licences()
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        work: list[Future[None]] = []
        for each in programs:
            work += [pool.submit(make, release, each) for make in (deb.build, archive.build, wheel.build, npm.build_platform)]
            if each.architecture.name == native():
                work.append(pool.submit(dependencies.write_bill_of_materials, release, each))
                work.append(pool.submit(_build_image, release, each))
        work += [pool.submit(make, release) for make in (npm.build, chart.build)]
        for done in work:
            done.result()
    archive.write_krew_manifest(release, programs)


def _build_image(release: Release, native_program: Program) -> None:
    name = f"anabranch-{release.version}-image-linux-{native_program.architecture.name}.tar"
    anabranch.build(release.target / name, anabranch.release_binary().parent, dependencies.licences())


if __name__ == "__main__":
    main()
