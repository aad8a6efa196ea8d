"""Finds the binaries and the chart of a build, and installs them in a namespace of their own."""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from bench.replicated.testbed import Testbed, install_chart, load_image
from cluster.binaries import SETUP
from e2e.installation import CHART, Installation, make_namespace
from harness.cluster import Cluster
from harness.server import binary
from image.anabranch import ROOT

PROGRAMS = ("anabranch", "anabranch-operator")
BUILD_SECONDS_MAX = 3 * 3600
#: A cluster has at most one installation for each of these roles.
TREE = "tree"
BASE = "base"


@dataclass(frozen=True)
class Build:
    role: str
    title: str
    binaries: Path
    chart: Path

    @staticmethod
    def add_flags(parser: argparse.ArgumentParser) -> None:
        """Relative paths begin at the root of the repository, where `make` is called."""
        other = parser.add_mutually_exclusive_group()
        other.add_argument("commit", nargs="?", help="is built with the tune profile, once")
        other.add_argument("--binaries", type=ROOT.joinpath, metavar="FOLDER", help="takes the place of a commit")
        parser.add_argument("--chart", type=ROOT.joinpath, default=CHART, help="the chart that fits --binaries")
        parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a value of the chart")
        parser.add_argument("--down", action="store_true", help="only remove the kept cluster")

    @classmethod
    def of_tree(cls) -> Build:
        return cls(TREE, "working tree", Path(binary()).parent, CHART)

    @classmethod
    def named(cls, chosen: argparse.Namespace) -> Build | None:
        """The commit or the folder of the command line, if it has one."""
        if chosen.binaries:
            return cls(BASE, chosen.binaries.name, chosen.binaries, chosen.chart)
        if not chosen.commit:
            return None
        if os.environ.get("ANABRANCH_PROFILE") != "tune":
            sys.exit("bench: a commit is built with the tune profile, so use PROFILE=tune, or name --binaries")
        done = subprocess.run([SETUP / "release.sh", chosen.commit, "tune"], stdout=subprocess.PIPE, timeout=BUILD_SECONDS_MAX)
        if done.returncode != 0:
            sys.exit(f"bench: cannot build {chosen.commit}")
        folder = Path(done.stdout.decode().strip())
        return cls(BASE, chosen.commit, folder / "bin", folder / "source" / CHART.relative_to(ROOT))

    def __post_init__(self) -> None:
        for file in (*(self.binaries / name for name in PROGRAMS), self.chart / "Chart.yaml"):
            if not file.exists():
                sys.exit(f"bench: {file} is missing")

    def install(self, cluster: Cluster, values: list[str]) -> Testbed:
        """Uses the installation that a kept cluster has for this role if nothing has changed, and otherwise replaces it."""
        record = cluster.state.directory / f"{self.role}.json"
        files = [*(self.binaries / name for name in PROGRAMS), *sorted(self.chart.rglob("*"))]
        version = [*values, *(f"{file.resolve()} {file.stat().st_mtime_ns}" for file in files)]
        if record.exists():
            recorded = json.loads(record.read_text())
            earlier = Testbed(Installation(cluster, recorded["namespace"], recorded["helm"]))
            if recorded["version"] == version:
                return earlier
            record.unlink()
            uninstall(earlier)
        # An installation that failed has left a namespace too, but no record.
        for name in cluster.kubectl("get", "namespaces", "--output", "name").split():
            if name.startswith(f"namespace/{self.role}-"):
                cluster.kubectl("delete", name, "--wait=false", "--ignore-not-found")
        print(f"bench: installing {self.title} from {self.binaries}", file=sys.stderr)
        # The namespace before it may still be terminating. The name is also the tag of the image.
        namespace = f"{self.role}-{int(time.time())}"
        load_image(cluster, self.binaries, namespace)
        make_namespace(cluster, namespace)
        installation = install_chart(cluster, namespace, self.chart, [f"image.tag={namespace}", *values], "--skip-crds")
        record.write_text(json.dumps({"namespace": namespace, "helm": installation.helm, "version": version}))
        return Testbed(installation)


def apply_crds(cluster: Cluster) -> None:
    """All installations share the CRDs. Those of the working tree also fit the commit that it is compared with."""
    cluster.kubectl("apply", "--server-side", "--force-conflicts", "--filename", CHART / "crds")
    cluster.kubectl.until_established("--filename", CHART / "crds")


def uninstall(bed: Testbed) -> None:
    bed.delete(*bed.streams())
    done = bed.installation.run_helm("uninstall")
    if done.returncode != 0:
        raise RuntimeError(f"cannot uninstall {bed.installation.namespace}: {done.stderr.strip()}")
