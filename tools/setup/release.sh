#!/bin/bash
# Build a commit, from the last release on, into the cache, once, and print its folder: release.sh COMMIT [dev|tune]
#
# The folder has the binaries in bin/, built with our profile of that name, and the unchanged sources in source/.
set -euo pipefail
setup=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$setup/../.." && pwd)
cache=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}
name=${1:?usage: release.sh COMMIT [dev|tune]}
profile=${2:-dev}
if ! commit=$(git -C "$root" rev-parse --quiet --verify "$name^{commit}"); then
  echo "release.sh: this clone has no commit $name: if it is shallow, run git fetch --unshallow" >&2
  exit 1
fi
folder=$cache/releases/${commit:0:7}
case $profile in
  dev) output=debug ;;
  tune) output=tune folder+=-tune ;;
  *) echo "release.sh: choose the profile dev or tune, and not $profile" >&2; exit 2 ;;
esac
work=$cache/releases/work-$profile

# Copies the compiled dependencies. A shared target folder would not do: the binaries of the release have the names of ours.
seed_target() {
  local ours=${CARGO_TARGET_DIR:-$cache/target}/$output
  mkdir -p "$work/target/$output"
  [ -d "$ours/deps" ] || return 0
  # Cargo holds this lock while it writes.
  flock "$ours/.cargo-lock" tar -C "$ours" --format=posix --exclude='*anabranch*' --exclude='*.rcgu.o' -cf - .fingerprint build deps |
    tar -C "$work/target/$output" -xf -
}

# Writes only the files that differ from the last commit in this folder, so that Cargo compiles only those again.
check_out() {
  mkdir -p "$work/source"
  GIT_INDEX_FILE=$work/index git -C "$root" --work-tree="$work/source" read-tree -u --reset "$commit"
}

build() {
  local binaries=(anabranch anabranch-operator anabranch-bench) flags=()
  echo "setup: compiling $name with the $profile profile, once" >&2
  rm -rf "$folder"
  mkdir -p "$folder/source" "$folder/bin"
  git -C "$root" archive "$commit" | tar -C "$folder/source" -xf -
  # Releases have little in common, so a dev build starts afresh. The commits of an experiment have much.
  [ "$profile" = tune ] || rm -rf "$work"
  check_out
  PATH=$("$setup/toolchain.sh"):$PATH
  # shellcheck source=tools/setup/cargo-env.sh
  . "$setup/cargo-env.sh" "$profile"
  "$setup/release_workspace.py" "$root" "$work/source"
  if [ "$profile" = dev ]; then
    flags+=(--package=our-features)
    export CARGO_INCREMENTAL=0
  fi
  seed_target
  (cd "$work/source" && CARGO_TARGET_DIR=$work/target cargo build --profile "$profile" "${flags[@]}" "${binaries[@]/#/--package=}")
  (cd "$work/target/$output" && cp "${binaries[@]}" "$folder/bin")
  [ "$profile" = tune ] || rm -rf "$work"
  touch "$folder/.complete"
}

mkdir -p "$cache/releases"
exec 9>"$work.lock"
[ -e "$folder/.complete" ] || flock 9
[ -e "$folder/.complete" ] || build >&2
echo "$folder"
