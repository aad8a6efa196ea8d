"""The command `anabranch`: replace Python by the program."""

from __future__ import annotations

import os
import sys

from anabranch import PROGRAM


def main() -> None:
    # The program is called `kubectl-anabranch` too.
    name = os.path.basename(sys.argv[0])
    os.execv(PROGRAM, ["anabranch" if name == "__main__.py" else name, *sys.argv[1:]])


if __name__ == "__main__":
    main()
