#!/bin/bash
# Build the console's pages into dataplane/console/ui/dist, which the program contains, if their sources changed.
set -euo pipefail
cd "$(dirname "$0")/../../dataplane/console/ui"
cache=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}

if ! command -v node >/dev/null || ! command -v npm >/dev/null || [ "$(node --print 'process.versions.node.split(".")[0]')" -lt 18 ]; then
  echo "setup: without Node.js 18 or newer and npm, the program will have no console; on Debian: apt-get install nodejs npm" >&2
  [ -e dist.sha256 ] || echo "no pages" >dist.sha256
  exit 0
fi

# The program is compiled again when dist.sha256 changes.
sources=$(find . \( -name dist -o -name node_modules \) -prune -o -type f ! -name dist.sha256 -print0 | sort -z | xargs -0 sha256sum | sha256sum)
is_built() { [ -e dist/index.html ] && [ "$(cat dist.sha256 2>/dev/null)" = "$sources" ]; }
is_built && exit 0
mkdir -p "$cache/node"
exec 9>"$cache/node/.console.lock"
flock 9
is_built && exit 0

modules="$cache/node/$(sha256sum package.json package-lock.json | sha256sum | cut -c1-16)"
if [ ! -e "$modules/.complete" ]; then
  echo "setup: installing with npm: what builds the console" >&2
  mkdir -p "$modules"
  cp package.json package-lock.json "$modules/"
  (cd "$modules" && npm ci --silent --no-audit --no-fund >&2)
  touch "$modules/.complete"
fi
# A folder that someone installed by hand stays.
if [ ! -d node_modules ] || [ -L node_modules ]; then
  ln --symbolic --force --no-dereference "$modules/node_modules" node_modules
fi
npm run --silent build -- --logLevel warn >&2
echo "$sources" >dist.sha256
