#!/bin/bash
# cargo with the RocksDB of the cache, and with the pages of the console: cargo.sh ARGUMENTS…
set -euo pipefail
setup=$(cd "$(dirname "$0")" && pwd)
"$setup/rust.sh"
"$setup/console.sh"
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-${ANABRANCH_CACHE:-$HOME/.cache/anabranch}/target}
ROCKSDB_LIB_DIR=$("$setup/rocksdb.sh")
export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1
# One at a time: parts of the tests run side by side.
(cd "$setup/../.." && flock "$setup/mtimes.py" "$setup/mtimes.py" "$CARGO_TARGET_DIR")
exec cargo "$@"
