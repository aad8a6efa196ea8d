#!/bin/bash
# The aws CLI.
set -euo pipefail
cd "$(dirname "$0")"
venv=$(../../../tools/setup/python.sh ../../../tools/setup/aws-cli.txt)
PATH="$venv/bin:$PATH" exec ../../../tools/setup/with-server.sh -- ./round_trip.sh
