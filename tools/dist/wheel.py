"""Python wheels that contain the program, a small module and a plugin for pytest."""

from __future__ import annotations

import base64
import hashlib
from pathlib import Path

from dist import archives, documents
from dist.release import FILES, KUBECTL_PLUGIN, Program, Release

METADATA = """\
Metadata-Version: 2.4
Name: anabranch
Version: {version}
Summary: A server for the Amazon Kinesis Data Streams API, with fixtures for pytest
License-Expression: Apache-2.0
License-File: LICENSE
License-File: THIRD-PARTY-LICENSES
Keywords: kinesis,aws,streaming,testing,pytest
Classifier: Framework :: Pytest
Classifier: Operating System :: POSIX :: Linux
Requires-Python: >=3.9
Description-Content-Type: text/markdown

{description}"""

ENTRY_POINTS = f"""\
[console_scripts]
anabranch = anabranch.__main__:main
{KUBECTL_PLUGIN} = anabranch.__main__:main

[pytest11]
anabranch = anabranch.pytest_plugin
"""


def build(release: Release, program: Program) -> None:
    tag = f"py3-none-manylinux_{program.glibc.replace('.', '_')}_{program.architecture.machine}"
    root = release.stage(f"wheel-{program.architecture.name}")
    for file in (FILES / "python/anabranch").iterdir():
        if file.is_file():
            archives.copy(file, root / "anabranch" / file.name)
    program.install(root / "anabranch/bin")

    about = root / f"anabranch-{release.version}.dist-info"
    documents.write_licences(about / "licenses")
    description = (FILES / "python/README.md").read_text()
    (about / "METADATA").write_text(METADATA.format(version=release.version, description=description))
    (about / "WHEEL").write_text(f"Wheel-Version: 1.0\nGenerator: anabranch\nRoot-Is-Purelib: false\nTag: {tag}\n")
    (about / "entry_points.txt").write_text(ENTRY_POINTS)
    listed = [_record(root, path) for path in sorted(root.rglob("*")) if path.is_file()]
    (about / "RECORD").write_text("\n".join([*listed, f"{about.name}/RECORD,,", ""]))
    archives.zip_file(release, root, f"anabranch-{release.version}-{tag}.whl")


def _record(root: Path, path: Path) -> str:
    content = path.read_bytes()
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")
    return f"{path.relative_to(root)},sha256={digest},{len(content)}"
