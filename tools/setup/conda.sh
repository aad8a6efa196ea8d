#!/bin/bash
# Install packages of conda-forge into a folder of the cache, once, and print its path: conda.sh FOLDER PACKAGE=VERSION…
#
# Fails if micromamba is missing or cannot install them. Callers then build the package, or say what they skip.
set -euo pipefail
prefix=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}/${1:?usage: conda.sh FOLDER PACKAGE=VERSION…}
shift
packages=$*

is_installed() { [ "$(cat "$prefix/.complete" 2>/dev/null)" = "$packages" ]; }
if ! is_installed; then
  command -v micromamba >/dev/null || exit 1
  mkdir -p "$(dirname "$prefix")"
  # Parts of the tests that run side by side ask for the same packages.
  exec 9>"$prefix.lock"
  flock 9
fi
if ! is_installed; then
  echo "setup: installing from conda-forge: $packages" >&2
  rm -rf "$prefix"
  timeout 900 micromamba create --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "$@" >&2
  echo "$packages" >"$prefix/.complete"
fi
echo "$prefix"
