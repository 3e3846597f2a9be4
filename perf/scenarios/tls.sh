#!/usr/bin/env bash
# Broker CPU per GB at replication factor 3, with mutual TLS on every listener: goatQ, then Kafka.
#
# Environment, with defaults: GOATQ, PERF (in target/release), DURATION (15 seconds),
# WARM_UP (110 seconds, for Kafka's JIT compiler), RATE (10000 records of 1 KiB per second).
set -euo pipefail
# shellcheck source=perf/scenarios/nodes.sh
. "$(dirname "$0")/nodes.sh"
work=$DATA perf=$PERF

openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=node -addext subjectAltName=IP:127.0.0.1 \
  -addext basicConstraints=CA:FALSE -keyout "$work/key.pem" -out "$work/certificate.pem" 2>/dev/null
cat "$work"/{key,certificate}.pem >"$work/keystore.pem"
stores=(ssl.{key,trust}store.type=PEM "ssl.keystore.location=$work/keystore.pem"
  "ssl.truststore.location=$work/certificate.pem")
printf '%s\n' security.protocol=SSL "${stores[@]}" >"$work/client.properties"

for system in goatq kafka; do
  ask cluster node $system 1,2,3 "${stores[@]}" ssl.client.auth=required \
    listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:SSL
  target=(--bootstrap "${response[0]}" --command-config "$work/client.properties")
  for id in 1 2 3; do start $id; done
  pids=("${node[@]}")
  if [ $system = kafka ]; then warm_up=${WARM_UP:-110}; else warm_up=5; fi
  SECONDS=0
  until timeout 60 "$perf" topic create "${target[@]}" --partitions 12 --replication-factor 3 >"$work/topic.log" 2>&1; do
    ((SECONDS < 120)) || { tail "$work"/*.log >&2 && exit 1; }
    sleep 1
  done
  "$perf" produce "${target[@]}" "${pids[@]/#/--broker-pid=}" --batch-bytes 64k --linger 50 --rate "${RATE:-10000}" \
    --warm-up "$warm_up" --duration "${DURATION:-15}" --scenario "RF 3, mutual TLS" --label $system --quiet \
    --json "$work/$system.json"
  end KILL 1 2 3
  rm -r "$work"/node-?
done
"$perf" table "$work"/{goatq,kafka}.json
