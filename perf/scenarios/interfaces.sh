#!/usr/bin/env bash
# Times each API, route and command at a usual size and at ten times that. Run it with --help for options.
set -euo pipefail
caller=$PWD
cd "$(dirname "$0")/../.."
source scripts/prerequisites.sh
require_python_project
PYTHONPATH+=:$PWD/perf/report:$PWD/perf/scenarios:$PWD/perf/scenarios/neighbors
export KAFKA_VERSION=${KAFKA_VERSION:-4.4.0}
cd "$caller"
exec "$venv/bin/python" -P -m interfaces "$@"
