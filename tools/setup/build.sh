#!/bin/bash
# Build binaries of the workspace: build.sh dev|tune|release [PACKAGE…]. By default those that the tests and the packages need.
set -euo pipefail
cd "$(dirname "$0")/../.."
profile=${1:?usage: build.sh dev|tune|release [PACKAGE…]}
shift
[ $# -gt 0 ] || set -- anabranch anabranch-operator anabranch-bench

case $profile in
  # For dev, cargo.sh adds the package `anabranch-features`, so that the unit tests use the same build of the libraries.
  dev | tune | release) exec tools/setup/cargo.sh build --locked --profile "$profile" "${@/#/--package=}" ;;
  *) echo "build.sh: no profile is called $profile: choose dev, tune or release" >&2; exit 2 ;;
esac
