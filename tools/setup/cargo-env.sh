# shellcheck shell=bash
# Source this file to tell cargo where RocksDB is: `. cargo-env.sh dev|release`.
#
# The dev profile links the shared library of conda-forge, which saves compiling it. Without micromamba, and in the release
# profile, RocksDB is compiled and linked statically, so that the binary runs on other machines.
rocksdb_environment() {
  local setup version prefix
  setup=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
  version=$(awk '/^name = "librocksdb-sys"$/ { getline; gsub(/.*\+|"/, ""); print }' "$setup/../../Cargo.lock")
  if [ "$1" = dev ] && prefix=$("$setup/conda.sh" "rocksdb/conda-$version" "rocksdb=$version"); then
    export ROCKSDB_LIB_DIR=$prefix/lib
    unset ROCKSDB_STATIC
    # Flags are separated by 0x1f here, so the path may contain spaces.
    local flags
    read -ra flags <<<"${RUSTFLAGS:-}"
    flags+=("-Clink-arg=-Wl,-rpath,$ROCKSDB_LIB_DIR")
    CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}")
    export CARGO_ENCODED_RUSTFLAGS
  else
    ROCKSDB_LIB_DIR=$("$setup/rocksdb.sh")
    export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1
  fi
}
rocksdb_environment "$1"
