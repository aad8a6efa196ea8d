#!/bin/bash
# Print the folder of a compiled RocksDB; compile it if it is not in the cache.
#
#   rocksdb.sh [TARGET]    for this machine, or for the target aarch64-unknown-linux-gnu
#
# The sources are those of the crate `librocksdb-sys`. The crate's own build script compiles 343 files one by one, and each reads
# the same headers again. This script joins the files of a folder to units of up to twenty, which takes less than half of the
# processor time. The crate takes the library by ROCKSDB_LIB_DIR and ROCKSDB_STATIC (see the Makefile).
#
# An interrupted build keeps the units that are compiled.
set -euo pipefail
cd "$(dirname "$0")/../.."
cache=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}
files_per_unit=20

# The definitions are those that the crate's build script has for Linux.
flags=(-std=c++20 -O2 -fPIC -ffunction-sections -fdata-sections -w -include cstdint
  -DNDEBUG=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX
  -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT)
host=$(rustc -vV | sed -n 's/^host: //p')
target=${1:-$host}
compiler=c++ archiver=ar
if [ "$target" != "$host" ]; then
  compiler=${target/-unknown-/-}-g++ archiver=${target/-unknown-/-}-ar
fi
# RocksDB chooses its CRC-32C when it is compiled. Every x86-64 server processor since 2010 has these instructions. On ARM,
# RocksDB asks the processor before it uses them.
case $target in
  x86_64-*) flags+=(-msse4.2 -mpclmul) ;;
  aarch64-*) flags+=(-march=armv8-a+crc+crypto) ;;
esac

# The key is what goes into the library.
version=$(awk '/^name = "librocksdb-sys"$/ { getline; gsub(/version = |"/, ""); print }' Cargo.lock)
key=$(printf '%s\n' "$version" "$target" "$("$compiler" -dumpfullversion)" "$files_per_unit" "${flags[@]}" | sha256sum | cut -c1-16)
folder=$cache/rocksdb/$key
units=$folder/units

# Writes the units, a list of includes each, and `units/list`: how many bytes of source a unit has, and its path without the ending.
# The largest is first, because it takes the longest.
write_units() {
  mkdir -p "$units"
  { grep --invert-match '^util/build_version.cc$' "$crate/rocksdb_lib_sources.txt"; echo ../build_version.cc; } \
    | awk -F/ -v units="$units" -v most="$files_per_unit" -v crate="$crate/rocksdb/" '
        { number = files[$1]++
          unit = units "/" ($1 == ".." ? "version" : $1) "-" int(number / most)
          text[unit] = text[unit] "#include \"" $0 "\"\n"
          while ((getline line < (crate $0)) > 0) bytes[unit] += length(line) }
        END { for (unit in text) { printf "%s", text[unit] > (unit ".cc"); print bytes[unit], unit } }' \
    | sort --numeric-sort --reverse >"$units/list"
}

# On a terminal one line that changes, in a log a line every half minute.
say_how_far() {
  local every=30 end='\n' bytes unit finished ready all left ready_before=
  if [ -t 2 ]; then every=1 end='\033[K\r'; fi
  while true; do
    finished=0 ready=0 all=0 left=
    while read -r bytes unit; do
      all=$((all + bytes))
      if [ -e "$unit.o" ]; then finished=$((finished + 1)) ready=$((ready + bytes)); fi
    done <"$units/list"
    # What an interrupted build has left behind says nothing about the pace of this one.
    ready_before=${ready_before:-$ready}
    if [ "$ready" -gt "$ready_before" ]; then
      left=", about $((SECONDS * (all - ready) / (ready - ready_before) / 60 + 1)) min left"
    fi
    printf "setup: RocksDB: %d of %d units, %d min %02d s%s$end" \
      "$finished" "$(wc -l <"$units/list")" $((SECONDS / 60)) $((SECONDS % 60)) "$left" >&2
    sleep "$every"
  done
}

compile() {
  crate=$(cargo metadata --locked --format-version 1 --filter-platform "$target" \
    | grep --only-matching '"manifest_path":"[^"]*/librocksdb-sys-[^"]*/Cargo.toml"' | cut -d'"' -f4 | xargs dirname)
  flags+=(-I"$crate/rocksdb/include" -I"$crate/rocksdb" -I"$crate")
  write_units
  SECONDS=0
  echo "setup: compiling RocksDB $version, once; this usually takes 5 to 12 minutes on two cores" >&2
  say_how_far >/dev/null 9>&- &
  trap 'kill $!' EXIT
  # Only a whole unit gets its name.
  cut -d' ' -f2 "$units/list" | xargs -P "$(nproc)" -I '{}' \
    sh -c '[ -e "$0.o" ] || { "$@" -c "$0.cc" -o "$0.part" && mv "$0.part" "$0.o"; }' '{}' "$compiler" "${flags[@]}" >&2
  "$archiver" crs "$folder/librocksdb.part" "$units"/*.o
  mv "$folder/librocksdb.part" "$folder/librocksdb.a"
  rm -r "$units"
}

if [ ! -e "$folder/librocksdb.a" ]; then
  mkdir -p "$folder"
  # A second build at the same time waits for the library of the first.
  exec 9>"$folder/lock"
  flock 9
  [ -e "$folder/librocksdb.a" ] || (compile)
fi
# The linker looks here first, and so links the C++ library statically. That of Debian 12 calls `arc4random`, which glibc has since
# version 2.36. The library gets a function of its own with this name, so that the programs start with glibc 2.34.
cxx_library=$("$compiler" -print-file-name=libstdc++.a)
if [ ! -e "$folder/libstdc++.a" ] && [ -e "$cxx_library" ]; then
  part=$(mktemp -d "$folder/part.XXXXXX")
  cp "$cxx_library" "$part/"
  "$compiler" -x c -O2 -fPIC -c -o "$part/arc4random.o" - <<'C'
#include <stdlib.h>
#include <unistd.h>
unsigned arc4random(void) {
  unsigned value;
  if (getentropy(&value, sizeof value)) abort();
  return value;
}
C
  "$archiver" rs "$part/libstdc++.a" "$part/arc4random.o" >&2
  mv "$part/libstdc++.a" "$folder/"
  rm -r "$part"
fi
echo "$folder"
