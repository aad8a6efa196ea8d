#!/bin/bash
# Print the folder with the console's npm packages; install them if they are not in the cache.
#
# They are for its checks and for the licences of a release. dataplane/api/console/build.rs installs its own.
set -euo pipefail
setup=$(cd "$(dirname "$0")" && pwd)
cache=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}
node=$("$setup/node.sh" 18)
cd "$setup/../../dataplane/api/console/ui"

modules="$cache/node/$(sha256sum package.json package-lock.json | sha256sum | cut -c1-16)"
mkdir -p "$modules"
exec 9>"$cache/node/.console.lock"
flock 9
if [ ! -e "$modules/.complete" ]; then
  echo "setup: installing with npm: the packages of the console" >&2
  cp package.json package-lock.json "$modules/"
  (cd "$modules" && PATH=$node:$PATH npm ci --silent --no-audit --no-fund >&2)
  touch "$modules/.complete"
fi
# A folder that someone installed by hand stays.
if [ ! -d node_modules ] || [ -L node_modules ]; then
  ln --symbolic --force --no-dereference "$modules/node_modules" node_modules
fi
echo "$modules/node_modules"
