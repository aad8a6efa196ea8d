#!/bin/bash
# Flink with its official Kinesis connector, on a Flink cluster of its own. Arguments go to Maven.
set -euo pipefail
cd "$(dirname "$0")"
setup=$(cd ../../../tools/setup && pwd)

"$setup/packages.sh" java

"$setup/with-server.sh" --manifests "$PWD/streams.yaml" -- mvn --quiet --batch-mode --no-transfer-progress test "$@"
