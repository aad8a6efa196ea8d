#!/bin/bash
# Check that the committed definitions are those of the Rust types: `generated.sh`. `generated.sh --write` updates them.
#
#   crds/yaml/               the definitions, as `crdgen` writes them
#   charts/anabranch/crds/   a copy, because Helm packs only what lies in the chart
set -euo pipefail
cd "$(dirname "$0")/../.."

fresh=$(mktemp -d)
trap 'rm -rf "$fresh"' EXIT
# Of the whole workspace: with the features of one package alone, its dependencies would be compiled again.
tools/setup/cargo.sh build --quiet --locked --workspace --bin crdgen
"${CARGO_TARGET_DIR:-${ANABRANCH_CACHE:-$HOME/.cache/anabranch}/target}/debug/crdgen" "$fresh"

failed=0
for folder in crds/yaml charts/anabranch/crds; do
  if [ "${1:-}" = --write ]; then
    mkdir -p "$folder"
    rm -f "$folder"/*.yaml
    cp "$fresh"/*.yaml "$folder/"
  elif ! diff --recursive --unified=1 "$folder" "$fresh"; then
    echo "generated: $folder differs from the Rust types: run \`make generate\`" >&2
    failed=1
  fi
done
exit "$failed"
