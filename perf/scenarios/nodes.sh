# Sourced by the scenarios with three nodes: how nodes of goatQ or of Kafka start and end, and what they say of themselves.
#
# Env: SYSTEM       goatq (the default) or kafka          GOATQ, PERF  the programs (target/release/...)
#      KAFKA        script that starts one node of Kafka (integration/kafka/kafka.sh)
#      DATA         folder (a new one in /tmp; removed at the end)
#      PORT         the nodes use the next nine (35100)
# shellcheck shell=bash
here=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
GOATQ=${GOATQ:-$here/target/release/goatq} PERF=${PERF:-$here/target/release/goatq-perf}
SYSTEM=${SYSTEM:-goatq} KAFKA=${KAFKA:-} PORT=${PORT:-35100}
DATA=${DATA:-$(mktemp -d "/tmp/$SYSTEM-nodes.XXXXXX")}
cluster=goats-goats-goats-goaw
voters=1@127.0.0.1:$((PORT + 4)),2@127.0.0.1:$((PORT + 5)),3@127.0.0.1:$((PORT + 6))
bootstrap=127.0.0.1:$((PORT + 1))
declare -A node
# A scenario may set these: goatQ's extra key=value settings, and the prefix of each node's cgroup directory.
settings=() cgroup='' poll_seconds=0.1
# shellcheck disable=SC2034 # Used by the scenarios.
prompt_retention=(log.retention.bytes=33554432 log.segment.bytes=33554432 log.retention.check.interval.ms=1000
  log.segment.delete.delay.ms=1000 log.initial.task.delay.ms=1000)

start() { # id
  if [ "$SYSTEM" = kafka ]; then
    local client=$((PORT + $1)) quorum=$((PORT + 3 + $1))
    node[$1]=$(PORT=$client CTRL_PORT=$quorum DATA="$DATA/$1" NODE_ID=$1 VOTERS=$voters CLUSTER_ID=$cluster WAIT=0 \
      "${KAFKA:?a script that starts a node}" 2>>"$DATA/$1.log" | tail -n 1)
    return
  fi
  (
    [ -z "$cgroup" ] || echo $BASHPID >"$cgroup-$1/cgroup.procs"
    exec "$GOATQ" serve --set node.id="$1" --set cluster.id=$cluster --set log.dirs="$DATA/$1" \
      --set http.listener=127.0.0.1:$((PORT + 6 + $1)) --set controller.quorum.voters="$voters" \
      --set listeners=PLAINTEXT://127.0.0.1:$((PORT + $1)),CONTROLLER://127.0.0.1:$((PORT + 3 + $1)) "${settings[@]/#/--set=}"
  ) >>"$DATA/$1.log" 2>&1 &
  node[$1]=$!
  disown # The shell has nothing to say of its end.
}
end() { # signal id...
  local signal=$1 id
  for id in "${@:2}"; do kill -"$signal" "${node[$id]}" 2>/dev/null || true; done
  for id in "${@:2}"; do
    while kill -0 "${node[$id]}" 2>/dev/null; do sleep 0.01; done
  done
}
finish() {
  jobs -pr | xargs -r kill 2>/dev/null || true
  end KILL "${!node[@]}"
  rm -rf "$DATA"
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
  curl -fsS --noproxy '*' "http://127.0.0.1:[$((PORT + 7))-$((PORT + 9))]/metrics" |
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
  [ ! -e "$DATA/1" ] || die "$DATA held an earlier run; start again"
  for id in 1 2 3; do start $id; done
  "$GOATQ" cluster wait --brokers 3 -b "$bootstrap" --wait 2m >/dev/null
}
