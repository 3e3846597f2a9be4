#!/usr/bin/env bash
# Freezes three nodes in turn, and then all at once, under an unthrottled acks=all load with three replicas. Fails if a
# node is fenced, the quorum holds an election or a write fails. As a control, a final long freeze must be noticed.
#
#   perf/scenarios/pauses.sh [SECONDS (600)] [PAUSE_SECONDS (0.5)]
#
# Takes the environment of nodes.sh, and needs curl.
set -euo pipefail
duration=${1:-600} pause=${2:-0.5}
# shellcheck source=perf/scenarios/nodes.sh
. "$(dirname "$0")/nodes.sh"
settings=(min.insync.replicas=2 "${prompt_retention[@]}")

start_all
"$PERF" topic create --bootstrap "$bootstrap" --topic load --partitions 12 --replication-factor 3
epochs=$(metric kafka_server_raftmetrics_current_epoch)
"$PERF" produce --bootstrap "$bootstrap" --topic load --batch-bytes 64k --connections 2 --warm-up 0 --duration "$duration" --quiet &
load=$!
for ((pauses = 0; ; pauses++)); do
  sleep "1.$((RANDOM % 10))"
  kill -0 $load 2>/dev/null || break
  if ((pauses % 4 == 3)); then frozen=("${node[@]}"); else frozen=("${node[$((pauses % 4 + 1))]}"); fi
  kill -STOP "${frozen[@]}"
  sleep "$pause"
  kill -CONT "${frozen[@]}"
done
if grep -E 'fencing broker|starting an election' "$DATA"/*/node.log; then die "false fail-over"; fi
[ "$(metric kafka_server_raftmetrics_current_epoch)" = "$epochs" ] || die "the quorum held an election"
wait $load || die "a write failed"
echo "$pauses pauses of $pause s in $duration s: no fail-over; a voter missed a node $(metric goatq_quorum_silent_nodes_total) times"

begun=$(now)
kill -STOP "${node[3]}"
wait_for grep -q 'fencing broker' "$DATA"/*/node.log
echo "control: a frozen node was fenced after $(since "$begun") s"
