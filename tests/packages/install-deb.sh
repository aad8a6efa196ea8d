#!/bin/bash
# Install a Debian package in a root directory of its own, run its service, upgrade, remove and purge it.
#
#   unshare --mount --pid --fork --kill-child install-deb.sh PACKAGE FOLDER PORT
#
# The files of this machine are below that root, and everything that is written goes to memory. Root only.
set -euo pipefail

if [ $# = 3 ]; then
  package=$1 folder=$2 port=$3
  mount --make-rprivate /
  mount -t tmpfs tmpfs "$folder"
  mkdir "$folder/new" "$folder/work" "$folder/root"
  mount -t overlay overlay -o "lowerdir=/,upperdir=$folder/new,workdir=$folder/work" "$folder/root"
  mount -t proc proc "$folder/root/proc"
  mount --bind /dev "$folder/root/dev"
  cp "$package" "$folder/root/anabranch.deb"
  cp "$0" "$folder/root/install-deb.sh"
  exec chroot "$folder/root" /install-deb.sh "$port"
fi

# Environment variables take precedence over the configuration file.
export ANABRANCH_LISTEN=127.0.0.1:$1 ANABRANCH_ADMIN_LISTEN=off ANABRANCH_ENDPOINT=http://127.0.0.1:$1
unit=/usr/lib/systemd/system/anabranch.service

# Start the service as systemd does.
start() {
  install --directory --owner anabranch --group anabranch --mode 700 /var/lib/anabranch
  # shellcheck disable=SC2046 # the words of the command
  setpriv --reuid anabranch --regid anabranch --init-groups $(sed -n 's/^ExecStart=//p' $unit) &
  for _ in $(seq 100); do
    anabranch streams list >/dev/null 2>&1 && return
    sleep 0.1
  done
  echo "the service did not start" >&2
  exit 1
}

stop() {
  kill $!
  wait $!
}

dpkg --install /anabranch.deb
systemd-analyze verify $unit
test -L /etc/systemd/system/multi-user.target.wants/anabranch.service
kubectl-anabranch --help >/dev/null
anabranch bench --help >/dev/null
start
anabranch streams create orders
anabranch put orders hello
stop

echo "# changed" >>/etc/anabranch/anabranch.yaml
dpkg --install /anabranch.deb
grep --quiet "# changed" /etc/anabranch/anabranch.yaml
start
anabranch tail orders --from trim-horizon --no-follow | grep hello
stop

dpkg --remove anabranch
test ! -e /usr/bin/anabranch
dpkg --purge anabranch
test ! -e /etc/anabranch
test -d /var/lib/anabranch/rocks
echo "passed"
