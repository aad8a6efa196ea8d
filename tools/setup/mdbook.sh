#!/bin/bash
# Print the path of mdBook: compile the pinned version into the cache if it is not there yet.
set -euo pipefail
version=0.5.4
cache=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}
mdbook="$cache/tools/mdbook-$version/bin/mdbook"

if [ ! -x "$mdbook" ]; then
  echo "setup: compiling mdBook $version into $cache/tools (a few minutes, once)" >&2
  target=$(mktemp --directory)
  trap 'rm -rf "$target"' EXIT
  # The book is small, so an unoptimised mdBook is fast enough and compiles in a fraction of the time.
  CARGO_TARGET_DIR="$target" CARGO_PROFILE_DEV_DEBUG=0 nice cargo install --locked --quiet --debug \
    --root "$cache/tools/mdbook-$version" --no-default-features --features search "mdbook@$version" >&2
fi
echo "$mdbook"
