#!/bin/bash
# Install the Debian packages that a purpose needs, and only those that are missing.
#
#   packages.sh build    what compiles Anabranch
#   packages.sh run      what `make run` needs besides
#   packages.sh test     what the tests need besides
#   packages.sh lints    what checks the shell scripts
#   packages.sh pipes    the services that the tests of pipes write to
#   packages.sh java     what the Java tests need besides
#   packages.sh cluster  what the Kubernetes of the tests needs besides its own programs
#   packages.sh console  what the tests of the console need besides, and the pictures of the documentation
#   packages.sh perf     what records a profile
#   packages.sh dist     what compiles Anabranch for 64-bit ARM, and starts the result
#
# Exits with 77 if it has no permission to install them. The runner of the tests then skips the part.
set -euo pipefail

case "${1:?usage: packages.sh build|run|test|lints|pipes|java|cluster|console|perf|counts|dist}" in
  # clang and libclang: bindgen reads RocksDB's headers.
  build) packages=(build-essential clang libclang-dev pkg-config) ;;
  # The aws CLI is installed with pip where it is missing.
  run) packages=(python3-venv) ;;
  # faketime: the tests that move the clock. openssl: the certificate of the TLS tests.
  test) packages=(python3-venv faketime openssl procps) ;;
  lints) packages=(shellcheck) ;;
  pipes) packages=(openssl pgbouncer postgresql prometheus-alertmanager) ;;
  java)
    packages=(openssl)
    command -v mvn >/dev/null && command -v javac >/dev/null || packages+=(default-jdk-headless maven)
    ;;
  # runc starts the containers; nft is what kube-proxy and the port mapping speak to; openssl makes the certificates;
  # binutils strips what goes into the image; busybox is what the tests' own pods run; e2fsprogs formats disks that can hang.
  # lua5.1 runs the health checks for Argo CD.
  cluster) packages=(runc lua5.1 conntrack nftables iptables iproute2 openssl util-linux e2fsprogs binutils busybox-static ca-certificates tzdata) ;;
  # fonts-inter and pngquant are for the pictures only. kubectl reads the manifests that the tools print.
  console)
    packages=(chromium fonts-inter pngquant)
    command -v kubectl >/dev/null || packages+=(kubernetes-client)
    ;;
  perf) packages=(linux-perf) ;;
  counts) packages=(valgrind) ;;
  dist) packages=(gcc-aarch64-linux-gnu g++-aarch64-linux-gnu qemu-user-static) ;;
  *) echo "packages.sh: no purpose is called $1" >&2; exit 2 ;;
esac

if ! command -v dpkg-query >/dev/null; then
  echo "setup: this is not Debian; make sure that these are installed: ${packages[*]}" >&2
  exit 0
fi

missing=()
for package in "${packages[@]}"; do
  status=$(dpkg-query --show --showformat='${db:Status-Status}' "$package" 2>/dev/null || true)
  [ "$status" = installed ] || missing+=("$package")
done
[ ${#missing[@]} -gt 0 ] || exit 0

as_root=()
if [ "$(id -u)" != 0 ]; then
  # Without a terminal, sudo cannot ask for a password.
  if ! sudo --non-interactive true 2>/dev/null && ! { [ -t 0 ] && sudo true; }; then
    echo "setup: needs root for: apt-get install ${missing[*]}" >&2
    exit 77
  fi
  as_root=(sudo)
fi

echo "setup: installing Debian packages: ${missing[*]}"
export DEBIAN_FRONTEND=noninteractive
# Parts of the tests that run side by side install packages too; apt-get refuses a second one.
exec 9>"${TMPDIR:-/tmp}/anabranch-packages-$(id -u).lock"
flock 9
install=("${as_root[@]}" apt-get install --yes --quiet --no-install-recommends "${missing[@]}")
# The package lists of a fresh machine are empty or old: fetch them only when the install asks for it.
"${install[@]}" >/dev/null 2>&1 || { "${as_root[@]}" apt-get update --quiet >/dev/null; "${install[@]}" >/dev/null; }
