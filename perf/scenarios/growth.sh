#!/usr/bin/env bash
# Runs each workload on three new nodes, at a usual size and at ten times that size. Fails if the nodes' CPU time or
# added memory in any step grows more than 15 times: ten for the work, and half as much again for noise.
#
#   perf/scenarios/growth.sh [WORKLOAD=USUAL_SIZE...]
#
# The default is partitions=1000 topic_partitions=1000 connections=600 groups=1000 keys=500000 compacted_partitions=200.
# Takes the environment of nodes.sh, and needs curl and a hard limit of 20,000 open files.
set -euo pipefail
# shellcheck source=perf/scenarios/nodes.sh
. "$(dirname "$0")/nodes.sh"
ulimit -n "$(ulimit -Hn)"
[ $# != 0 ] || set -- partitions=1000 topic_partitions=1000 connections=600 groups=1000 keys=500000 compacted_partitions=200
# A status request costs as much as there are partitions.
poll_seconds=1
settings=(max.connections.per.ip=1000000 group.initial.rebalance.delay.ms=0 log.cleaner.backoff.ms=1000
  log.initial.task.delay.ms=1000
  group.consumer.session.timeout.ms=600000 group.consumer.max.session.timeout.ms=600000)

cpu_ms() { # Prints each node's pid and CPU time.
  for pid in "${node[@]}"; do awk -v hz="$(getconf CLK_TCK)" '{ print $1, ($14 + $15) * 1000 / hz }' "/proc/$pid/stat"; done
}
# The peak hides growth if the kernel has evicted pages of the binary. The growth of anonymous memory is a lower bound too.
added_mib() {
  local peak=$(($(kib VmHWM) - empty_peak_kib)) anonymous=$(($(kib RssAnon) - empty_anonymous_kib))
  echo $(((peak > anonymous ? peak : anonymous) / 1024))
}
step() { # name command...
  local used begun=$SECONDS
  cpu_ms >"$DATA/cpu"
  "${@:2}" >/dev/null
  used=$(cpu_ms | awk 'NR == FNR { before[$1] = $2; next } { sum += $2 - before[$1] } END { print sum }' "$DATA/cpu" -)
  echo "$1 $used $(added_mib) $((SECONDS - begun))" >>"$DATA/steps-$size"
}
create() { # topics partitions replicas
  "$PERF" topic create --bootstrap "$bootstrap" --topic "$1" --partitions "$2" --replication-factor "$3"
}
produce() { "$PERF" produce --bootstrap "$bootstrap" --quiet --warm-up 0 --record-size 100 --batch-records 1 "$@"; }
scrape() { for id in 1 2 3; do curl -fsS --noproxy '*' "http://${http[$id]}/metrics"; done; }
# Kills node 3, waits until the others have taken over, and brings it back.
fail_over() {
  end KILL 3
  until_says "$bootstrap" '^ +3 .* fenced '
  start 3
  until_says "$bootstrap" ' 0 without leader, 0 under-replicated'
}

workload_partitions() {
  local topics
  topics=$(seq -s, -f 't%g' $((size / 100)))
  step create create "$topics" 100 3
  step write produce --topic "$topics" --records $((size * 3)) --in-flight 50
  step idle sleep 5
  # The first write also creates the journals, which costs the same at any size.
  step rewrite produce --topic "$topics" --records $((size * 3)) --in-flight 50
  step scrape scrape
  step fail-over fail_over
}

workload_topic_partitions() {
  step create create t "$size" 3
  step delete "$PERF" topic delete --bootstrap "$bootstrap" --topic t
}

workload_connections() {
  create t 12 3
  step write produce --topic t --connections $((size / 3)) --in-flight 1 --rate "$size" --duration 5
}

workload_groups() {
  create first,t 12 3
  python3 "$here/perf/scenarios/groups.py" "${bootstrap#*:}" first 50
  step join python3 "$here/perf/scenarios/groups.py" "${bootstrap#*:}" t "$size"
  step idle sleep 5
  step list "$GOATQ" group list -b "$bootstrap"
  step scrape scrape
  step fail-over fail_over
}

write_keys() { # count; writes each key twice
  { seq "$1" && seq "$1"; } | sed 's/$/:value/' >"$DATA/records"
  "$GOATQ" topic produce t -K : -b "$bootstrap" <"$DATA/records" 2>&1
}
# The cleaner replaces a segment's file, which changes its inode.
first_segments() { find "$DATA" -ignore_readdir_race -path '*/t-*/00000000000000000000.log' -printf '%i %p\n'; }
compacted() { [ "$(first_segments | grep -cvxFf "$DATA/dirty")" = "$1" ]; }
# The cleaner skips the active segment, and only a write rolls it.
roll() { # partitions
  "$GOATQ" topic alter t -c segment.ms=5000 -b "$bootstrap"
  sleep 6
  write_keys $(($1 * 20))
} >/dev/null
compact() { # partitions
  first_segments >"$DATA/dirty"
  "$GOATQ" topic alter t -c cleanup.policy=compact -b "$bootstrap"
  wait_for compacted "$1"
}

workload_keys() {
  create t 1 1
  step write write_keys "$size"
  roll 1
  step compact compact 1
}

workload_compacted_partitions() {
  create t "$size" 1
  write_keys $((size * 20)) >/dev/null
  roll "$size"
  step compact compact "$size"
}

result=0
for workload; do
  name=${workload%=*} usual=${workload#*=}
  [[ $(type -t "workload_$name") && $usual =~ ^[0-9]+$ ]] || die "$workload is not WORKLOAD=SIZE; see the head of $0"
  for size in "$usual" $((usual * 10)); do
    start_all
    empty_peak_kib=$(kib VmHWM) empty_anonymous_kib=$(kib RssAnon)
    "workload_$name"
    end KILL 1 2 3
    if grep -h 'was silent' "$DATA"/*/node.log; then result=1; fi
    rm -r "$DATA"/node-?
  done
  echo "$name: $usual -> $size"
  # Less than 50 ms or 4 MiB cannot be measured, and counts as that much.
  paste -d ' ' "$DATA/steps-$usual" "$DATA/steps-$size" | awk '{
    cpu = $6 / ($2 > 50 ? $2 : 50); memory = $7 / ($3 > 4 ? $3 : 4); over = cpu > 15 || memory > 15; failed += over
    printf "  %-9s CPU %6d -> %6d ms (x%4.1f)   added peak RSS %4d -> %4d MiB (x%4.1f)   elapsed %d -> %d s%s\n",
      $1, $2, $6, cpu, $3, $7, memory, $4, $8, over ? "  FAILED" : ""
  } END { exit failed > 0 }' || result=1
  rm "$DATA"/steps-*
done
[ $result = 0 ] || die "see above"
