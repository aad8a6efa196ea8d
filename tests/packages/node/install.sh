#!/bin/bash
# Print the folder with Jest, Vitest and the AWS SDK; install them if they are not in the cache.
set -euo pipefail
cd "$(dirname "$0")"
cache=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}
PATH="$(../../../tools/setup/node.sh):$PATH"

folder="$cache/node/$(sha256sum package.json | cut -c1-16)"
mkdir -p "$folder"
exec 9>"$folder/lock"
flock --timeout 900 9 || { echo "setup: another process has held $folder/lock for 15 minutes" >&2; exit 1; }
if [ ! -e "$folder/.complete" ]; then
  echo "setup: installing with npm: Jest, Vitest and @aws-sdk/client-kinesis" >&2
  cp package.json "$folder/"
  (cd "$folder" && npm install --silent --no-audit --no-fund) >&2
  touch "$folder/.complete"
fi
echo "$folder/node_modules"
