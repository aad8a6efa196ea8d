#!/bin/bash
# Install AWS's runtime client for Node.js into the cache, once, and print the command that runs the function.
set -euo pipefail
cd "$(dirname "$0")"
cache=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}
PATH="$(../../../../tools/setup/node.sh 22):$PATH"

modules="$cache/node/$(sha256sum package.json package-lock.json | sha256sum | cut -c1-16)"
if [ ! -e "$modules/.complete" ]; then
  echo "setup: compiling aws-lambda-ric, once" >&2
  mkdir -p "$modules"
  cp package.json package-lock.json "$modules/"
  # It compiles C++. Without the folder of the headers, it would download them.
  headers=$(node --print 'path.resolve(process.execPath, "../..")')
  # conda-forge has the headers of libuv beside those of Node.js, not among them.
  (cd "$modules" && CPATH=$headers/include npm_config_nodedir=$headers npm ci --silent --no-audit --no-fund >&2)
  touch "$modules/.complete"
fi
echo "env _HANDLER=index.handler LAMBDA_TASK_ROOT=$PWD $(command -v node) $modules/node_modules/aws-lambda-ric/index.mjs"
