#!/usr/bin/env bash
# Kafka Streams with group.protocol=streams on three nodes that this script starts; see StreamsChecks.java.
# GOATQ is the broker's binary. LIBS is a folder with the jars of Streams and the tools (../run makes it).
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
libs=${LIBS:-$here/../java/target/libs}
work=$(mktemp -d)

javac -J-XX:TieredStopAtLevel=1 -Xlint:all,-path -Werror -proc:none -cp "$libs/*" -d "$work/classes" "$here"/*.java
if ! java -Xmx256M -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel=error \
  -cp "$work/classes:$libs/*" StreamsChecks "${GOATQ:-$here/../../../target/release/goatq}" "$work"; then
  tail -n 4 "$work"/*.log >&2
  echo "the logs and data are in $work" >&2
  exit 1
fi
rm -rf "$work"
