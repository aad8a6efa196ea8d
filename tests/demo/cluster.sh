#!/bin/bash
# `make demo-cluster`: installs what the test cluster needs, and runs kubernetes.py.
set -euo pipefail
cd "$(dirname "$0")/.."
if [ "$(id -u)" != 0 ]; then
  echo "demo-cluster: the nodes are namespaces of this machine, which needs root: run it with sudo" >&2
  exit 1
fi
../tools/setup/packages.sh run
../tools/setup/packages.sh cluster
../tools/setup/prometheus.sh >/dev/null
python3 -m cluster build >/dev/null
venv=$(../tools/setup/python.sh requirements.txt)
PYTHONPATH=../tools PYTHONDONTWRITEBYTECODE=1 exec "$venv/bin/python" -m demo.kubernetes
