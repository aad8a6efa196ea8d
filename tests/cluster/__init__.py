"""A real Kubernetes of several nodes on one machine, for tests and developers: `python3 -m cluster up`. See README.md.

Standard library only, so that it runs before anything is installed.
"""

import sys
from pathlib import Path

# For `image`, which writes the images of the nodes.
sys.path.append(str(Path(__file__).resolve().parents[2] / "tools"))
