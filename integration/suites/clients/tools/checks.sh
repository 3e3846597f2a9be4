#!/usr/bin/env bash
# Kafka's own command-line tools, unchanged, against one node. LIBS is a folder with their jars (../run makes it).
# GOATQ is the binary that exchanges offsets files with them.
# LOG_DIR, when set, is the broker's data directory: dump-log then reads the files in it.
# SECURE, when set, is the address of a listener with SASL_SSL and an authorizer behind it; its certificate is in the file CA.
set -uo pipefail
here=$(cd "$(dirname "$0")" && pwd)
LIBS=${LIBS:-$here/../java/target/libs}
topic=${PREFIX:-matrix}-tools
group=$topic-group
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
failed=0

security=(${COMMAND_CONFIG:+--command-config "$COMMAND_CONFIG"})
tool() { # class args...
  [[ $* != *"$BOOTSTRAP"* ]] || set -- "$1" "${security[@]}" "${@:2}"
  java -Xmx256M -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=error -cp "$LIBS/*" "$@" 2>>"$work/err"
}
t() { local class=$1; shift; tool "org.apache.kafka.tools.$class" "$@" --bootstrap-server "$BOOTSTRAP"; }

check() { # name pattern command...: the command ends well and what it prints matches
  local name=$1 pattern=$2 out
  shift 2
  : >"$work/err"
  if out=$("$@") && grep -qE "$pattern" <<<"$out"; then
    echo "PASS tools $name"
  else
    failed=1
    echo "FAIL tools $name: printed $(tail -c 600 <<<"$out" | tr '\n' '|') $(grep -v '^SLF4J' "$work/err" | head -3 | tr '\n' '|')"
  fi
}

groups() { t consumer.group.ConsumerGroupCommand "$@"; }
share_groups() { t consumer.group.ShareGroupCommand "$@"; }
verifiable_producer() { t VerifiableProducer --topic "$topic" --max-messages 200 --acks -1; }
verifiable_consumer() {
  timeout 60 java -Xmx256M -Dorg.slf4j.simpleLogger.defaultLogLevel=error -cp "$LIBS/*" org.apache.kafka.tools.VerifiableConsumer \
    "${security[@]}" --bootstrap-server "$BOOTSTRAP" --topic "$topic" --group-id "$group" --reset-policy earliest --max-messages 200 2>>"$work/err"
}
console_producer() { seq 1 50 | t ConsoleProducer --topic "$topic"; echo "status $?"; }
delete_records() {
  echo "{\"partitions\": [{\"topic\": \"$topic\", \"partition\": 0, \"offset\": 10}], \"version\": 1}" >"$work/delete.json"
  t DeleteRecordsCommand --offset-json-file "$work/delete.json"
}
goatq_group() { "$GOATQ" group "$@" --yes "${security[@]}" --bootstrap-server "$BOOTSTRAP" 2>>"$work/err"; }
offsets_round_trip() { # groups...: prints their offsets from goatQ's file (21), then those from Kafka's (31)
  local name target=$1 named=()
  [ $# = 1 ] || target=--all-groups
  for name; do
    named+=(--group "$name")
    goatq_group reset-offsets "$name" --topic "$topic" --to 21 >/dev/null || return
  done
  goatq_group export-offsets "$@" >"$work/goatq.csv" &&
    groups --reset-offsets "${named[@]}" --topic "$topic" --shift-by 10 --dry-run --export >"$work/kafka.csv" &&
    goatq_group reset-offsets "$target" --from-file "$work/kafka.csv" >/dev/null &&
    goatq_group export-offsets "$@" >"$work/applied.csv" &&
    groups --reset-offsets "${named[@]}" --from-file "$work/goatq.csv" --execute >/dev/null &&
    goatq_group export-offsets "$@" | cat - "$work/applied.csv" | sed 's/.*,//' | xargs
}
producer_perf() {
  tool org.apache.kafka.tools.ProducerPerformance --topic "$topic-perf" --num-records 20000 --record-size 1000 --throughput -1 \
    --producer-props "bootstrap.servers=$BOOTSTRAP" acks=all
}

check topics-create "Created topic $topic" t TopicCommand --create --topic "$topic" --partitions 1 --config segment.bytes=1048576
check topics-list "^$topic\$" t TopicCommand --list
check topics-describe "PartitionCount: 1.*segment.bytes=1048576" t TopicCommand --describe --topic "$topic"
check configs-alter "Completed updating config" t ConfigCommand --alter \
  --entity-type topics --entity-name "$topic" --add-config retention.ms=7200000
check configs-describe "retention.ms=7200000.*DYNAMIC_TOPIC_CONFIG" t ConfigCommand \
  --describe --entity-type topics --entity-name "$topic"
check configs-brokers "log.retention.ms|log.segment.bytes" t ConfigCommand \
  --describe --all --entity-type brokers --entity-name "${BROKER_ID:-1}"
check quotas-alter "Completed updating config" t ConfigCommand --alter \
  --entity-type clients --entity-name "$group" --add-config producer_byte_rate=1048576
check quotas-describe "'$group' are producer_byte_rate=1048576" t ConfigCommand \
  --describe --entity-type clients --entity-name "$group"
check quotas-alter-user "Completed updating config" t ConfigCommand --alter \
  --entity-type users --entity-name "$group" --add-config consumer_byte_rate=1048576
check quotas-describe-users "'$group' are consumer_byte_rate=1048576" t ConfigCommand \
  --describe --entity-type users
check verifiable-producer '"acked":200' verifiable_producer
check verifiable-consumer '"totalCount":200|records_consumed' verifiable_consumer
check console-producer "status 0" console_producer
check console-consumer "^50\$" t consumer.ConsoleConsumer --topic "$topic" --from-beginning --max-messages 250 --timeout-ms 30000
check get-offsets "^$topic:0:250\$" t GetOffsetShell --topic "$topic"
check consumer-groups-list "^$group\$" groups --list
check consumer-groups-describe "$group +$topic +0 +200 +250 +50" groups --describe --group "$group"
check consumer-groups-state "$group.*Empty" groups --describe --group "$group" --state
check consumer-groups-reset "$group +$topic +0 +100" groups --reset-offsets --group "$group" --topic "$topic" --to-offset 100 --execute
check offsets-file-of-one-group '^21 31$' offsets_round_trip "$group"
check offsets-file-of-two-groups '^21 21 31 31$' offsets_round_trip "$group" "$group, \"quoted\"; too"
check consumer-groups-delete-offsets "Request succeeded.*|$topic +0 +Successful" groups --delete-offsets --group "$group" --topic "$topic"
check consumer-groups-delete "Deletion of requested consumer groups .*$group.* was successful" groups --delete --group "$group"
check configs-groups "Completed updating config" t ConfigCommand --alter \
  --entity-type groups --entity-name "$group-share" --add-config share.auto.offset.reset=earliest
check console-share-consumer "^50\$" t consumer.ConsoleShareConsumer --topic "$topic" --group "$group-share" --max-messages 250 --timeout-ms 30000
check share-groups-list "^$group-share\$" share_groups --list
check share-groups-describe "$group-share +$topic +0 +[0-9]+ +0" share_groups --describe --group "$group-share"
check share-groups-reset "$group-share +$topic +0 +0" share_groups --reset-offsets --group "$group-share" --topic "$topic" --to-earliest --execute
check share-groups-delete "Deletion of requested share groups .*$group-share.* was successful" share_groups --delete --group "$group-share"
check delete-records "partition: $topic-0.*low_watermark: 10" delete_records
check log-dirs "\"partition\":\"$topic-0\"" t LogDirsCommand --describe --topic-list "$topic"
check broker-api-versions "Produce\\(0\\): 0 to 13" t BrokerApiVersionsCommand
check features-describe "metadata.version.*SupportedMaxVersion: 4.3-IV0.*FinalizedVersionLevel: 4.3-IV0" tool org.apache.kafka.tools.FeatureCommand --bootstrap-server "$BOOTSTRAP" describe
check topics-alter "PartitionCount: 3" eval 't TopicCommand --alter --topic "$topic" --partitions 3; t TopicCommand --describe --topic "$topic"'
check producer-perf-test "20000 records sent.*99.9th" producer_perf
check consumer-perf-test "$(date +%Y)-.*, 20[0-9]{3}|, 20000" t ConsumerPerformance --topic "$topic-perf" --num-records 20000 --timeout 60000
if [ -n "${LOG_DIR:-}" ]; then
  # The tool fails if the broker trims the segment's padding meanwhile. A padded segment ends at a block.
  for _ in {1..60}; do
    (($(stat -c %s "$LOG_DIR/$topic-perf-0/00000000000000000000.log") % 512)) && break
    sleep 0.5
  done
  check dump-log "baseOffset: 0 .*isvalid: true" tool org.apache.kafka.tools.DumpLogSegments --print-data-log \
    --files "$LOG_DIR/$topic-perf-0/00000000000000000000.log"
  check dump-index "passed sanity check" tool org.apache.kafka.tools.DumpLogSegments --index-sanity-check \
    --files "$LOG_DIR/$topic-perf-0/00000000000000000000.index"
fi
if [ -n "${SECURE:-}" ]; then
  user=$group-user
  cat >"$work/client.properties" <<EOF
security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-256
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="$user" password="secret";
ssl.truststore.type=PEM
ssl.truststore.location=$CA
EOF
  secure() { tool "org.apache.kafka.tools.$1" --bootstrap-server "$SECURE" --command-config "$work/client.properties" "${@:2}" 2>&1; }
  secure_producer() { seq 1 50 | secure ConsoleProducer --topic "$1"; echo "status $?"; }
  secure_kcat() { # password arguments...
    env -u KCAT_CONFIG timeout 60 kcat -b "$SECURE" -X security.protocol=SASL_SSL -X sasl.mechanism=SCRAM-SHA-512 -X sasl.username="$user" \
      -X sasl.password="$1" -X ssl.ca.location="$CA" "${@:2}" 2>&1
  }
  check scram-set "Completed updating config for user $user" t ConfigCommand --alter \
    --entity-type users --entity-name "$user" --add-config 'SCRAM-SHA-256=[iterations=8192,password=secret],SCRAM-SHA-512=[password=secret]'
  check scram-describe "'$user' are SCRAM-SHA-256=iterations=8192, SCRAM-SHA-512=iterations=4096" t ConfigCommand \
    --describe --entity-type users --entity-name "$user"
  check acls-none "TopicAuthorizationException" eval 'secure_producer "$topic-secure"; cat "$work/err"'
  check acls-add "$user, host=\*, operation=WRITE, permissionType=ALLOW" t AclCommand --add --allow-principal "User:$user" \
    --operation Read --operation Write --operation Create --topic "$topic" --resource-pattern-type prefixed
  check secure-producer "status 0" secure_producer "$topic-secure"
  check secure-consumer "^50\$" secure_kcat secret -C -t "$topic-secure" -e -q
  check secure-wrong-password "Authentication failed" eval 'secure_kcat other -L; true'
  check acls-list "principal=User:$user, host=\*, operation=READ, permissionType=ALLOW" t AclCommand --list --topic "$topic-secure" \
    --resource-pattern-type match
  check acls-remove "status 0" eval 't AclCommand --remove --force --allow-principal "User:$user" --topic "$topic" --resource-pattern-type prefixed; echo "status $?"'
fi
check topics-delete "status 0" eval 't TopicCommand --delete --topic "$topic"; echo "status $?"'
exit $failed
