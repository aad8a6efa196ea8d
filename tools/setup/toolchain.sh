#!/bin/bash
# Make sure that Rust and Node.js are there, and print a folder to put first on the PATH.
#
# The folder links those that had to be installed into the cache. It is empty on a machine that has both.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
links=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}/bin
mkdir -p "$links"
PATH=$links:$PATH

# link FOLDER COMMAND…, unless the PATH leads to this folder. Only these commands: the folder may hold a Python or a compiler too.
link() {
  local folder=$1 name
  shift
  [ "$(command -v "$1")" != "$folder/$1" ] || return 0
  for name in "$@"; do ln --symbolic --force "$folder/$name" "$links/$name"; done
}

# The scripts of a build need Python.
command -v python3 >/dev/null || "$here/packages.sh" run >&2
rust=$("$here/rust.sh")
link "$rust" cargo cargo-clippy cargo-fmt clippy-driver rustc rustdoc rustfmt
# What Vite needs to build the console.
node=$("$here/node.sh" 18)
link "$node" node npm npx
echo "$links"
