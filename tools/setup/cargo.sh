#!/bin/bash
# cargo with the RocksDB and the toolchain of the cache: cargo.sh ARGUMENTS…
set -euo pipefail
setup=$(cd "$(dirname "$0")" && pwd)
PATH=$("$setup/toolchain.sh"):$PATH
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-${ANABRANCH_CACHE:-$HOME/.cache/anabranch}/target}

profile=dev selects_package=
features=(--package anabranch-features)
previous=
for argument in "$@"; do
  [ "$previous" != --profile ] || profile=$argument
  previous=$argument
  case $argument in
    --) break ;;
    --release | -r) profile=release ;;
    --profile=*) profile=${argument#*=} ;;
    -p | --package | --package=*) selects_package=1 ;;
    --test | --test=* | --bin* | --example*) features+=(--test features) ;;
  esac
done
# shellcheck source=tools/setup/cargo-env.sh
. "$setup/cargo-env.sh" "$profile"
# One package alone would select other features of the dependencies, and compile them again. `cargo run` takes only one package.
if [ "$profile" = dev ] && [ -n "$selects_package" ] && [[ $1 =~ ^(build|check|clippy|test)$ ]]; then
  set -- "$1" "${features[@]}" "${@:2}"
fi
# Unless the user has a wrapper, such as sccache.
[ "$profile" != dev ] || [ "$1" != test ] || export RUSTC_WRAPPER=${RUSTC_WRAPPER:-$setup/rustc.sh}
# Clippy records the absolute path of its settings, so the file of another clone would make it check every crate again.
if [ "$1" = clippy ]; then
  export CLIPPY_CONF_DIR=$CARGO_TARGET_DIR
  cmp -s "$setup/../../clippy.toml" "$CLIPPY_CONF_DIR/clippy.toml" || install -D -m 644 -t "$CLIPPY_CONF_DIR" "$setup/../../clippy.toml"
fi

# One at a time: parts of the tests run side by side.
(cd "$setup/../.." && flock "$setup/mtimes.py" "$setup/mtimes.py" "$CARGO_TARGET_DIR")
exec cargo "$@"
