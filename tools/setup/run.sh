#!/bin/bash
# Start standalone for a person at a terminal: data in a directory of theirs, and the first three commands to type.
set -euo pipefail
here=$(dirname "$0")
target=${CARGO_TARGET_DIR:-${ANABRANCH_CACHE:-$HOME/.cache/anabranch}/target}
data=${ANABRANCH_DATA_DIR:-${XDG_DATA_HOME:-$HOME/.local/share}/anabranch}
listen=${ANABRANCH_LISTEN:-127.0.0.1:4567}
admin=${ANABRANCH_ADMIN_LISTEN:-127.0.0.1:9567}

if [ "${ANABRANCH_PROFILE:-dev}" = dev ]; then
  binary=${ANABRANCH_BIN:-$target/debug/anabranch}
  profile="the dev profile, which builds faster. For full speed: make run PROFILE=release"
else
  binary=${ANABRANCH_BIN:-$target/$ANABRANCH_PROFILE/anabranch}
  profile="the $ANABRANCH_PROFILE profile. For quick rebuilds: make run PROFILE=dev"
fi

aws=aws
if ! command -v aws >/dev/null; then
  "$here/packages.sh" run
  aws="$("$here/python.sh" "$here/aws-cli.txt")/bin/aws"
fi
mkdir -p "$data"

# Version 1 of the aws CLI stores the value of --data as it is, and version 2 decodes it as Base64. Both read a file unchanged.
cat <<TEXT

Anabranch answers on http://$listen. The console is at http://$admin/console/
The binary is $binary
It was built with $profile
The data is in $data
Ctrl-C stops it; nothing acknowledged is lost. In another terminal:

  export AWS_ENDPOINT_URL=http://$listen AWS_DEFAULT_REGION=us-east-1 AWS_ACCESS_KEY_ID=any AWS_SECRET_ACCESS_KEY=any

  $aws kinesis create-stream --stream-name hello --shard-count 1
  printf hello | $aws kinesis put-record --stream-name hello --partition-key river --data fileb:///dev/stdin
  $binary tail hello --from trim-horizon

TEXT
exec "$binary" standalone --listen "$listen" --admin-listen "$admin" --data-dir "$data" --allow-anonymous
