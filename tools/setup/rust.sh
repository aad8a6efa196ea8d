#!/bin/bash
# Print the folder of a Rust that is new enough: the machine's, else one that this script installs into the cache.
#
# It tries rustup, conda-forge and Debian's packages, in this order. None of them needs root or changes the machine's own Rust.
set -euo pipefail
cd "$(dirname "$0")/../.."
cache=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}
wanted=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
folder=$cache/rust/$wanted

is_new_enough() {
  local found
  [ -x "$1/cargo" ] && found=$("$1/rustc" --version 2>/dev/null | cut -d' ' -f2) &&
    printf '%s\n' "$wanted" "$found" | sort --version-sort --check=quiet
}

# Each source prints the folder of its binaries. `set -e` does not hold in them, because they are called in a condition.
from_rustup() {
  command -v rustup >/dev/null || return
  echo "setup: installing with rustup: Rust $wanted" >&2
  local cargo
  export RUSTUP_HOME=$folder/rustup
  timeout 900 rustup toolchain install "$wanted" --no-self-update --profile minimal --component clippy,rustfmt >&2 &&
    cargo=$(rustup which --toolchain "$wanted" cargo) && dirname "$cargo"
}

from_conda_forge() {
  local prefix
  prefix=$(tools/setup/conda.sh "rust/$wanted/conda" "rust=$wanted") && echo "$prefix/bin"
}

# Debian keeps a recent Rust to build its browsers. The packages are unpacked, not installed, because they conflict with `rustc`.
from_debian() {
  command -v apt-get >/dev/null || return
  local root=$folder/debian packages=(cargo-web rustc-web rustfmt-web rust-web-clippy) file libraries
  local apt=(timeout 900 apt-get -qq -o "Dir::State::Lists=$root/apt" -o "Dir::Cache=$root/apt" -o Debug::NoLocking=true)
  echo "setup: unpacking Debian packages: ${packages[*]}" >&2
  rm -rf "$root" && mkdir -p "$root/apt/partial" "$root/apt/archives/partial" "$root/wrappers" &&
    "${apt[@]}" update >&2 &&
    "${apt[@]}" install --download-only --reinstall --no-install-recommends "${packages[@]}" >&2 || return
  for file in "$root"/apt/archives/*.deb; do dpkg-deb --extract "$file" "$root" || return; done
  rm -r "$root/apt"
  libraries=$root/usr/lib/$(uname -m)-linux-gnu
  for file in "$root"/usr/bin/{cargo,cargo-clippy,cargo-fmt,clippy-driver,rustc,rustdoc,rustfmt}; do
    # shellcheck disable=SC2016 # the wrapper expands them
    printf '#!/bin/bash\nLD_LIBRARY_PATH=%q${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH} exec %q "$@"\n' "$libraries" "$file" \
      >"$root/wrappers/${file##*/}" || return
  done
  chmod +x "$root"/wrappers/* && echo "$root/wrappers"
}

if cargo=$(command -v cargo) && is_new_enough "$(dirname "$cargo")"; then
  dirname "$cargo"
  exit 0
fi

mkdir -p "$folder"
exec 9>"$folder/lock"
flock 9
if ! is_new_enough "$folder/bin"; then
  echo "setup: this machine has no Rust $wanted or newer; installing it into $folder" >&2
  for source in from_rustup from_conda_forge from_debian; do
    if installed=$("$source") && is_new_enough "$installed"; then
      ln --symbolic --force --no-dereference "$installed" "$folder/bin"
      break
    fi
  done
fi
if ! is_new_enough "$folder/bin"; then
  echo "setup: neither rustup, conda-forge nor Debian gave Rust $wanted. Install it from https://rustup.rs and run make again." >&2
  exit 1
fi
echo "$folder/bin"
