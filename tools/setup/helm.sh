#!/bin/bash
# Print the path of a Helm: the machine's, that of the cluster's programs, that of conda-forge, or else one built from its Go
# module, once, into the cache.
#
#   helm.sh [MAJOR]    3 or 4. By default 3, the oldest that must render the chart
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cache=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}
major=${1:-3}
case $major in
  3) packaged=3.19.0 version=v3.22.0 ;;
  4) packaged=4.2.0 version=v4.2.0 ;;
  *) echo "usage: helm.sh [3|4]" >&2 && exit 2 ;;
esac

for helm in "$(command -v helm)" "$cache"/kubernetes-*/bin/helm "$cache/helm-$version/helm"; do
  if [ -x "$helm" ] && [[ $("$helm" version --short 2>/dev/null) == "v$major."* ]]; then
    echo "$helm"
    exit 0
  fi
done
if prefix=$("$here/conda.sh" "conda/helm-$packaged" "kubernetes-helm=$packaged"); then
  echo "$prefix/bin/helm"
  exit 0
fi
echo "setup: building Helm $version from its Go module, once (a minute or two)" >&2
go=$("$here/go.sh" 1.26)/go
mkdir -p "$cache/helm-$version"
GOBIN="$cache/helm-$version" CGO_ENABLED=0 "$go" install "helm.sh/helm/v$major/cmd/helm@$version" >&2
echo "$cache/helm-$version/helm"
