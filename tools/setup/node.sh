#!/bin/bash
# Print the folder of a Node.js that is new enough: the machine's, else one from conda-forge or PyPI in the cache.
#
#   node.sh [VERSION]    by default the one that the newest AWS SDK runs on
set -euo pipefail
here=$(dirname "$0")
wanted=${1:-20}
if found=$(node --version 2>/dev/null) && [[ $found =~ ^v([0-9]+) ]] && [ "${BASH_REMATCH[1]}" -ge "$wanted" ] &&
  command -v npm >/dev/null; then
  dirname "$(command -v node)"
  exit 0
fi
if ! prefix=$("$here/conda.sh" conda/nodejs nodejs=22); then
  "$here/packages.sh" run >&2
  prefix=$("$here/python.sh" "$here/node.txt")
fi
printf '%s\n' "$prefix/bin"
