#!/bin/bash
# The tests of every crate of the workspace, or those whose name contains $ONLY.
set -euo pipefail
setup=$(cd "$(dirname "$0")" && pwd)
# The tests of the wire formats compare them with the newest service model.
BOTOCORE_KINESIS_MODEL=$("$setup/model.sh")
export BOTOCORE_KINESIS_MODEL
exec "$setup/cargo.sh" test --locked --workspace --no-fail-fast ${ONLY:+"$ONLY"}
