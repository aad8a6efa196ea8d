#!/bin/bash
# Cargo's RUSTC_WRAPPER for tests: rustc.sh RUSTC ARGUMENTS…
#
# Compiles test binaries without optimisation. A profile cannot say that: it applies to a package's library too, which Cargo
# would then compile a second time.
# The tests of these packages compute so much that optimisation saves time.
case ${CARGO_PKG_NAME:-} in
  anabranch-access | anabranch-autoscale | anabranch-domain | anabranch-queue-state) exec "$@" ;;
esac
for argument in "$@"; do
  [ "$argument" != --test ] || exec "$@" -C opt-level=0
done
exec "$@"
