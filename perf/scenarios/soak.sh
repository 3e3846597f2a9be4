#!/usr/bin/env bash
# Writes and reads 1 KiB records with three replicas while retention deletes them. Each node has a cgroup with a memory
# limit of 1 GiB. Fails unless RSS is flat: for each node, the mean of the last third of the run may exceed that of the
# middle third by 5% or 2 MiB. The first third lets the caches fill.
#
#   perf/scenarios/soak.sh [SECONDS (1800)] [RECORDS_PER_SECOND (5000)]
#
# Takes the environment of nodes.sh, and needs root. With cgroup v1 the groups are created below the caller's, with v2
# below the root; CGROUP names another parent directory.
set -euo pipefail
duration=${1:-1800} rate=${2:-5000}
# shellcheck source=perf/scenarios/nodes.sh
. "$(dirname "$0")/nodes.sh"
# Retention keeps a sixth of the run, which by default is more than the page cache may hold.
settings=("${prompt_retention[@]}" log.retention.bytes=-1 "log.retention.ms=$((duration * 1000 / 6))" "log.roll.ms=$((duration * 1000 / 60))")

if [ -d /sys/fs/cgroup/memory ]; then
  parent=/sys/fs/cgroup/memory$(sed -n 's/^[0-9]*:memory://p' /proc/self/cgroup)
  limit=memory.limit_in_bytes usage=memory.usage_in_bytes
else
  parent=/sys/fs/cgroup limit=memory.max usage=memory.current
fi
cgroup=${CGROUP:-$parent}/goatq-soak-$$
trap 'finish; rmdir "$cgroup"-[123]' EXIT
for id in 1 2 3; do
  mkdir "$cgroup-$id"
  echo $((1 << 30)) >"$cgroup-$id/$limit"
done

start_all
"$PERF" topic create --bootstrap "$bootstrap" --topic load --partitions 12 --replication-factor 3
"$PERF" end-to-end --bootstrap "$bootstrap" --topic load --rate "$rate" --linger 20 --batch-bytes 64k --warm-up 0 --duration "$duration" --quiet &
load=$!
while kill -0 $load 2>/dev/null; do
  for id in 1 2 3; do
    awk '/^VmRSS/ { print $2 / 1024 }' "/proc/${node[$id]}/status" >>"$DATA/$id.rss" || die "node $id has exited"
  done
  sleep 2
done
wait $load || die "the load failed"

result=0
for id in 1 2 3; do
  [[ -d $DATA/node-$id/data/load-0 && ! -e $DATA/node-$id/data/load-0/00000000000000000000.log ]] || die "retention deleted nothing on node $id"
  printf 'node %d: %d MiB on disk, %d MiB in its cgroup; ' "$id" "$(du -sm "$DATA/node-$id/data" 2>/dev/null | cut -f 1)" $(($(<"$cgroup-$id/$usage") >> 20))
  awk '{ rss[NR] = $1; if ($1 > peak) peak = $1 } END {
    for (i = 1; i <= NR; i++) { third = int((i - 1) * 3 / NR); sum[third] += rss[i]; count[third]++ }
    middle = sum[1] / count[1]; last = sum[2] / count[2]; grows = last > middle * 1.05 && last > middle + 2
    printf "RSS by thirds %.1f, %.1f, %.1f MiB, peak %.1f: %s\n", sum[0] / count[0], middle, last, peak, grows ? "GROWS" : "flat"
    exit grows
  }' "$DATA/$id.rss" || result=1
done
exit $result
