"""The Helm chart, as `helm package` makes it, with the name of the published image."""

from __future__ import annotations

import re
import shutil

from dist import archives
from dist.release import ROOT, Release

SOURCE = ROOT / "charts/anabranch"


def build(release: Release) -> None:
    versions = set(re.findall(r"^(?:version|appVersion): (.+)$", (SOURCE / "Chart.yaml").read_text(), re.MULTILINE))
    if versions != {release.version}:
        raise SystemExit(
            f"dist: set `version` and `appVersion` in {SOURCE / 'Chart.yaml'} to {release.version}, as in Cargo.toml"
        )
    folder = release.stage("chart") / "anabranch"
    ignored = (SOURCE / ".helmignore").read_text().split()
    shutil.copytree(SOURCE, folder, ignore=shutil.ignore_patterns(*ignored))
    values = (folder / "values.yaml").read_text()
    values, count = re.subn(r"^  repository: localhost/anabranch$", f"  repository: {release.image}", values, flags=re.MULTILINE)
    if count != 1:
        raise SystemExit("dist: values.yaml of the chart has no line `repository: localhost/anabranch`")
    (folder / "values.yaml").write_text(values)
    archives.tar_gz(release, folder, f"anabranch-{release.version}.tgz")
