# shellcheck shell=bash
# The functions that the commands of checks.toml call. As root on Debian, each installs the tools that it needs.
source scripts/prerequisites.sh

# Cargo's target folder, the step's folder for results, and a folder that is deleted after the step.
: "${target:?}" "${results:?}" "${scratch:?}"
export -n target results scratch

# Installs everything up front, so that steps that run side by side install nothing twice.
install_tools() {
  require git curl openssl script:bsdutils kcat jq shellcheck ss:iproute2 dpkg-shlibdeps:dpkg-dev
  { cargo fmt --version && cargo clippy --version; } || rustup component add rustfmt clippy
  require_kerberos
  require_fault_tools
  require_java
  integration/kafka/kafka.sh install >/dev/null
  require chromium haproxy pgrep:procps tinyproxy:tinyproxy-bin
  require_console_packages
  require_go
  require_seaweedfs
  require_python_project
  require_cargo_deny
  require_actionlint
  require_helm
}

# Builds the node and goatq-perf: build_optimized PROFILE [CARGO_OPTION...]
# The step keeps copies, because a build with other features replaces Cargo's files.
build_optimized() {
  if [ -z "${GOATQ:-}" ]; then
    cargo build --locked --package goatq-broker --package goatq-perf --bin goatq --bin goatq-perf --profile "$@"
    cp "$target/$1"/{goatq,goatq-perf} "$results"
  fi
  "${GOATQ:-$results/goatq}" version
}

# Without GOATQ, integration/run makes a debug build with Kerberos.
with_kerberos() {
  local libraries
  libraries=$(ldd "$GOATQ")
  if [[ $libraries != *libgssapi* ]]; then
    echo "$GOATQ lacks the gssapi feature, so this step tests a debug build that has it"
    unset GOATQ
  fi
  "$@"
}

# Runs a command that uses nextest, and keeps the times of its tests.
with_test_times() {
  local report=target/nextest/default/junit.xml status=0
  rm -f $report
  "$@" || status=$?
  [ ! -f $report ] || mv $report "$(mktemp "$results/nextest-XXXX.xml")"
  return $status
}

# run_tests FILTER [CARGO_ARGUMENT...], in nextest's syntax
run_tests() {
  find_nextest || cannot_run "this step needs cargo-nextest or micromamba on the PATH"
  with_test_times cargo nextest run --locked --workspace --no-fail-fast --filterset "$@"
}

require_root() { [ "$EUID" = 0 ] || cannot_run "this step needs root"; }

require_loop_devices() {
  require_root
  [ -e /dev/loop-control ] || cannot_run "this step needs loop devices"
  require_fault_tools
}

# Runs a test binary without nextest, which would end it after ten minutes.
privileged_test() {
  require_loop_devices
  cargo test --locked --workspace --test "$1"
}

goatq_faults() {
  require_loop_devices
  require faketime strace
  "$target/debug/goatq-faults" "$@"
}

# simulate KIND SEEDS FIRST_SEED SIMULATOR; with an empty SIMULATOR, an optimized one is built.
simulate() {
  local kind=()
  [ "$1" = plain ] || kind=("--$1")
  [ -n "$4" ] || cargo build --locked --release --bin goatq-sim
  echo "$1 runs from seed $3"
  "${4:-$target/release/goatq-sim}" run --first "$3" --seeds "$2" "${kind[@]}"
}

# from_release COMMIT BINARY COMMAND...; with an empty BINARY, the commit is built.
from_release() {
  git cat-file -e "$1" || cannot_run "commit $1 is missing; run: git fetch --unshallow"
  RELEASE=$1 GOATQ_OLD=$2 "${@:3}"
}

# check_properties SEED. The property tests of goatq-sqs fuzz its parsers.
check_properties() {
  echo "PROPTEST_RNG_SEED=$1"
  PROPTEST_RNG_SEED=$1 PROPTEST_CASES=2000 run_tests 'package(goatq-controller) | package(goatq-protocol)'
  PROPTEST_RNG_SEED=$1 PROPTEST_CASES=200000 run_tests 'package(goatq-sqs)'
}

check_table() {
  require_python_project
  PYTHONPATH+=:$PWD/scripts
  "$venv/bin/python" -m checks.complete
  "$venv/bin/pytest" --quiet -c integration/pyproject.toml --rootdir scripts scripts/checks
}

# `scripts/test -p CRATE` must reuse what the whole workspace has built: see integration/support/features/Cargo.toml.
check_features() {
  tree() { cargo tree --locked --prefix none --format '{p} {f}' "$@" | sed 's/ (\*)$//' | sort -u; }
  local differing
  differing=$(comm -23 <(tree --package goatq-features) <(tree --workspace))
  [ -z "$differing" ] ||
    fail "add the dev-dependency that enables more features of these to integration/support/features/Cargo.toml:
$differing"
  ! cargo tree --locked --package goatq-broker --edges normal --format '{p} {f}' | grep test-support ||
    fail "a node must be built without test support"
}

run_linters() {
  require shellcheck
  require_go
  require_java
  shellcheck protocol/security/testdata/{tls,client_chains}/generate
  shellcheck --external-sources .ci/{run,verify,steps.sh} scripts/{run,test,release,fuzz,*.sh} \
    packaging/{binary,build,check,downloads,image,debian/p*} integration/{run,support/launcher/run,kafka/kafka.sh} \
    perf/report/{run,install} perf/scenarios/{growth,pauses,soak}.sh \
    helm/tests/{check,engine} helm/image/kafka/{install,run,launch,*.sh,unsupported,bin/*}
  require_actionlint
  actionlint
  integration/run lint
  go -C integration/suites/clients/sarama vet .
  gofmt -d integration/suites/clients/go/{app,month,retrying,schemas,sqs} | diff /dev/null -
  go -C integration/suites/clients/go vet ./app ./month ./retrying ./schemas ./sqs
  require_console_packages
  local linters=broker/console/node_modules/.bin clients=(integration/suites/clients/javascript/{app,schemas,sqs}.js)
  $linters/prettier --check --log-level warn --config broker/console/package.json "${clients[@]}"
  $linters/eslint --config broker/console/eslint.config.js "${clients[@]}"
  gofmt docs/examples/queues/jobs.go | diff docs/examples/queues/jobs.go -
  go -C docs/examples/queues vet .
  javac -Xlint:all,-path -Werror -proc:none -cp "$(integration/kafka/kafka.sh install)/*" -d "$scratch" perf/report/*.java
}

# Checks that the report's loads work; the figures of so small a run mean nothing.
check_report() {
  require openssl
  require_fault_tools
  perf/report/run latency cold-10 librdkafka tls compaction rebalance follower zones fail-over queues --only-goatq \
    --goatq "$GOATQ" --perf "${GOATQ%/*}/goatq-perf" --scale 0.01 --rounds 1 --warm-up 0 \
    --dir "$scratch" --out "$scratch/report"
}

# The build step checks that the code compiles without these features.
run_clippy() {
  require_kerberos
  cargo clippy --locked --workspace --all-targets --quiet --features goatq-broker/gssapi,goatq-perf/peers -- -D warnings
}

check_examples() {
  require curl kcat pgrep:procps ss:iproute2
  require_java
  local pages libraries
  # Every page under start/ and use/ that has examples, in the order of the index.
  mapfile -t pages < <(grep -oP '\]\(\K(start|use)/[^)#]+' docs/README.md | sed 's|^|docs/|' | xargs grep -lx '```sh')
  libraries=$(integration/run python -c 'from migration.programs import jar_folders; print(*jar_folders(), sep=":")')
  KAFKA_LIBS=$libraries integration/run python scripts/check_examples.py README.md "${pages[@]}"
}

require_console_packages() {
  require_node
  [ broker/console/node_modules/.package-lock.json -nt broker/console/package-lock.json ] ||
    npm --prefix broker/console ci --ignore-scripts --no-audit --no-fund
}

console_script() {
  require_console_packages
  npm --prefix broker/console run --silent "$@"
}

check_packages() {
  DIST=$scratch/dist packaging/build
  DIST=$scratch/dist packaging/check
  DIST=$scratch/dist REGISTRY=registry.example packaging/downloads "$(release_tag)" chart
}

check_crates() {
  cargo package --locked --no-verify --allow-dirty --quiet --package=goatq-{protocol-derive,protocol,text,security,storage,metadata} \
    --package=goatq-{controller,broker} \
    --package=goatq-{commit,runtime,objects,schema,registry,auth,config,net,rpc,partition,cluster,coordinator} \
    --package=goatq-{coordinator-host,queues,mirror,node,api,sqs,admin,backup,filter,cli}
}

check_advisories() {
  require_cargo_deny
  cargo deny fetch db || cannot_run "the advisory database cannot be fetched"
  cargo deny check advisories
}

# The packages of the architecture that this machine is not.
check_other_packages() {
  if [ "$(uname -m)" = x86_64 ]; then export ARCH=aarch64; else export ARCH=x86_64; fi
  env -u GOATQ packaging/downloads "$(release_tag)" packages
}
