#!/bin/bash
# Build binaries of the workspace: build.sh dev|release [BINARY…]. By default those that the tests and the packages need.
set -euo pipefail
cd "$(dirname "$0")/../.."
profile=${1:?usage: build.sh dev|release [BINARY…]}
shift
[ $# -gt 0 ] || set -- anabranch anabranch-operator anabranch-bench

case $profile in
  # With the features of the whole workspace, so that the unit tests use the same build of the dependencies.
  dev) exec tools/setup/cargo.sh build --locked --workspace "${@/#/--bin=}" ;;
  # Without the features that only tests need.
  release) exec tools/setup/cargo.sh build --locked --release "${@/#/--package=}" ;;
  *) echo "build.sh: no profile is called $profile: choose dev or release" >&2; exit 2 ;;
esac
