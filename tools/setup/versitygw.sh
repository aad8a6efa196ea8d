#!/bin/bash
# Print the path of versitygw, a server of the S3 API over a folder. Compiled once, from the Go module.
set -euo pipefail
version=1.8.0
program=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}/versitygw-$version/versitygw
# Workers of the tests ask at the same time.
mkdir -p "$(dirname "$program")"
exec 9>"$(dirname "$program")/lock"
flock 9
if [ ! -x "$program" ]; then
  echo "setup: compiling versitygw $version, once" >&2
  PATH=$("$(dirname "$0")/go.sh"):$PATH
  GOBIN=$(dirname "$program") GOTOOLCHAIN=local go install "github.com/versity/versitygw/cmd/versitygw@v$version" >&2
fi
echo "$program"
