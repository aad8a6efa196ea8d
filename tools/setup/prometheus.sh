#!/bin/bash
# Print a folder with `prometheus` and `promtool`: the machine's, or those of Debian's package, unpacked into the cache. Unpacked
# and not installed, because the package starts a server.
set -euo pipefail

if command -v promtool >/dev/null && command -v prometheus >/dev/null; then
  dirname "$(command -v promtool)"
  exit 0
fi
folder=$("$(dirname "$0")/debian.sh" prometheus)
echo "$folder/usr/bin"
