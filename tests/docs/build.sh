#!/bin/bash
# Check the links of the documentation and build the book: build.sh [OUTPUT]
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
cache=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}
output=${1:-$cache/book}

PYTHONDONTWRITEBYTECODE=1 python3 "$root/tests/docs/links.py" "$root"
mdbook=$("$root/tools/setup/mdbook.sh")
"$mdbook" build "$root/docs" --dest-dir "$output"
echo "built $output/index.html"
