#!/usr/bin/env bash
# Installs and runs Apache Kafka, the reference for tests and benchmarks. Needs Maven and Java 25.
#
#   kafka.sh install            fetch the jars from Maven Central unless cached, and print their directory
#   DATA=dir kafka.sh [start]   format DATA if it is new, start a node on loopback, wait for it and print its pid
#   DATA=dir kafka.sh run       the same node in the foreground
#   DATA=dir kafka.sh stop      stop the node that `start` started
#   kafka.sh tool CLASS ARGS    run a tool; a CLASS without a package is in org.apache.kafka.tools (TopicCommand)
#
# Environment, with defaults:
#   KAFKA_VERSION (4.3.1)   KAFKA_CACHE (~/.cache/goatq-kafka)   HEAP (1G)   JVM_EXTRA   LOG (warn)
#   PORT (19092)   CTRL_PORT (PORT + 1)   NODE_ID (1)   CLUSTER_ID (goats-goats-goats-goaw)
#   VOTERS   id@host:port,... of a static quorum; without it the node is the only voter of a dynamic quorum
#   EXTRA    file of broker properties that override the generated ones
#   WAIT     seconds that `start` and `stop` wait (120); with 0, `start` returns at once
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
version=${KAFKA_VERSION:-4.3.1}
libs=${KAFKA_CACHE:-$HOME/.cache/goatq-kafka}/$version
wait_seconds=${WAIT:-120}
read -ra jvm_extra <<<"${JVM_EXTRA:-}"
java=(java "-Xmx${HEAP:-1G}" "${jvm_extra[@]}" "-Dlog4j2.configurationFile=$here/log4j2.properties" -cp "$libs/*")
# The garbage collector settings are those of kafka-server-start.sh.
server=("${java[@]}" "-Xms${HEAP:-1G}" -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35
  -XX:+ExplicitGCInvokesConcurrent kafka.Kafka)

fail() {
  echo "kafka.sh: $*" >&2
  exit 1
}

install_jars() (
  command -v java >/dev/null || fail "java not found; install Java 25"
  mkdir -p "$(dirname "$libs")"
  exec 9>"$libs.lock"
  flock 9
  [ ! -d "$libs" ] || exit 0
  command -v mvn >/dev/null || fail "mvn not found; install Maven"
  mvn -q -B -f "$here/pom.xml" dependency:copy-dependencies "-Dkafka.version=$version" -DincludeScope=runtime \
    "-DoutputDirectory=$libs.partial" >&2
  mv "$libs.partial" "$libs"
)

resolve_data() {
  data=$(realpath -m "${DATA:?set DATA to the directory of the node}")
  config=$data/server.properties
}

# Sets pid. Checks the command line because the pid of a dead node may have been reused.
is_running() {
  pid=$(cat "$data/broker.pid" 2>/dev/null) && grep -qsF "$config" "/proc/$pid/cmdline"
}

prepare() {
  resolve_data
  if is_running; then fail "a node already runs in $data (pid $pid); stop it first"; fi
  install_jars
  local port=${PORT:-19092} replicas=1 format=(--standalone) voters
  local controller=127.0.0.1:${CTRL_PORT:-$((port + 1))}
  local quorum=controller.quorum.bootstrap.servers=$controller
  if [ -n "${VOTERS:-}" ]; then
    IFS=, read -ra voters <<<"$VOTERS"
    quorum=controller.quorum.voters=$VOTERS format=() replicas=$((${#voters[@]} < 3 ? ${#voters[@]} : 3))
  fi
  mkdir -p "$data"
  cat - "${EXTRA:-/dev/null}" >"$config" <<END
process.roles=broker,controller
node.id=${NODE_ID:-1}
$quorum
listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://$controller
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
log.dirs=$data/log
offsets.topic.replication.factor=$replicas
transaction.state.log.replication.factor=$replicas
transaction.state.log.min.isr=$(((replicas + 1) / 2))
share.coordinator.state.topic.replication.factor=$replicas
share.coordinator.state.topic.min.isr=$(((replicas + 1) / 2))
END
  if [ ! -f "$data/log/meta.properties" ]; then
    "${java[@]}" -XX:TieredStopAtLevel=1 kafka.tools.StorageTool format --ignore-formatted --config "$config" \
      --cluster-id "${CLUSTER_ID:-goats-goats-goats-goaw}" "${format[@]}" >&2
  fi
}

start() {
  prepare
  : >"$data/server.log"
  setsid "${server[@]}" "$config" >>"$data/server.log" 2>&1 </dev/null &
  pid=$!
  echo "$pid" >"$data/broker.pid"
  SECONDS=0
  until ((wait_seconds == 0)) || grep -q 'Kafka Server started' "$data/server.log"; do
    kill -0 "$pid" 2>/dev/null || fail "Kafka exited: $(tail -n 20 "$data/server.log")"
    if ((SECONDS > wait_seconds)); then
      kill -KILL "$pid"
      fail "Kafka did not start within $wait_seconds s; see $data/server.log"
    fi
    sleep 0.05
  done
  echo "$pid"
}

stop() {
  resolve_data
  is_running || return 0
  kill "$pid"
  while is_running; do
    ((SECONDS <= wait_seconds)) || fail "pid $pid still runs after $wait_seconds s; see $data/server.log"
    sleep 0.1
  done
}

case ${1:-start} in
install)
  install_jars
  echo "$libs"
  ;;
start) start ;;
stop) stop ;;
run)
  prepare
  exec "${server[@]}" "$config"
  ;;
tool)
  class=${2:?name the class of a tool, such as TopicCommand}
  [[ $class == *.* ]] || class=org.apache.kafka.tools.$class
  install_jars
  exec "${java[@]}" "$class" "${@:3}"
  ;;
*)
  sed -n '2,/^set /s/^# \?//p' "$0" >&2
  exit 2
  ;;
esac
