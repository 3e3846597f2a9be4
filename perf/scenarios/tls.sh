#!/usr/bin/env bash
# Broker CPU per GB at replication factor 3, with mutual TLS on every listener: goatQ, then Kafka.
#
# Environment, with defaults: GOATQ, PERF (in target/release), PORT (25200, the first of six), DURATION (15 seconds),
# WARM_UP (110 seconds, for Kafka's JIT compiler), RATE (10000 records of 1 KiB per second).
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
goatq=${GOATQ:-$root/target/release/goatq} perf=${PERF:-$root/target/release/goatq-perf} port=${PORT:-25200}
voters=1@127.0.0.1:$((port + 3)),2@127.0.0.1:$((port + 4)),3@127.0.0.1:$((port + 5))
work=$(mktemp -d)
pids=()
stop() {
  ((${#pids[@]} == 0)) || { kill -KILL "${pids[@]}" && wait "${pids[@]}"; } 2>/dev/null || true
  pids=()
  rm -rf "$work/data"
}
trap 'stop; rm -rf "$work"' EXIT

openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=node -addext subjectAltName=IP:127.0.0.1 \
  -addext basicConstraints=CA:FALSE -keyout "$work/key.pem" -out "$work/certificate.pem" 2>/dev/null
cat "$work"/{key,certificate}.pem >"$work/keystore.pem"
stores=(ssl.{key,trust}store.type=PEM "ssl.keystore.location=$work/keystore.pem"
  "ssl.truststore.location=$work/certificate.pem")
printf '%s\n' security.protocol=SSL "${stores[@]}" >"$work/client.properties"
client=(--bootstrap "127.0.0.1:$port" --command-config "$work/client.properties")

for system in goatq kafka; do
  for id in 1 2 3; do
    config=$work/$id.properties
    printf '%s\n' "${stores[@]}" ssl.client.auth=required inter.broker.listener.name=SSL \
      listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL node.id=$id "controller.quorum.voters=$voters" \
      "listeners=SSL://127.0.0.1:$((port + id - 1)),CONTROLLER://127.0.0.1:$((port + 2 + id))" >"$config"
    if [ $system = kafka ]; then
      DATA=$work/data/$id NODE_ID=$id VOTERS=$voters EXTRA=$config "$root/integration/kafka/kafka.sh" run &
    else
      "$goatq" serve --config "$config" --set cluster.id=goats-goats-goats-goaw --set "log.dirs=$work/data/$id" \
        --set http.listener= &
    fi >"$work/$id.log" 2>&1
    pids+=($!)
  done
  if [ $system = kafka ]; then warm_up=${WARM_UP:-110}; else warm_up=5; fi
  SECONDS=0
  until timeout 60 "$perf" topic create "${client[@]}" --partitions 12 --replication-factor 3 >"$work/topic.log" 2>&1; do
    ((SECONDS < 120)) || { tail "$work"/*.log >&2 && exit 1; }
    sleep 1
  done
  "$perf" produce "${client[@]}" "${pids[@]/#/--broker-pid=}" --batch-bytes 64k --linger 50 --rate "${RATE:-10000}" \
    --warm-up "$warm_up" --duration "${DURATION:-15}" --scenario "RF 3, mutual TLS" --label $system --quiet \
    --json "$work/$system.json"
  stop
done
"$perf" table "$work"/{goatq,kafka}.json
