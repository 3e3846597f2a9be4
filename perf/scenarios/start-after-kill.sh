#!/usr/bin/env bash
# How long goatQ takes to serve again after kill -9 with a lot of data: fills it, kills it, starts it, several times.
#
#   perf/scenarios/start-after-kill.sh
#
# Env: GOATQ, PERF  the programs (target/release/...)     DATA   folder (a new one in /tmp; removed at the end)
#      GB           written beforehand (10)               PARTITIONS  they lie in (1000)
#      RUNS         kills (5)
#      BATCH        bytes of values per batch (64k)       KEEP   keeps the folder, and uses what is in it, if set
#
# Each start is measured by goatq-perf start, which ends it by kill -9 as well. Between the starts it gets some load, so that
# each kill leaves something behind. COLD=1 drops the page cache before each start (needs root).
set -euo pipefail
. "$(dirname "$0")/nodes.sh"
GB=${GB:-10} PARTITIONS=${PARTITIONS:-1000} RUNS=${RUNS:-5} BATCH=${BATCH:-64k}
ask node node-1 "log.dirs=$DATA/data" http.listener=
address=${response[0]}
ask command node-1
serve=("${response[@]}")

up() {
  start 1
  for _ in $(seq 600); do
    "$PERF" topic create --bootstrap "$address" --topic "$1" --partitions "$2" 2>/dev/null && return
    sleep 0.1
  done
  echo "no answer: see $DATA/node-1/node.log" >&2
  exit 1
}
down() { end KILL 1; }
load() { # RECORDS
  "$PERF" produce --bootstrap "$address" --topic start --record-size 1k --batch-bytes "$BATCH" --warm-up 0 --connections 4 \
    --records "$1" --quiet >/dev/null
}

if [ ! -d "$DATA/data" ]; then
  up start "$PARTITIONS"
  load $((GB * 1000000000 / 1024))
  down
fi
du -sh --apparent-size "$DATA/data" | sed "s/$/ in $(ls -d "$DATA"/data/start-* | wc -l) partitions/"
for ((run = 0; run < RUNS; run++)); do
  up start "$PARTITIONS"
  load $((RUNS * 10000)) &
  loading=$!
  sleep 1
  down
  kill "$loading" 2>/dev/null || true
  wait "$loading" 2>/dev/null || true
  if [ -n "${COLD:-}" ]; then sync; echo 3 >/proc/sys/vm/drop_caches; fi
  "$PERF" start --bootstrap "$address" --topic start -- "${serve[@]}" 2>>"$DATA/log"
done
