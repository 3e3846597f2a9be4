#!/usr/bin/env bash
# What many partitions and many connections cost: memory of each, time to make them, latency of light traffic over all of them.
#
#   perf/scenarios/many.sh
#
# Env: GOATQ, PERF  the programs (target/release/...)     DATA   folder (a new one in /tmp; removed at the end)
#      PARTITIONS   of one topic (10000)                  CONNECTIONS (5000)
#      RATE         records per second (1000)             DURATION  measured seconds (15)
#
# Every open file counts: needs a limit of about 4 x PARTITIONS + 2 x CONNECTIONS, which it sets if it may.
set -euo pipefail
. "$(dirname "$0")/nodes.sh"
PARTITIONS=${PARTITIONS:-10000} CONNECTIONS=${CONNECTIONS:-5000} RATE=${RATE:-1000} DURATION=${DURATION:-15}
ulimit -n $((4 * PARTITIONS + 2 * CONNECTIONS + 1000)) 2>/dev/null || ulimit -n "$(ulimit -Hn)"
ask node node-1 http.listener= max.connections.per.ip=$((CONNECTIONS + 100))
address=${response[0]}
start 1
broker=${node[1]}
rss() { sed -n 's/^VmRSS:[^0-9]*\([0-9]*\) kB/\1/p' "/proc/$broker/status"; }
files() { ls "/proc/$broker/fd" | wc -l; }
say() { printf '%-44s %7.1f MiB RSS, %6d open files%s\n' "$1" "$(bc <<<"scale=1; $2 / 1024")" "$(files)" "${3:-}"; }

for _ in $(seq 100); do "$PERF" topic create --bootstrap "$address" --topic first 2>/dev/null && break; sleep 0.1; done
sleep 2
empty=$(rss)
say "empty" "$empty"
begun=$(date +%s.%N)
"$PERF" topic create --bootstrap "$address" --topic many --partitions "$PARTITIONS"
took=$(bc <<<"$(date +%s.%N) - $begun")
sleep 3
idle=$(rss)
say "$PARTITIONS partitions" "$idle" "; made in $(printf %.1f "$took") s; $(bc <<<"($idle - $empty) * 1024 / $PARTITIONS") B per partition"
"$PERF" produce --bootstrap "$address" --topic many --record-size 100 --batch-records 1 --rate "$RATE" --acks all \
  --connections "$CONNECTIONS" --in-flight 1 --warm-up 5 --duration "$DURATION" --broker-pid "$broker" &
load=$!
sleep $((DURATION + 4))
busy=$(rss)
say "$CONNECTIONS connections, $RATE records/s" "$busy" "; $(bc <<<"($busy - $idle) * 1024 / $CONNECTIONS") B per connection"
wait "$load"
sleep 2
say "afterwards" "$(rss)"
