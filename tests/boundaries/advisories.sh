#!/bin/bash
# Fail if a crate in `Cargo.lock` has a security advisory that `deny.toml` does not list.
#
# Exits with 77, which `tests/run` reports as skipped except for root, if the RustSec database cannot be reached.
set -euo pipefail
cd "$(dirname "$0")/../.."
cache=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}
database=https://github.com/RustSec/advisory-db

if ! GIT_TERMINAL_PROMPT=0 timeout 30 git ls-remote "$database" HEAD >/dev/null; then
  echo "advisories are not checked: $database cannot be reached"
  exit 77
fi
tests/boundaries/install-deny.sh
exec timeout 900 "$cache/tools/bin/cargo-deny" --locked check advisories
