# shellcheck shell=bash
# Finds or installs the programs that the other scripts need. Source it from the root of the repository.

fail() {
  echo "$0: $*" >&2
  exit 1
}

# Ends a check that this machine cannot run, with a status that is neither success nor an ordinary failure.
cannot_run() {
  echo "$0: $*" >&2
  exit 77
}

# Prints the tag that a release of this tree would have.
release_tag() { sed -n 's/^version = "\(.*\)"/v\1/p' Cargo.toml; }

has() { command -v "$1" >/dev/null; }

# version_at_least FOUND MINIMUM
version_at_least() { printf '%s\n' "$2" "$1" | sort -C -V; }

require_rust() {
  local minimum found
  minimum=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
  has cargo || PATH=$PATH:${CARGO_HOME:-$HOME/.cargo}/bin
  has cargo || fail "Rust $minimum or later is required; install it from https://rustup.rs"
  found=$(rustc --version | cut -d ' ' -f 2)
  version_at_least "$found" "$minimum" || fail "Rust $minimum or later is required, found $found; run: rustup update"
}

# install_packages DEBIAN_PACKAGE...: installs them when run as root. Otherwise prints the command and exits.
install_packages() {
  has apt-get || fail "install your system's equivalents of these Debian packages: $*"
  [ "$EUID" = 0 ] || fail "packages are missing; run: sudo apt-get install $*"
  echo "$0: installing $*" >&2
  # Steps that run side by side take turns.
  local apt=(flock --close /var/lib/apt apt-get -qq)
  "${apt[@]}" update >&2
  DEBIAN_FRONTEND=noninteractive "${apt[@]}" install -y --no-install-recommends "$@" >/dev/null </dev/null
}

# require COMMAND[:DEBIAN_PACKAGE]...: installs or names the packages of all missing commands.
require() {
  local entry missing=()
  for entry; do
    has "${entry%:*}" || missing+=("${entry#*:}")
  done
  [ ${#missing[@]} = 0 ] || install_packages "${missing[@]}"
}

# The broker compiles zstd, lz4, mimalloc and AWS-LC from C.
require_build_tools() {
  require_rust
  require cc:build-essential
}

# The integration tests also compile librdkafka, and run these programs.
require_test_tools() {
  [ "$(uname)" = Linux ] || fail "the tests need Linux"
  require_rust
  require cc:build-essential c++:g++ make python3 ps:procps openssl script:bsdutils curl git
}

# What the fault and crash-image tests run, as root.
require_fault_tools() {
  PATH=$PATH:/usr/sbin
  require iptables ip:iproute2 unshare:util-linux losetup:mount mkfs.ext4:e2fsprogs mkfs.xfs:xfsprogs
}

# install_prebuilt PREFIX PACKAGE...: installs from conda-forge. Returns non-zero if the caller must build instead.
install_prebuilt() {
  has micromamba && micromamba create --yes --quiet --prefix "$1" --override-channels --channel conda-forge "${@:2}" >&2
}

# require_toolchain NAME MINIMUM CONDA_PACKAGE VERSION_COMMAND PROGRAM...
# Debian's releases are too old. Only the named programs go on the PATH, because the packages bring an openssl too.
require_toolchain() {
  local prefix=$HOME/.cache/goatq-ci/$3-$2 program
  is_recent() { version_at_least "$($4 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | head -n 1)" "$2"; }
  if is_recent "$@"; then return; fi
  PATH=$prefix/path:$PATH
  if [ ! -d "$prefix/path" ] && install_prebuilt "$prefix" "$3=$2"; then
    mkdir "$prefix/path"
    for program in "${@:5}"; do ln -s "../bin/$program" "$prefix/path"; done
  fi
  is_recent "$@" || fail "$1 $2 or later is required; put it or micromamba on the PATH"
}

require_java() {
  require_toolchain Java 25 openjdk 'javac --version' java javac jar keytool
  require_toolchain Maven 3.10 maven 'mvn --batch-mode --version' mvn
}

require_node() { require_toolchain Node.js 26 nodejs 'node --version' node npm; }
require_go() { require_toolchain Go 1.27 go-nocgo 'go version' go gofmt; }
require_python() { require_toolchain Python 3.15 python 'python3 --version' python3; }

require_helm() {
  local version=3.19.0
  local prefix=${CHART_TOOLS:-$HOME/.cache/goatq-chart}/helm-$version
  PATH=$prefix/bin:$PATH
  has helm || install_prebuilt "$prefix" "kubernetes-helm=$version" ||
    GOBIN=$prefix/bin go install "helm.sh/helm/v3/cmd/helm@v$version" ||
    fail "Helm is required; put helm, micromamba or go on the PATH"
}

# An S3 server, and the tools that give it a network namespace.
require_seaweedfs() {
  local prefix=$HOME/.cache/goatq-ci/seaweedfs
  PATH=$prefix/bin:$PATH:/usr/sbin
  require curl ip:iproute2 unshare:util-linux
  has weed || install_prebuilt "$prefix" seaweedfs=4.18 ||
    fail "SeaweedFS is required; put its weed binary or micromamba on the PATH"
}

# Debian keeps the server's programs off the PATH.
require_postgresql() {
  if has initdb; then return; fi
  local pattern='/usr/lib/postgresql/*/bin/initdb'
  compgen -G "$pattern" >/dev/null || install_packages postgresql
  PATH=$(dirname "$(compgen -G "$pattern" | sort -V | tail -n 1)"):$PATH
}

# Microsoft's emulator of Azure Storage.
require_azurite() {
  local version=3.38.0
  local prefix=$HOME/.cache/goatq-ci/azurite-$version
  PATH=$prefix/bin:$PATH
  require_node
  has azurite-blob && return
  npm install --global --prefix "$prefix" --silent --ignore-scripts --no-audit --no-fund "azurite@$version" >&2
}

# What the gssapi feature needs to build, and a KDC and librdkafka's plugin to test it.
require_kerberos() {
  PATH=$PATH:/usr/sbin
  require krb5-config:libkrb5-dev krb5kdc:krb5-kdc kadmin.local:krb5-admin-server kinit:krb5-user
  [[ $(ldconfig -p) =~ libclang(-[0-9]+)?\.so ]] || install_packages libclang-dev
  [ -n "$(find /usr/lib* -maxdepth 3 -name 'libgssapiv2.so*')" ] || install_packages libsasl2-modules-gssapi-mit
}

# Installs the Python project of integration/pyproject.toml, unless its pins are unchanged. Sets `venv`, and the
# variables with which Python finds the suites and the launcher.
require_python_project() {
  require_python
  # lz4 is compiled, because it has no wheel for this Python.
  require flock:util-linux cc:build-essential
  venv=$HOME/.cache/goatq-ci/venv-3.15
  export PYTHONPATH=$PWD/integration/suites:$PWD/integration/support PYTHONDONTWRITEBYTECODE=1
  mkdir -p "$venv"
  local lock pins name packages
  exec {lock}>"$venv/lock"
  flock "$lock"
  # Each line has a folder of the environment, or - for the environment itself, and its packages.
  pins=$(python3 -c 'import sys, tomllib
project = tomllib.load(sys.stdin.buffer)
print("-", *project["project"]["dependencies"])
for pin in project["tool"]["goatq"]["old-clients"].items(): print(*pin)' <integration/pyproject.toml)
  if [ "$pins" != "$(cat "$venv/pins" 2>/dev/null)" ]; then
    python3 -c 'import ensurepip' 2>/dev/null || install_packages python3-venv
    [ -x "$venv/bin/pip" ] || python3 -m venv "$venv"
    while read -r name packages; do
      [ "$name" = - ] || packages+=" --upgrade --no-deps --target $name"
      # shellcheck disable=SC2086 # A list of words.
      (cd "$venv" && bin/pip install --quiet --disable-pip-version-check $packages >&2) || fail "pip failed"
    done <<<"$pins"
    echo "$pins" >"$venv/pins"
  fi
  exec {lock}>&-
}

# Finds or installs cargo-nextest. Returns non-zero if there is no prebuilt program, because it takes long to compile.
find_nextest() {
  local version=0.9.132
  local prefix=$HOME/.cache/goatq-ci/cargo-nextest-$version
  [ -x "$prefix/bin/cargo-nextest" ] || has cargo-nextest || install_prebuilt "$prefix" "cargo-nextest=$version" || return
  PATH=$PATH:$prefix/bin
}

require_actionlint() {
  local prefix=$HOME/.cache/goatq-ci/actionlint
  PATH=$PATH:$prefix/bin
  has actionlint || install_prebuilt "$prefix" actionlint=1.7.12 ||
    fail "actionlint is required; put it or micromamba on the PATH"
}

require_cargo_deny() {
  local version=0.19.0
  local prefix=$HOME/.cache/goatq-ci/cargo-deny-$version
  PATH=$PATH:$prefix/bin
  has cargo-deny || install_prebuilt "$prefix" "cargo-deny=$version" ||
    cargo install --locked --quiet --debug --root "$prefix" "cargo-deny@$version"
}
