#!/bin/bash
# Unpack a Debian package into the cache, once, and print its folder: debian.sh PACKAGE
#
# For packages that would start a server if they were installed. Their dependencies are not fetched.
set -euo pipefail
package=${1:?usage: debian.sh PACKAGE}
folder=${ANABRANCH_CACHE:-$HOME/.cache/anabranch}/debian/$package

if [ ! -d "$folder" ]; then
  echo "setup: fetching Debian's $package, once" >&2
  mkdir -p "$(dirname "$folder")"
  fresh=$(mktemp --directory "$folder.XXXXXX")
  trap 'rm -rf "$fresh"' EXIT
  cd "$fresh"
  apt-get download --quiet "$package" >&2 || { apt-get update --quiet >&2 && apt-get download --quiet "$package" >&2; }
  dpkg-deb --extract ./*.deb files
  # Another process may have been quicker.
  mv --no-target-directory files "$folder" || [ -d "$folder" ]
fi
echo "$folder"
