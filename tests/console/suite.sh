#!/bin/bash
# The console in a browser: suite.sh [ARGUMENTS OF PYTEST…], or suite.sh --pictures for those of the documentation.
# suite.sh --cluster tests it with the Roles of a real API server.
set -euo pipefail
cd "$(dirname "$0")/.."
../tools/setup/packages.sh console
venv=$(../tools/setup/python.sh console/requirements.txt)
export PYTHONPATH=$PWD PYTHONDONTWRITEBYTECODE=1
[ "${1:-}" != --pictures ] || exec "$venv/bin/python" -m console.screenshots
[ "${1:-}" != --cluster ] || exec "$venv/bin/python" -m pytest console/in_cluster.py
../tools/setup/console.sh >/dev/null
(cd ../dataplane/api/console/ui && npm run --silent check && npm run --silent test)
[ -z "${ONLY:-}" ] || set -- -k "$ONLY" "$@"
exec "$venv/bin/python" -m pytest -n 2 --durations 15 "$@" console
