#!/bin/bash
# Print the path of kinesalite, another implementation of the Kinesis API. Installed once, with npm.
set -euo pipefail
version=3.3.3
folder=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}/kinesalite-$version
mkdir -p "$folder"
exec 9>"$folder/lock"
flock 9
if [ ! -e "$folder/.complete" ]; then
  echo "setup: installing with npm: kinesalite $version" >&2
  PATH=$("$(dirname "$0")/node.sh"):$PATH
  npm install --prefix "$folder" --silent --no-audit --no-fund --ignore-scripts --omit=optional "kinesalite@$version" >&2
  touch "$folder/.complete"
fi
echo "$folder/node_modules/kinesalite"
