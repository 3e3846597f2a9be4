#!/usr/bin/env bash
# Measures a well-behaved producer and consumer beside noisy neighbors. Needs root. Run it with --help for options.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
exec "$here/../../integration/run" python "$here/neighbors/scenario.py" "$@"
