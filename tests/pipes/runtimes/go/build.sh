#!/bin/bash
# Compile the function into the cache, and print the command that runs it.
set -euo pipefail
cd "$(dirname "$0")"
cache=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}
PATH="$(../../../../tools/setup/go.sh 1.26):$PATH"
export GOMODCACHE=$cache/go/modules GOCACHE=$cache/go/build GOFLAGS=-mod=readonly
go build -o "$cache/runtimes/go" . >&2
echo "$cache/runtimes/go"
