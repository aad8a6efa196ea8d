#!/bin/bash
# The console in a browser: suite.sh [ARGUMENTS OF PYTEST…], or suite.sh --pictures for those of the documentation.
set -euo pipefail
cd "$(dirname "$0")/.."
../tools/setup/packages.sh console
venv=$(../tools/setup/python.sh console/requirements.txt)
export PYTHONPATH=$PWD PYTHONDONTWRITEBYTECODE=1
[ "${1:-}" != --pictures ] || exec "$venv/bin/python" -m console.screenshots
../tools/setup/console.sh >/dev/null
(cd ../dataplane/api/console/ui && npm run --silent check && npm run --silent test)
[ -z "${ONLY:-}" ] || set -- -k "$ONLY" "$@"
exec "$venv/bin/python" -m pytest -n 2 --durations 15 "$@" console
