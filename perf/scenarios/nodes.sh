# Sourced by the scenarios: how they get nodes of goatQ or of Kafka from the launcher, and what the nodes say of themselves.
#
# Env: SYSTEM       goatq (the default) or kafka          GOATQ, PERF  the programs (target/release/...)
#      DATA         folder (a new one in /tmp; removed at the end, unless KEEP is set)
# shellcheck shell=bash
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
GOATQ=${GOATQ:-$here/target/release/goatq} PERF=${PERF:-$here/target/release/goatq-perf}
SYSTEM=${SYSTEM:-goatq}
DATA=${DATA:-$(mktemp -d "/tmp/$SYSTEM-nodes.XXXXXX")}
# Each node's process id, client address and HTTP address, by node id. Node N has its files in $DATA/node-N.
declare -A node client http
launcher=
# A scenario may set these: goatQ's extra key=value settings, and the prefix of each node's cgroup directory.
settings=() cgroup='' poll_seconds=0.1
# shellcheck disable=SC2034 # Used by the scenarios.
prompt_retention=(log.retention.bytes=33554432 log.segment.bytes=33554432 log.retention.check.interval.ms=1000
  log.segment.delete.delay.ms=1000 log.initial.task.delay.ms=1000)

ask() { # request...; puts the launcher's response in the array `response`
  if [ -z "$launcher" ]; then
    coproc { GOATQ=$GOATQ exec "$here/integration/support/launcher/run" "$DATA"; }
    launcher=$!
    exec {requests}>&"${COPROC[1]}" {responses}<&"${COPROC[0]}"
  fi
  local IFS=$'\t'
  echo "$*" >&"$requests"
  read -ra response <&"$responses"
  [ "${response[0]}" = ok ] || die "${response[*]}"
  response=("${response[@]:1}")
}
start() { # id
  ask start "node-$1"
  node[$1]=${response[0]}
  [ -z "$cgroup" ] || echo "${node[$1]}" >"$cgroup-$1/cgroup.procs"
}
end() { # signal id...
  local ids=("${@:2}")
  ask end "$1" "${ids[@]/#/node-}"
}
finish() {
  jobs -pr | xargs -r kill 2>/dev/null || true
  [ -z "$launcher" ] || wait "$launcher" || true
  [ -n "${KEEP:-}" ] || rm -rf "$DATA"
}
trap finish EXIT
status() { "$GOATQ" cluster status -b "${1:-$bootstrap}" 2>/dev/null; }
kib() { # field of /proc/PID/status; prints the sum over the nodes
  for pid in "${node[@]}"; do cat "/proc/$pid/status"; done | awk -v field="$1:" '$1 == field { sum += $2 } END { print sum }'
}
rss() { kib VmRSS; }
now() { date +%s.%N; }
since() { printf %.2f "$(bc <<<"$(now) - $1")"; }
die() {
  echo "FAILED: $1" >&2
  exit 1
}
metric() { # name; prints the sum over the nodes
  curl -fsS --noproxy '*' "http://{${http[1]},${http[2]},${http[3]}}/metrics" |
    awk -v name="$1" '$1 == name { sum += $2; found = 1 } END { print sum; exit !found }'
}
wait_for() { # command...
  local deadline=$((SECONDS + 900))
  until "$@"; do
    ((SECONDS < deadline)) || die "timed out waiting for: $*"
    sleep "$poll_seconds"
  done
}
says() { grep -qE "$2" <<<"$(status "$1")"; }
# Waits until a pattern stands in the status that a node gives.
until_says() { # bootstrap pattern
  wait_for says "$@"
}
start_all() {
  mkdir -p "$DATA"
  [ ! -e "$DATA/node-1" ] || die "$DATA held an earlier run; start again"
  local id
  if [ "$SYSTEM" = kafka ]; then ask cluster node kafka 1,2,3; else ask cluster node goatq 1,2,3 "${settings[@]}"; fi
  # shellcheck disable=SC2034 # Used by the scenarios.
  client=([1]=${response[0]} [2]=${response[1]} [3]=${response[2]}) bootstrap=${response[0]}
  for id in 1 2 3; do
    [ "$SYSTEM" = kafka ] || { ask get "node-$id" http.listener && http[$id]=${response[0]}; }
    start $id
  done
  "$GOATQ" cluster wait --brokers 3 -b "$bootstrap" --wait 2m >/dev/null
}
