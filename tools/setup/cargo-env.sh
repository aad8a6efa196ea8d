# shellcheck shell=bash
# Source this file to tell cargo where RocksDB and the profile data are: `. cargo-env.sh dev|tune|release`.

# Adds flags to those of RUSTFLAGS. Flags are separated by 0x1f here, so a path may contain spaces.
add_rust_flags() {
  rust_flags+=("$@")
  CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${rust_flags[*]}")
  export CARGO_ENCODED_RUSTFLAGS
}

# The profiles dev and tune link the shared library of conda-forge, which saves compiling it. Without micromamba, and in the
# release profile, RocksDB is compiled and linked statically, so that the binary runs on other machines.
rocksdb_environment() {
  local setup version prefix
  setup=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
  version=$(awk '/^name = "librocksdb-sys"$/ { getline; gsub(/.*\+|"/, ""); print }' "$setup/../../Cargo.lock")
  if [ "$1" != release ] && prefix=$("$setup/conda.sh" "rocksdb/conda-$version" "rocksdb=$version"); then
    export ROCKSDB_LIB_DIR=$prefix/lib
    unset ROCKSDB_STATIC
    add_rust_flags "-Clink-arg=-Wl,-rpath,$ROCKSDB_LIB_DIR"
  else
    ROCKSDB_LIB_DIR=$("$setup/rocksdb.sh")
    export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1
  fi
}

# Profile-guided optimisation (ADR 38). The path depends only on the content, so that clones share their builds.
use_profile_data() {
  local packed unpacked
  packed=$(dirname "${BASH_SOURCE[0]}")/../pgo/anabranch.profdata.gz
  unpacked=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}/pgo/$(cksum <"$packed" | cut -d ' ' -f 1).profdata
  if [ ! -e "$unpacked" ]; then
    mkdir -p "$(dirname "$unpacked")"
    gunzip <"$packed" >"$unpacked.$$"
    mv "$unpacked.$$" "$unpacked"
  fi
  # Each function that has changed since the recording would cause a warning.
  add_rust_flags -Cllvm-args=-no-pgo-warn-mismatch "-Cprofile-use=$unpacked"
}

read -ra rust_flags <<<"${RUSTFLAGS:-}"
rocksdb_environment "$1"
case $1 in
  # This saves a tenth of the first build. With `lto = "off"` in the profile, Cargo would compile a library differently as soon
  # as a build script uses it too, and then compile everything that depends on it again.
  dev) add_rust_flags -Clto=off ;;
  tune) add_rust_flags -Cforce-frame-pointers=yes ;;
  release) [[ ${RUSTFLAGS:-} == *profile-generate* ]] || use_profile_data ;;
esac
