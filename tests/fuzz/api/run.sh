#!/usr/bin/env bash
# The part of scripts/fuzz-api that runs in its sandbox. The cluster ends with the sandbox.
set -euo pipefail
[ "$0" = /opt/api/run.sh ] || { echo "run make fuzz-api instead" >&2; exit 2; }
export ELPIS_DEV_DIR=/tmp/cluster
trap 'cd "$ELPIS_DEV_DIR" && find . -name "*.log" -exec cp --parents -t /logs {} +' EXIT
elpis dev up --nodes 1 --demo --detach --within 10min >/logs/start.log
eval "$(elpis dev env)"
console=https://${ELPIS_CONSOLE_1:?}
TOKEN=$(elpis --json token create fuzz --user admin | jq -er .token)
export TOKEN

get() { curl --silent --show-error --fail --insecure --header @- "$console/api/v1/$1" <<<"Authorization: Bearer $TOKEN"; }
get openapi.json >/logs/openapi.json
status=0
PYTHONPATH=/opt/schemathesis /opt/schemathesis/bin/schemathesis --config-file /opt/api/schemathesis.toml \
  run /logs/openapi.json --origin "$console" "$@" | tee /logs/report.txt || status=$?
get agents >/dev/null || { echo "fuzz-api: a request disabled the token or the cluster, so later ones tested nothing" >&2; status=1; }
if grep -r --include '*.log' panicked "$ELPIS_DEV_DIR"; then status=1; fi
exit "$status"
