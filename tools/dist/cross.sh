#!/bin/bash
# Compile `anabranch` and `anabranch-bench` for 64-bit ARM, start the first in an emulator, and print their folder. The first time
# takes half an hour to an hour on two cores.
set -euo pipefail
cd "$(dirname "$0")/../.."
target=aarch64-unknown-linux-gnu
tools=aarch64-linux-gnu

tools/setup/packages.sh dist >&2
rustup target add "$target" >&2
ROCKSDB_LIB_DIR=$(tools/setup/rocksdb.sh "$target")
export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1
export CARGO_TARGET_DIR=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}/target-arm64
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=$tools-gcc
# The packages contain no line tables.
export CARGO_PROFILE_RELEASE_DEBUG=false

cargo build --release --locked --package anabranch --package anabranch-bench --target "$target" >&2
qemu-aarch64-static -L "/usr/$tools" "$CARGO_TARGET_DIR/$target/release/anabranch" --version >&2
echo "$CARGO_TARGET_DIR/$target/release"
